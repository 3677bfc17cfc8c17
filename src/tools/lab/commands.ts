// The commands of `cairn lab`, and their output.

import { spawnSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { resolve } from "node:path";
import { sh } from "../../base/shell.ts";
import type { Invocation } from "../../cli/command.ts";
import { ExitError } from "../../cli/exit.ts";
import { wantsJson } from "../../cli/output-flag.ts";
import { lastLines } from "../lab-state/files.ts";
import {
  defaultDirectory,
  MEMBER_NAMES,
  memberPaths,
  NODE_PATHS,
  paths,
  requirePrivate,
} from "../lab-state/layout.ts";
import { ask, type DatabaseVerb, type MemberVerb } from "./engine/control.ts";
import { serveDashboard } from "./engine/dashboard.ts";
import { controlDatabase, serveDatabase } from "./engine/database.ts";
import { labCommand } from "./engine/environment.ts";
import { Lab } from "./engine/lab.ts";
import { whyNoNodes } from "./engine/namespaces.ts";
import { awaitMember } from "./engine/readiness.ts";
import { Supervisor } from "./engine/supervisor.ts";
import { type ClientReport, runWork, type Work } from "./engine/work.ts";
import type { Lesson } from "./lesson.ts";
import { LESSONS } from "./lessons/all.ts";
import {
  AFTER_REPAIR,
  awaitHealth,
  lessonNamed,
  nodeOf,
  type PlayOptions,
  prepare,
  solveLesson,
  whyImpossible,
  writesText,
} from "./play.ts";
import { summaryOf, summaryText } from "./summary.ts";
import { type Outcome, runUnattended } from "./unattended.ts";

const LOG_LINES = 30;
/** The user may just have restarted a member on its node, where `systemctl` does not wait for it to serve. */
const CHECK_TIMEOUTS = { ...AFTER_REPAIR, fault: 0, unavailable: 10_000 };
const INTERACTIVE = "command -v bash > /dev/null && exec bash --norc; exec sh";

export function list({ output, flags }: Invocation): void {
  const width = Math.max(...LESSONS.map(({ name }) => name.length));
  const machine = {
    etcd: flags.string("etcd"),
    apiServer: flags.string("kube-apiserver"),
    whyShared: whyNoNodes(),
  };
  for (const lesson of LESSONS) {
    const { name, title } = lesson;
    const why = whyImpossible(lesson, machine);
    output.out(
      `${name.padEnd(width)}  ${title}${why === undefined ? "" : ` (unavailable on this machine: ${why})`}\n`,
    );
  }
}

export async function start({ args, flags, output }: Invocation): Promise<void> {
  const lesson = lessonNamed(args[0]!);
  const options = playOptions(flags, 0);
  output.out("Starting three members …\n");
  const lab = await prepare(lesson, options);
  await lesson.inject(lab);
  const command = labCommand(lab.directory);
  output.out(`
${lesson.title} (seed ${options.seed}).

What you might see
  ${lesson.see}

${sharedText(options)}To investigate, open a shell on a node and run the doctor:
  ${command} shell ${nodeOf(lesson)}
  cairn doctor
${options.apiServer === "" ? "" : "  kubectl get --raw '/readyz?verbose'\n"}
Other commands, to run outside that shell:
  ${command} status | dashboard | hint | repair | check | solve | stop

To copy a file from one node to another:
  ${command} shell m2 "cat FILE" | ${command} shell m1 "cat > FILE"
`);
}

export async function status({ flags, output }: Invocation): Promise<void> {
  const lab = Lab.open(directoryOf(flags));
  const { lesson, etcd, seed } = lab.state;
  output.out(
    `The lesson ${lesson} is running on ${etcd === "" ? "Cairn" : etcd} in ${lab.directory} (seed ${seed}).\n`,
  );
  for (const { name, isRunning, pid, endpoint } of await lab.members())
    output.out(`  ${name}  ${endpoint}  ${isRunning ? `is running (process ${pid})` : "is down"}\n`);
  const client = readReport(lab.directory);
  if (client === undefined) return;
  const { acknowledged, failed, millis, error } = client;
  const last =
    error === "" ? `the last one took ${millis} ms` : `the last one failed after ${millis} ms: ${error}`;
  output.out(`  client writes: ${acknowledged} acknowledged, ${failed} failed; ${last}\n`);
}

/** Prints one more hint with each call. */
export function hint({ flags, output }: Invocation): void {
  const lab = Lab.open(directoryOf(flags));
  const lesson = lessonNamed(lab.state.lesson);
  const hints = hintsOf(lesson);
  const { hints: path } = paths(lab.directory);
  const given = readNumber(path);
  output.out(`${hints[Math.min(given, hints.length - 1)]}\n`);
  writeFileSync(path, String(given + 1));
}

export async function check({ flags, output }: Invocation): Promise<void> {
  const lab = Lab.open(directoryOf(flags));
  const lesson = lessonNamed(lab.state.lesson);
  const { isHealed, why, ...counts } = await awaitHealth(lab, lesson, CHECK_TIMEOUTS);
  if (!isHealed) throw new ExitError(1, `the cluster is not healed yet: ${why}`);
  output.out(`Healed, and ${writesText(counts)}.

Takeaway
  ${lesson.takeaway}

To clean up, run: ${labCommand(lab.directory)} stop
`);
}

export async function solve({ flags, output }: Invocation): Promise<void> {
  const lab = Lab.open(directoryOf(flags));
  const lesson = lessonNamed(lab.state.lesson);
  output.out(`${hintsOf(lesson).join("\n")}\n\nApplying the fix …\n`);
  await solveLesson(lab, lesson);
  output.out(`The cluster is healed.\n\nTakeaway\n  ${lesson.takeaway}\n`);
}

export async function repair({ args, flags, output }: Invocation): Promise<void> {
  const lab = Lab.open(directoryOf(flags));
  const lesson = lessonNamed(lab.state.lesson);
  const { byHand } = lesson;
  const [cause] = args;
  if (byHand?.cause !== cause) {
    throw new ExitError(
      1,
      `"${cause}" is not the cause of this fault. Run cairn doctor on a node, or ask for a hint: ${labCommand(lab.directory)} hint`,
    );
  }
  await byHand!.do(lab);
  output.out(`Repaired: ${byHand!.what}. Waiting for the cluster to recover …\n`);
  const { isHealed, why } = await awaitHealth(lab, lesson, AFTER_REPAIR);
  if (!isHealed)
    throw new ExitError(1, `the repair was made, but ${why}. Run cairn doctor on a node for the next step.`);
  output.out("All three members are serving requests.\n");
}

export async function stop({ flags, output }: Invocation): Promise<void> {
  output.out(
    (await Lab.stop(directoryOf(flags))) ? "The lab was stopped and deleted.\n" : "No lab was found.\n",
  );
}

export function member(verb: MemberVerb): (invocation: Invocation) => Promise<void> {
  return async ({ args, flags, output }) => {
    const lab = Lab.open(directoryOf(flags));
    const text = await lab.member(verb, args[0]!);
    output.out(`${verb === "start" || verb === "restart" ? await awaitMember(lab, args[0]!) : text}\n`);
  };
}

export function database(verb: DatabaseVerb | "serve"): (invocation: Invocation) => Promise<void> {
  return async ({ flags, output }) => {
    if (verb === "serve") return await serveDatabase(directoryOf(flags));
    const lab = Lab.open(directoryOf(flags));
    output.out(await controlDatabase(lab.directory, verb));
    // After a promotion alone, writes still wait for a standby.
    if (verb !== "attach") return;
    const { isHealed, why } = await awaitHealth(lab, lessonNamed(lab.state.lesson), AFTER_REPAIR);
    if (!isHealed) output.out(`The standby is attached, but ${why}.\n`);
  };
}

export function logs({ args, flags, output }: Invocation): void {
  const lab = Lab.open(directoryOf(flags));
  output.out(`${lastLines(memberPaths(lab.directory, knownMember(args[0]!)).log, LOG_LINES)}\n`);
}

export function shell({ args: [name, ...script], flags }: Invocation): void {
  const lab = Lab.open(directoryOf(flags));
  const { command, args, env } = lab.shell(knownMember(name!), script.join(" ") || INTERACTIVE);
  const { status, error } = spawnSync(command, args, { env, stdio: "inherit" });
  if (status !== 0) throw new ExitError(status ?? 1, error?.message ?? "");
}

export async function dashboard({ flags }: Invocation): Promise<void> {
  const code = await serveDashboard(Lab.open(directoryOf(flags)));
  if (code !== 0) throw new ExitError(code, "");
}

export async function unit({ args, output }: Invocation): Promise<void> {
  output.out((await ask(NODE_PATHS.unitSocket, { op: "unit", verb: args[0]! })).text ?? "");
}

export async function run({ args, flags, output }: Invocation): Promise<void> {
  const chosen = flags.bool("all") ? LESSONS : args.map(lessonNamed);
  if (chosen.length === 0) throw new ExitError(2, "specify one or more lessons, or --all");
  const options = {
    ...playOptions(flags, process.pid),
    directory: directoryOf(flags, `-run-${process.pid}`),
  };
  const outcomes: Outcome[] = [];
  const isJson = wantsJson(flags);
  const print = (text: string): void => (isJson ? output.err(text) : output.out(text));
  const keepIn = isJson ? resolve("lab-missed") : "";
  const server = options.etcd === "" ? "cairn" : options.etcd;
  if (options.whyShared !== undefined)
    print(`${sharedText(options)}Only diagnoses are tested: the doctor's commands are not run.\n`);
  for (const lesson of chosen) {
    const outcome = await runUnattended(lesson, options, keepIn);
    outcomes.push(outcome);
    print(lineOf(outcome));
  }
  if (isJson) {
    const report = {
      server,
      isIsolated: options.whyShared === undefined,
      seed: options.seed,
      summary: summaryOf(outcomes),
      outcomes,
    };
    output.out(`${JSON.stringify(report, undefined, 2)}\n`);
  }
  const count = (result: Outcome["result"]): number =>
    outcomes.filter((each) => each.result === result).length;
  const impossible = count("impossible");
  if (impossible > 0) print(`${impossible} of the faults cannot be reproduced on this machine\n`);
  print(summaryText(summaryOf(outcomes)));
  print(`${count("passed")} passed, ${count("failed")} failed\n`);
  if (count("failed") > 0) throw new ExitError(1, "");
}

export async function supervise({ flags }: Invocation): Promise<void> {
  await Supervisor.run(directoryOf(flags), Number(flags.int("owner")));
}

export async function work({ args, flags }: Invocation): Promise<void> {
  await runWork(Lab.open(directoryOf(flags)), JSON.parse(args[0]!) as Work);
}

function knownMember(name: string): string {
  if (MEMBER_NAMES.some((each) => each === name)) return name;
  throw new ExitError(2, `the lab has no member ${JSON.stringify(name)}; it has ${MEMBER_NAMES.join(", ")}`);
}

function sharedText({ whyShared }: PlayOptions): string {
  return whyShared === undefined
    ? ""
    : `The nodes are not isolated, so commands on them can access this machine's files: ${whyShared}.\n`;
}

function lineOf(outcome: Outcome): string {
  const { lesson, result, reason, finding, byHand, seen } = outcome;
  const { startSeconds, diagnoseSeconds, healSeconds } = outcome;
  const name = lesson.padEnd(20);
  if (result === "impossible") return `-       ${name} ${reason}\n`;
  const times = `start ${startSeconds} s, diagnosis ${diagnoseSeconds} s, healing ${healSeconds} s`;
  const hands = byHand === undefined ? "" : `; by hand: ${byHand}`;
  if (result === "passed") return `ok      ${name} ${finding}: ${times}; ${writesText(outcome)}${hands}\n`;
  const commands = outcome.commands.map((command) => `          $ ${command}\n`).join("");
  const kept =
    seen === undefined ? "" : `        to replay the diagnosis: ${sh`cairn doctor --from ${seen}`}\n`;
  return `FAILED  ${name} ${times}\n        ${reason}\n${commands}${kept}`;
}

function hintsOf({ diagnose, fix, verify }: Lesson): string[] {
  const lines = (all: readonly string[]): string => all.map((line) => `  ${line}`).join("\n");
  return [`How to diagnose\n${lines(diagnose)}`, `How to fix\n${lines(fix)}`, `How to verify\n  ${verify}`];
}

function playOptions(flags: Invocation["flags"], owner: number): PlayOptions {
  const seed = flags.changed("seed") ? Number(flags.int("seed")) : Math.floor(Math.random() * 1_000_000);
  const apiServer = flags.string("kube-apiserver");
  const whyShared = flags.bool("no-isolation") ? "--no-isolation is set" : whyNoNodes();
  return { directory: directoryOf(flags), seed, etcd: flags.string("etcd"), owner, apiServer, whyShared };
}

function directoryOf(flags: Invocation["flags"], suffix = ""): string {
  const given = flags.string("dir");
  const directory = given === "" ? defaultDirectory() + suffix : resolve(given);
  requirePrivate(directory);
  return directory;
}

function readReport(directory: string): ClientReport | undefined {
  try {
    return JSON.parse(readFileSync(paths(directory).clientReport, "utf8")) as ClientReport;
  } catch {
    return undefined;
  }
}

function readNumber(path: string): number {
  try {
    return Number(readFileSync(path, "utf8"));
  } catch {
    return 0;
  }
}

/** The names of the lessons, for shells. */
export function lessonChoices(): string[] {
  return LESSONS.map(({ name, title }) => `${name}\t${title}`);
}
