// Runs the ordinary day on three members, and prints what each member did during the slowest 0.1 % of the writes
// (decision 233). For etcd it has only the scheduler's figures, because the disk calls are recorded inside Node.
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { makeCertificates } from "../../interop/lib/certificates.ts";
import { readCommandLine } from "../../interop/lib/command-line.ts";
import { makeRunDir } from "../../interop/lib/paths.ts";
import { processTree } from "../../interop/lib/process/process-usage.ts";
import { runProgram } from "../../interop/lib/process/run-program.ts";
import { realEtcd } from "../../interop/lib/server.ts";
import { TEMPORARY_SUFFIX } from "../../src/storage/log/files/paths.ts";
import { dayFlags, dayload } from "../day.ts";
import { type Measures, type Session, withSession } from "../session.ts";
import { cairnOnShippedNode } from "../shipped-node.ts";
import type { Span } from "./recorder.ts";
import { SchedulerSamples } from "./scheduler.ts";

/** Slow writes that overlap in time, and so have one cause. */
interface Episode {
  readonly start: number;
  end: number;
  readonly took: number[];
}

interface Process {
  readonly label: string;
  readonly pid: number;
  readonly spans: readonly Span[];
}

/** Background jobs by the file that they write. They are listed also if they slowed no write. */
const JOBS = { " image": "checkpoint", [` segment${TEMPORARY_SUFFIX}`]: "segment creation" };

const USAGE = `node dist/bench/tail/run.js [--seconds N] [--etcd]   explains the slowest writes of an ordinary day`;

const { values } = readCommandLine(USAGE, {
  options: { seconds: { type: "string", default: "120" }, etcd: { type: "boolean", default: false } },
});

function episodesOf(writes: readonly Measures[]): Episode[] {
  const episodes: Episode[] = [];
  for (const { due, took } of writes.toSorted((a, b) => a["due"]! - b["due"]!)) {
    if (due! > (episodes.at(-1)?.end ?? 0)) episodes.push({ start: due!, end: due!, took: [] });
    const episode = episodes.at(-1)!;
    episode.end = Math.max(episode.end, due! + took!);
    episode.took.push(took!);
  }
  return episodes;
}

/** For each kind of span, how much of the episode it covers. Pooled calls overlap, and count only once. */
function describeSpans(spans: readonly Span[], episode: Episode): string[] {
  const kinds = new Map<string, { covered: number; count: number; until: number }>();
  const during = spans.filter(({ start, end }) => start < episode.end && end > episode.start);
  for (const { what, start, end } of during.sort((a, b) => a.start - b.start)) {
    const { covered, count, until } = kinds.get(what) ?? { covered: 0, count: 0, until: episode.start };
    const to = Math.max(until, Math.min(end, episode.end));
    kinds.set(what, { covered: covered + to - Math.max(start, until), count: count + 1, until: to });
  }
  return [...kinds]
    .sort((a, b) => b[1].covered - a[1].covered)
    .map(([what, { covered, count }]) => `${what} ${covered.toFixed(1)} (${count})`);
}

function printEpisode(
  episode: Episode,
  began: number,
  processes: readonly Process[],
  samples: SchedulerSamples,
): void {
  const { start, end, took } = episode;
  const { sampled, stolen, threadsOf } = samples.between(start, end);
  console.log(
    `\nat ${((start - began) / 1000).toFixed(2)} s, for ${(end - start).toFixed(1)} ms: ${took.length} slow, the slowest ${Math.max(...took).toFixed(1)}; sampled ${sampled.toFixed(0)}, stolen ${stolen}`,
  );
  for (const { label, pid, spans } of processes) {
    const threads = [...threadsOf(pid)]
      .filter(([name, { ran, waited }]) => name === "main" || ran + waited >= 1)
      .map(([name, { ran, waited }]) => `${name} ${ran.toFixed(0)}/${waited.toFixed(0)}`);
    console.log(`  ${label.padEnd(9)} ${[threads.join(", "), ...describeSpans(spans, episode)].join("; ")}`);
  }
}

async function explain(session: Session, dir: string): Promise<void> {
  const { cluster } = session;
  const pids = cluster.members.map(({ server }) => server.pid);
  const processes: Process[] = [];
  let samples: SchedulerSamples | undefined;
  let began = 0;
  const [result, ...writes] = await dayload(session, [...dayFlags(session, "ordinary"), "--slowest"], () => {
    const client = processTree(process.pid).find((pid) => pid !== process.pid && !pids.includes(pid))!;
    processes.push({ label: "client", pid: client, spans: [] });
    samples = new SchedulerSamples([client, ...pids]);
    began = Date.now();
  }).finally(() => samples?.stop());
  const ended = Date.now();
  const leader = await cluster.leader();
  for (const [i, { name, server }] of cluster.members.entries()) {
    await server.stop();
    const pid = pids[i]!;
    const spans = values.etcd ? [] : (JSON.parse(readFileSync(join(dir, `${pid}.json`), "utf8")) as Span[]);
    processes.push({ label: name === leader.name ? "leader" : "follower", pid, spans });
  }
  console.log(
    ["writeP50", "writeP99", "writeP999", "writeMax", "lagP99"]
      .map((name) => `${name} ${result![name]!.toFixed(1)}`)
      .join(", "),
  );
  console.log(
    "Times are in ms. Threads: running/waiting for a CPU. Calls of 1 ms or more: time covered (number).",
  );
  const spans = processes.flatMap((one) => one.spans).filter(({ start }) => start >= began && start <= ended);
  for (const [file, job] of Object.entries(JOBS)) {
    const seconds = spans
      .filter(({ what }) => what.includes(file))
      .map(({ start }) => Math.floor((start - began) / 1000));
    if (seconds.length > 0)
      console.log(`${job} in second ${[...new Set(seconds)].sort((a, b) => a - b).join(", ")}`);
  }
  for (const episode of episodesOf(writes)) printEpisode(episode, began, processes, samples!);
}

await runProgram(async () => {
  const dir = makeRunDir("bench-tail");
  const recorder = new URL(`recorder.js?dir=${encodeURIComponent(dir)}`, import.meta.url);
  const command = values.etcd ? await realEtcd() : cairnOnShippedNode([`--import=${recorder}`]);
  const tls = await makeCertificates(dir);
  const options = { tls, members: 3, quick: false, seconds: Number(values.seconds), log: console.error };
  await withSession(command, options, (session) => explain(session, dir));
});
