// Draws the benchmark's JSON: write latency against offered load, or memory over time. Every measured point is drawn,
// even where a server did not keep up.
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { errorText } from "../src/base/error-text.ts";
import { readCommandLine, refuse } from "../test/framework/command-line.ts";
import { projectRoot } from "../test/framework/paths.ts";
import type { MemorySeries } from "./session.ts";
import { LEFT, line, logScale, picture, SERVERS, strokeOf, text } from "./svg.ts";

const USAGE = `node dist/bench/plot.js PLOT RESULTS.json... [--out FILE]   draws the --json of the benchmark into docs/PLOT.svg

  latency   write latency against offered load, from one file with day-curve of both servers
  memory    memory over time, from idle, the days and the bursts: a panel for each workload, a line for each run
  soak      the samples that the interop case "control plane:" writes to .cache/soak.json`;

interface Results {
  readonly machine: { readonly cores: number; readonly node: string | null };
  readonly workloads: readonly {
    readonly metric: string;
    readonly ours: number;
    readonly peer: number | null;
  }[];
  /** By the title of each panel, one value per minute for each member. It is null while the member is down. */
  readonly soak?: Readonly<Record<string, readonly (readonly (number | null)[])[]>>;
  readonly memory?: readonly MemorySeries[];
}

const HEIGHT = 420;
const [RIGHT, TOP, BOTTOM] = [610, 74, 364];
/** A panel of the memory plot, and the part of it between its title and its time axis. */
const [PANEL_HEIGHT, PANEL_TOP, PANEL_BOTTOM] = [200, 26, 160];
const QUANTILES = [
  { prefix: "writeP99@", label: "p99", dashes: "none" },
  { prefix: "writeP50@", label: "median", dashes: "5 4" },
] as const;

function seriesOf({ workloads }: Results) {
  return SERVERS.flatMap(({ side, name, colour }) =>
    QUANTILES.map(({ prefix, label, dashes }) => {
      const points = workloads
        .filter((row) => row.metric.startsWith(prefix) && row[side] !== null)
        .map((row) => ({ rate: Number(row.metric.slice(prefix.length)), ms: row[side]! }));
      if (points.length < 2) refuse(USAGE, `the file has no results of day-curve for ${name}`);
      return { label: `${name} ${label}`, colour, dashes, points };
    }),
  );
}

function powersOfTenAround(values: readonly number[]): number[] {
  const first = Math.floor(Math.log10(Math.min(...values)));
  const last = Math.ceil(Math.log10(Math.max(...values)));
  return Array.from({ length: last - first + 1 }, (_, i) => 10 ** (first + i));
}

/** Round values from zero to at least `most`, in at most six steps. */
function ticksUpTo(most: number): number[] {
  const power = 10 ** Math.floor(Math.log10(most / 6));
  const step = power * [1, 2, 5, 10].find((factor) => factor * power * 6 >= most)!;
  return Array.from({ length: Math.ceil(most / step) + 1 }, (_, i) => Number((i * step).toPrecision(3)));
}

function linearScale(most: number, from: number, to: number): (value: number) => number {
  return (value) => Math.round(from + ((to - from) * value) / most);
}

function gridLine(y: number, label: string): string {
  return `<path d="M${LEFT} ${y}H${RIGHT}" stroke="#ddd"/>${text(LEFT - 10, y + 4, label, "end")}`;
}

function legend(row: number, label: string, stroke: string): string {
  const y = TOP + 10 + 22 * row;
  return `<path d="M${RIGHT + 22} ${y}h23" ${stroke}/>${text(RIGHT + 52, y + 4, label)}`;
}

function setting({ machine: { cores, node } }: Results): string {
  return `${cores} cores, mutual TLS${node === null ? "" : `, Node ${node}`}`;
}

function drawLatency(results: Results): string {
  const series = seriesOf(results);
  const rates = series[0]!.points.map(({ rate }) => rate);
  const ticks = powersOfTenAround(series.flatMap(({ points }) => points.map(({ ms }) => ms)));
  const [x, y] = [logScale(rates, LEFT, RIGHT), logScale(ticks, BOTTOM, TOP)];
  const subtitle = `Three members and the client on ${setting(results)}`;
  return picture("Write latency against offered load (lower is better)", subtitle, HEIGHT, [
    ...ticks.map((ms) => gridLine(y(ms), ms < 1000 ? `${ms} ms` : `${ms / 1000} s`)),
    ...rates.map((rate) => text(x(rate), BOTTOM + 20, rate.toLocaleString("en"), "middle")),
    text((LEFT + RIGHT) / 2, BOTTOM + 44, "Requests per second (both axes are logarithmic)", "middle"),
    ...series.flatMap(({ label, colour, dashes, points }, i) => [
      line(
        points.map(({ rate, ms }) => [x(rate), y(ms)]),
        strokeOf(colour, 2, dashes),
      ),
      ...points.map(({ rate, ms }) => `<circle cx="${x(rate)}" cy="${y(ms)}" r="3" fill="${colour}"/>`),
      legend(i, label, strokeOf(colour, 2, dashes)),
    ]),
  ]);
}

