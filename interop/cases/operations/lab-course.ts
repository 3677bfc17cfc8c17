// Plays the lab's course as a learner does, with nothing but what is printed. Every command of a lesson's text, of the
// doctor's report and of the guide runs where it is printed, and its output must show the fault, or that it is gone.
import { spawnSync } from "node:child_process";
import { chmodSync, cpSync, mkdirSync, mkdtempSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { errorText } from "../../../src/base/error-text.ts";
import { shellWords } from "../../../src/base/shell.ts";
import { COURSE, LESSONS } from "../../../src/tools/lab/lessons/all.ts";
import type { Outcome } from "../../../src/tools/lab/unattended.ts";
import { type Case, check, match, type Settings, type Suite, say } from "../../../test/framework/case.ts";
import { documentedBlocks } from "../../../test/framework/documented.ts";
import { programs } from "../../../test/framework/needs.ts";
import { projectRoot } from "../../../test/framework/paths.ts";
import { kubectl, peer } from "../../../test/framework/peers/go-programs.ts";
import { runCommand } from "../../../test/framework/process/command.ts";

const MINUTE = 60_000;
const COMMAND_MILLIS = 5 * MINUTE;
const TRANSCRIPT_COMMANDS = 3;
const NOBODY = 65534;
const GUIDE = "kubernetes-api-is-down.md";
/** What a shell or a program says about a command that cannot work there. */
const BROKEN =
  /not permitted|: not found|command not found|unknown (flag|command)|Permission denied|syntax error/i;
/** Members log and checkpoint a little even without clients. */
const GROWTH_BYTES_MAX = 1_000_000;
/** Labs mostly wait, but each has about five processes of Node. */
const LABS_MAX = 10;
/** Labs that start together would also be diagnosed together, and each doctor would be short of CPU time. */
const START_GAP_MILLIS = 25_000;

type Variant = { readonly isEtcd?: boolean; readonly hasApiServer?: boolean; readonly isRootless?: boolean };

/** A command that only looks, by its beginning, and what it must print while the fault lasts. */
type Look = readonly [command: RegExp, shows: RegExp];

type Script = {
  /** The guide's section for the fault, if it has commands, and the node to which the doctor sends its reader. */
  readonly guide?: string;
  readonly node: string;
  readonly looks: readonly Look[];
  /** Commands that change the cluster. They run after the lesson's own fix, and must succeed. */
  readonly repairs?: RegExp;
  /** True if they are the complete fix. They then run instead of the lesson's, in another lab. */
  readonly isSolvedByDoctor?: boolean;
};

/** The doctor and the guide may print no other commands than these. */
const SCRIPTS: Readonly<Record<string, Script>> = {
  "disk-full": {
    guide: "A disk is full",
    node: "m2",
    looks: [
      [/^cairn doctor$/, /disk\.full/],
      [/^df /, / (9\d|100)% \/var\/lib\/etcd/],
      [/^du /, /core\.\d+/],
    ],
    repairs: /^cairn member start /,
  },
  "partition-leader": {
    guide: "The network is partitioned",
    node: "m1",
    looks: [
      [/^cairn doctor$/, /net\.partition/],
      [/^cairn member list$/, /m1 .* waiting/],
      [/^nft -a list /, /table inet filter.*chain input.*tcp dport 2380 drop # handle \d/s],
      // The rules are in tables of nftables, which iptables does not list.
      [/^iptables -S/, /^$/],
      [/\/dev\/tcp\//, /^blocked$/m],
      [/^etcdctl .*endpoint health/, /10\.77\.0\.1:2379 is unhealthy/],
    ],
  },
  "overload-reads": {
    guide: "A client overloads the API server",
    node: "m1",
    looks: [
      [/^cairn doctor$/, /read\.big/],
      [/^top /, /COMMAND\n.* (?!(sh|cat|top|head)$)\S+$/m],
      [/^grep .*request stats/, /size"?:\d{8}/],
      // This client bypasses the API server, whose responses therefore stay small.
      [/^kubectl get --raw \/metrics/, /^apiserver_response_sizes_sum/],
      [/^ss /, /bytes_sent:\d{8}/],
      [/grpc_sent_bytes_total/, /grpc_sent_bytes_total (\d{9}|[\d.]+e\+(0?[89]|1))/],
    ],
  },
  nospace: {
    node: "m1",
    looks: [
      [/^cairn doctor$/, /db\.nospace/],
      [/alarm list/, /NOSPACE/],
      [/ get .*\/lab\/history\//, /^\/lab\/history\/0$/m],
    ],
    repairs: / (compact|defrag|alarm disarm)\b/,
    isSolvedByDoctor: true,
  },
  "restore-from-backup": {
    node: "m1",
    looks: [
      [/^cairn doctor$/, /member\.wiped/],
      [/^cairn doctor collect /, /\.json\.gz/],
      [/^etcdctl .*endpoint status/, /context deadline exceeded/],
    ],
  },
};

/** The terminal of a learner, with `cairn` on its PATH, and a lab in the default directory. */
class Terminal {
  readonly #home = mkdtempSync(join(tmpdir(), "course-"));
  readonly #prefix: readonly string[];
  readonly #bin: string;
  readonly transcript: string[] = [];
  /** A lab outlives the command that started it, so it must also be stopped if the test is interrupted. */
  readonly #stop = (): void => {
    const [command, ...args] = [...this.#prefix, process.execPath, join(this.#bin, "cairn"), "lab", "stop"];
    spawnSync(command!, args, { env: { TMPDIR: this.#home } });
    rmSync(this.#home, { recursive: true, force: true });
  };

  constructor(isRootless: boolean) {
    const dropsRoot = isRootless && process.getuid?.() === 0;
    this.#prefix = dropsRoot ? ["setpriv", `--reuid=${NOBODY}`, `--regid=${NOBODY}`, "--clear-groups"] : [];
    this.#bin = join(dropsRoot ? this.#copyProject() : projectRoot, "bin");
    process.once("exit", this.#stop);
  }

  /** Returns the exit code and all output. */
  async type(command: string): Promise<{ code: number; output: string }> {
    const env = { PATH: `${this.#bin}:${process.env["PATH"]}`, HOME: this.#home, TMPDIR: this.#home };
    const argv = [...this.#prefix, "bash", "-c", `exec 2>&1\n${command}`];
    const { code, stdout } = await runCommand(argv, { env, cwd: this.#home, timeoutMs: COMMAND_MILLIS });
    this.transcript.push(`$ ${command}\n${stdout}`);
    return { code, output: stdout };
  }

  async mustType(command: string): Promise<string> {
    const { code, output } = await this.type(command);
    check(code === 0, `${command} has failed with code ${code}`);
    return output;
  }

  close(): void {
    process.off("exit", this.#stop);
    this.#stop();
  }

  /** Another user may be unable to enter the clone. */
  #copyProject(): string {
    chmodSync(this.#home, 0o777);
    const copy = join(this.#home, "cairn");
    mkdirSync(copy);
    for (const path of [
      "package.json",
      "bin",
      "dist/bin",
      ...["yaml", "ws"].map((name) => `node_modules/${name}`),
    ])
      cpSync(realpathSync(join(projectRoot, path)), join(copy, path), { recursive: true });
    return copy;
  }
}

type Printed = { readonly command: string; readonly shows?: string; readonly lacks?: string };

function stepsIn(text: string): Printed[] {
  const step = /^ {7}(cairn lab .*)(?:\n {5}Look for: (.*))?(?:\n {5}You should not see: (.*))?/gm;
  const steps = [...text.matchAll(step)].map(([, command, shows, lacks]) => ({
    command: command!,
    ...(shows !== undefined && { shows }),
    ...(lacks !== undefined && { lacks }),
  }));
  check(
    steps.length > 0 && steps.length === text.match(/^ {2}\d+\. /gm)?.length,
    `each step has a command in\n${text}`,
  );
  return steps;
}

/**
 * A step that promises no output must succeed, or fail if it names what is missing.
 * Returns the output of the doctor and its node, if a step ran it.
 */
async function follow(
  terminal: Terminal,
  steps: readonly Printed[],
): Promise<{ on: string; report: string }[]> {
  const reports = [];
  for (const { command, shows, lacks } of steps) {
    const { code, output } = await terminal.type(command);
    check(!BROKEN.test(output), `${command} cannot work there`);
    if (shows !== undefined) check(output.includes(shows), `${command} must show ${shows}`);
    else check((code === 0) === (lacks === undefined), `${command} has exited with code ${code}`);
    check(lacks === undefined || !output.includes(lacks), `${command} must not show ${lacks}`);
    const on = / shell (m\d) cairn doctor$/.exec(command)?.[1];
    if (on !== undefined) reports.push({ on, report: output });
  }
  return reports;
}

/** `setup` defines a shell function that the command calls. */
type Placed = { readonly on: string; readonly command: string; readonly setup?: string };

/** The commands of a report for a reader on `here`. A step names another node at its end, or in its sentence. */
function commandsOfReport(report: string, here: string): Placed[] {
  const steps = report.split(/^(?= {2}(?:\d+\.|Then check:) )/m).slice(1);
  const [, setup = ""] = /Define this in the shell first:\n +(.*\n)/.exec(report) ?? [];
  const commands = steps.flatMap((step) => {
    const [, verify] = /^ {2}Then check: (.*)/.exec(step) ?? [];
    if (verify !== undefined) return [{ on: here, command: verify }];
    const sentence = step.split(/^ {5}/m)[0]!.replace(/\s+/g, " ");
    const named = /\(on (m\d)\)/.exec(sentence) ?? /\bon (m\d)\b/.exec(sentence);
    const place = sentence.includes("(on this machine)") ? here : (named?.[1] ?? here);
    return [...step.matchAll(/^(?: {5}- on (m\d): | {7}(?=\S))(.*)/gm)].map(([, on = place, command]) => ({
      on,
      command: command!,
    }));
  });
  return commands.map((placed) => ({ ...placed, setup }));
}

function commandsOfGuide(heading: string, on: string, { hasApiServer }: Variant): Placed[] {
  const commands = documentedBlocks(GUIDE, heading, "sh").flatMap((block) => block.trim().split("\n"));
  return commands
    .filter((command) => hasApiServer === true || !command.startsWith("kubectl"))
    .map((command) => ({ on, command }));
}

function onNode({ on, command, setup = "" }: Placed): string {
  return `cairn lab shell ${on} ${shellWords([setup + command])}`;
}

async function look(terminal: Terminal, script: Script, placed: Placed): Promise<string> {
  const { on, command } = placed;
  const [, shows] = script.looks.find(([pattern]) => pattern.test(command)) ?? [];
  check(shows !== undefined, `this test does not know what this command must show: ${command}`);
  const { output } = await terminal.type(onNode(placed));
  check(!BROKEN.test(output), `${command} cannot work on ${on}`);
  match(output, shows!, `${command} on ${on}`);
  return output;
}

async function programFlags({ isEtcd, hasApiServer }: Variant): Promise<string[]> {
  // The lab takes these tools from the directories of the two servers.
  if (isEtcd) await Promise.all([peer("etcdctl"), peer("etcdutl")]);
  if (hasApiServer) await kubectl();
  return [
    ...(isEtcd ? ["--etcd", await peer("etcd")] : []),
    ...(hasApiServer ? ["--kube-apiserver", await peer("kube-apiserver")] : []),
  ];
}

type Play = {
  readonly name: string;
  readonly variant: Variant;
  readonly minutes: number;
  readonly by: "text" | "doctor";
};

/** Labs wait together, but only one is worked on at a time, so that one lesson's load is not a fault in another. */
let turn: Promise<unknown> = Promise.resolve();

function inTurn<T>(work: () => Promise<T>): Promise<T> {
  const done = turn.then(work);
  turn = done.catch(() => undefined);
  return done;
}

/** Returns the number of commands that were typed. */
async function play(played: Play): Promise<number> {
  const { name, variant, minutes } = played;
  const flags = await programFlags(variant);
  const terminal = new Terminal(variant.isRootless === true);
  try {
    const steps = await inTurn(async () => {
      const begin = stepsIn(await terminal.mustType(`cairn lab start ${shellWords([name, ...flags])}`));
      // The learner takes a break as soon as the fault is there.
      await follow(
        terminal,
        begin.splice(0, begin.findIndex(({ command }) => command === "cairn lab break") + 1),
      );
      return begin;
    });
    await pause(minutes * MINUTE);
    await inTurn(async () => repair(terminal, played, await diagnose(terminal, played, steps)));
    const next = COURSE[COURSE.findIndex((lesson) => lesson.name === name) + 1];
    const ending =
      next === undefined ? "the last lesson" : `cairn lab start ${shellWords([next.name, ...flags])}`;
    check((await terminal.mustType("cairn lab check")).includes(ending), `the check says: ${ending}`);
    return terminal.transcript.length;
  } catch (error) {
    throw new Error(`${errorText(error)}\n${terminal.transcript.slice(-TRANSCRIPT_COMMANDS).join("\n")}`);
  } finally {
    terminal.close();
  }
}

/** Runs every command that only looks. Returns the other commands of the doctor and the guide. */
async function diagnose(
  terminal: Terminal,
  { name, variant }: Play,
  begin: readonly Printed[],
): Promise<Placed[]> {
  const script = SCRIPTS[name]!;
  if (variant.hasApiServer) match(begin[0]!.command, / kubectl /, "the first look at the fault");
  const reports = await follow(terminal, begin);
  check(reports.length > 0, "the lesson asks the doctor");
  await follow(terminal, stepsIn(await terminal.mustType("cairn lab hint")));
  // The guide has its reader run the doctor on the node that the first report names.
  if (reports.every(({ on }) => on !== script.node))
    for (const placed of commandsOfGuide("2. Find the cause", script.node, variant))
      reports.push({ on: placed.on, report: await look(terminal, script, placed) });
  const ofDoctor = reports.flatMap(({ on, report }) => commandsOfReport(report, on));
  check(ofDoctor.length > 0, "the doctor prints commands");
  const printed = [
    ...ofDoctor,
    ...(script.guide === undefined ? [] : commandsOfGuide(script.guide, script.node, variant)),
  ];
  const isRepair = ({ command }: Placed): boolean => script.repairs?.test(command) === true;
  for (const placed of printed) if (!isRepair(placed)) await look(terminal, script, placed);
  const { code, output } = await terminal.type("cairn lab check");
  check(code !== 0, "the fault has lasted until its repair");
  if (name === "overload-reads") match(output, /the client .* still runs/, "the condition that has failed");
  if (name === "nospace") match(output, /reports .*NOSPACE/, "the condition that has failed");
  if (name === "partition-leader") match(output, /still present on m1, m2, m3;/, "the nodes with a rule");
  return printed.filter(isRepair);
}

async function repair(
  terminal: Terminal,
  { name, variant, by }: Play,
  repairs: readonly Placed[],
): Promise<void> {
  const { node, isSolvedByDoctor = false } = SCRIPTS[name]!;
  const steps = stepsIn(await terminal.mustType("cairn lab hint"));
  const fix = steps.splice(
    0,
    steps.findIndex(({ command }) => command === "cairn lab check"),
  );
  if (by === "doctor") for (const placed of repairs) await terminal.mustType(onNode(placed));
  else await follow(terminal, fix);
  if (variant.hasApiServer) match(steps.at(-1)!.command, / kubectl get nodes$/, "the last step");
  await follow(terminal, steps);
  for (const placed of [
    ...(isSolvedByDoctor ? [] : repairs),
    ...commandsOfGuide("4. Check the result", node, variant),
  ])
    await terminal.mustType(onNode(placed));
}

/** Runs the jobs, at most `limit` at a time, and reports each in a row. Returns the failures. */
async function tabulate(
  jobs: readonly (readonly [row: string, run: () => Promise<string>])[],
  limit: number,
  gapMillis = 0,
): Promise<string[]> {
  const queue = [...jobs];
  const failures: string[] = [];
  const work = async (_: unknown, at: number): Promise<void> => {
    await pause(at * gapMillis);
    for (let job = queue.shift(); job !== undefined; job = queue.shift()) {
      const [row, run] = job;
      const began = performance.now();
      const result = await run().catch((error: unknown) => {
        failures.push(`${row}: ${errorText(error)}`);
        return `FAILED: ${errorText(error).split("\n")[0]}`;
      });
      say(`| ${row} | ${result} | ${Math.round((performance.now() - began) / 1000)} s |`);
    }
  };
  await Promise.all(Array.from({ length: limit }, work));
  return failures;
}

function nameOf({ isEtcd, hasApiServer, isRootless }: Variant): string {
  return `${isEtcd ? "etcd" : "Cairn"}${hasApiServer ? " with kube-apiserver" : ""}${isRootless ? " without root" : ""}`;
}

async function course(variant: Variant, minutes: number, lessons = COURSE): Promise<void> {
  const when = minutes === 0 ? "at once" : `after ${minutes} minutes`;
  const plays = lessons.flatMap(({ name }) => {
    const ways: Play["by"][] = SCRIPTS[name]!.isSolvedByDoctor ? ["text", "doctor"] : ["text"];
    return ways.map((by) => ({ name, variant, minutes, by }));
  });
  const jobs = plays.map(
    (played) =>
      [
        `${played.name} | ${nameOf(variant)} | ${when}`,
        async () => `solved by the ${played.by}, ${await play(played)} commands`,
      ] as const,
  );
  const failures = await tabulate(jobs, minutes === 0 ? 1 : jobs.length);
  check(failures.length === 0, failures.join("\n\n"));
}

/** Lets the doctor solve a lesson after three minutes, by which time the lab's directory must have stopped growing. */
async function solveLate(name: string, variant: Variant, { seed }: Settings): Promise<string> {
  const flags = [name, "--wait=3m", "--output=json", `--seed=${seed}`, ...(await programFlags(variant))];
  const cwd = mkdtempSync(join(tmpdir(), "late-"));
  try {
    const argv = [join(projectRoot, "bin/cairn"), "lab", "run", ...flags];
    const { stdout } = await runCommand(argv, { cwd, timeoutMs: 15 * MINUTE });
    const { result, reason, disk, commands } = (JSON.parse(stdout) as { outcomes: Outcome[] }).outcomes[0]!;
    if (result === "impossible") return `not possible: ${reason}`;
    check(result === "passed", [reason, ...commands].join("\n"));
    const size = `${(disk!.bytes / 1e6).toFixed(0)} MB, ${(disk!.grownBytes / 1e3).toFixed(0)} kB in the last 30 s`;
    check(disk!.grownBytes <= GROWTH_BYTES_MAX, `the lab still grows: ${size}`);
    return `solved, ${size}`;
  } finally {
    rmSync(cwd, { recursive: true, force: true });
  }
}

async function allLessons(isEtcd: boolean, settings: Settings): Promise<void> {
  const jobs = (isHeavy: boolean) =>
    LESSONS.filter((lesson) => (lesson.isHeavy === true) === isHeavy).map(
      ({ name, needsApiServer = false }) => {
        const variant = { isEtcd, hasApiServer: needsApiServer };
        return [`${name} | ${nameOf(variant)}`, () => solveLate(name, variant, settings)] as const;
      },
    );
  // A heavy load would be a second fault in every other lab.
  const failures = [
    ...(await tabulate(jobs(false), LABS_MAX, START_GAP_MILLIS)),
    ...(await tabulate(jobs(true), 1)),
  ];
  check(failures.length === 0, failures.join("\n\n"));
}

export const suite: Suite = {
  schedule: "weekly/lab",
  needs: programs("nft", "setpriv"),
  covers: ["src/tools/lab/", "src/tools/lab-state/", "src/tools/doctor/", `docs/${GUIDE}`],
};

const VARIANTS: readonly Variant[] = [
  { isRootless: true },
  { isEtcd: true },
  { hasApiServer: true },
  { isEtcd: true, hasApiServer: true },
];

export const cases: readonly Case[] = [
  {
    name: "course: the first lesson runs as printed",
    limitMs: COMMAND_MILLIS,
    isSample: true,
    run: () => course({ isRootless: true }, 0, COURSE.slice(0, 1)),
  },
  ...VARIANTS.flatMap((variant) =>
    [0, 10].map((minutes) => ({
      name: `course: ${minutes === 0 ? "at once" : "after ten minutes"}, on ${nameOf(variant)}, every lesson runs as printed`,
      longOnly: true,
      alone: true,
      limitMs: 45 * MINUTE,
      needs: programs("top", "curl"),
      run: () => course(variant, minutes),
    })),
  ),
  ...[false, true].map((isEtcd) => ({
    name: `lessons: after three minutes, on ${nameOf({ isEtcd })}, each is still solvable and has stopped growing`,
    schedule: "weekly/lessons" as const,
    longOnly: true,
    alone: true,
    limitMs: 55 * MINUTE,
    run: (settings: Settings) => allLessons(isEtcd, settings),
  })),
];