type Curve = {
  readonly colour: string;
  readonly points: readonly (readonly [minutes: number, value: number])[];
};

function panel(title: string, unit: string, curves: readonly Curve[], row: number): string[] {
  const [all, top] = [curves.flatMap(({ points }) => points), TOP + row * PANEL_HEIGHT];
  const minutes = all.reduce((most, [time]) => Math.max(most, time), 1 / 60);
  const ticks = ticksUpTo(all.reduce((most, [, value]) => Math.max(most, value), 1));
  // A run ends a little before or after its nominal time, which should still be the last label.
  const times = ticksUpTo(minutes * 0.97).filter((time) => time <= minutes * 1.03);
  const x = linearScale(Math.max(minutes, ...times), LEFT, RIGHT);
  const y = linearScale(ticks.at(-1)!, top + PANEL_BOTTOM, top + PANEL_TOP);
  return [
    `<g font-weight="bold">${text(LEFT, top + 14, title)}</g>`,
    ...ticks.map((value) => gridLine(y(value), `${value}${unit}`)),
    ...times.map((time) => text(x(time), y(0) + 20, `${time} min`, "middle")),
    ...curves.map(({ colour, points }) =>
      line(
        points.map(([time, value]) => [x(time), y(value)]),
        strokeOf(colour, 1),
      ),
    ),
  ];
}

function memoryCurve({ side, samples }: MemorySeries): Curve {
  const { colour } = SERVERS.find((server) => server.side === side)!;
  return { colour, points: samples.map(({ seconds, mib }) => [seconds / 60, Math.max(...mib)]) };
}

function drawSoak({ soak = {} }: Results): string {
  const colours = ["#0072b2", "#e69f00", "#009e73"];
  const panels = Object.entries(soak).map(([title, series], row) => {
    const curves = series.map((values, member) => ({
      colour: series.length > 1 ? colours[member]! : "#333",
      points: values.flatMap((value, at) => (value === null ? [] : [[at + 1, value] as const])),
    }));
    return panel(title, "", curves, row);
  });
  const names = colours.map((colour, i) => legend(i + 1, `m${i + 1}`, strokeOf(colour, 2)));
  const [title, subtitle] = [
    "A control plane under random faults",
    "m1 is not restarted after the first quarter",
  ];
  return picture(title, subtitle, TOP + panels.length * PANEL_HEIGHT, [...names, ...panels.flat()]);
}

function drawMemory(files: readonly Results[]): string {
  const runs = files.flatMap(({ memory }) => memory ?? []);
  if (runs.length === 0) refuse(USAGE, "the files have no results of idle, a day or a burst");
  const names = [...new Set(runs.map(({ workload }) => workload))];
  const subtitle = `RssAnon of the largest member (in a burst, the leader); ${setting(files[0]!)}`;
  return picture(
    "Unreclaimable memory over time (lower is better)",
    subtitle,
    TOP + names.length * PANEL_HEIGHT,
    [
      ...SERVERS.map(({ name, colour }, i) => legend(i + 1, name, strokeOf(colour, 2))),
      ...names.flatMap((name, i) =>
        panel(name, " MiB", runs.filter(({ workload }) => workload === name).map(memoryCurve), i),
      ),
    ],
  );
}

function readResults(file: string): Results {
  try {
    return JSON.parse(readFileSync(file, "utf8")) as Results;
  } catch (error) {
    return refuse(USAGE, `cannot read the results in ${file}: ${errorText(error)}`);
  }
}

const { values, positionals } = readCommandLine(USAGE, {
  options: { out: { type: "string" } },
  allowPositionals: true,
});
const [plot, ...inputs] = positionals;
if (plot !== "memory" && plot !== "latency" && plot !== "soak")
  refuse(USAGE, "the first argument must be latency, memory or soak");
if (inputs.length === 0) refuse(USAGE, "name a file that npm run bench has written with --json");
if (plot !== "memory" && inputs.length > 1) refuse(USAGE, `the plot "${plot}" takes only one file`);
const files = inputs.map(readResults);
const output = values.out ?? join(projectRoot, `docs/${plot}.svg`);
mkdirSync(dirname(output), { recursive: true });
writeFileSync(
  output,
  plot === "memory" ? drawMemory(files) : { latency: drawLatency, soak: drawSoak }[plot](files[0]!),
);
console.log(output);
