// The commands of `cairn lab`, and their output.
import { readFileSync, writeFileSync } from "node:fs";
import { resolve } from "node:path";
import type { Invocation } from "../../cli/command.ts";
import { ExitError } from "../../cli/exit.ts";
import { lastLines } from "../lab-state/files.ts";
import { defaultDirectory, memberPaths, paths } from "../lab-state/layout.ts";
import type { MemberVerb } from "./engine/control.ts";
import { labCommand } from "./engine/environment.ts";
import { Lab } from "./engine/lab.ts";
import { Supervisor } from "./engine/supervisor.ts";
import { type ClientReport, runWork, type Work } from "./engine/work.ts";
import type { Lesson } from "./lesson.ts";
import { LESSONS } from "./lessons/all.ts";
import { checkHealth, lessonNamed, type PlayOptions, prepare } from "./play.ts";
import { summaryOf, summaryText } from "./summary.ts";
import { type Outcome, runUnattended } from "./unattended.ts";

const LOG_LINES = 30;

export function list({ output, flags }: Invocation): void {
  const width = Math.max(...LESSONS.map(({ name }) => name.length));
  for (const { name, title, impossible } of LESSONS) {
    const why = impossible?.(flags.string("etcd"));
    output.out(
      `${name.padEnd(width)}  ${title}${why === undefined ? "" : ` (not on this machine: ${why})`}\n`,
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
${lesson.title}. Seed ${options.seed}.

What you might see
  ${lesson.see}

Look at it. This brings etcdctl, etcdutl and cairn for this cluster into your shell:
  . ${paths(lab.directory).environment}
  cairn doctor
${options.apiServer === "" ? "" : "  kubectl get --raw '/readyz?verbose'\n"}
${command} status | hint | repair | check | solve | stop
`);
}

export async function status({ flags, output }: Invocation): Promise<void> {
  const lab = Lab.open(directoryOf(flags));
  const { lesson, etcd, seed } = lab.state;
  output.out(`${lesson}, on ${etcd === "" ? "Cairn" : etcd}, seed ${seed}, in ${lab.directory}\n`);
  for (const { name, isRunning, pid, endpoint } of await lab.members())
    output.out(`  ${name}  ${endpoint}  ${isRunning ? `runs (process ${pid})` : "is down"}\n`);
  const client = readReport(lab.directory);
  if (client === undefined) return;
  const { acknowledged, failed, millis, error } = client;
  const last =
    error === "" ? `the last one took ${millis} ms` : `the last one failed after ${millis} ms: ${error}`;
  output.out(`  a client that writes: ${acknowledged} acknowledged, ${failed} failed; ${last}\n`);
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
  const { isHealed, why, writes } = await checkHealth(lab, lesson);
  if (!isHealed) throw new ExitError(1, `not healed yet: ${why}`);
  output.out(`Healed, and all ${writes} acknowledged writes are there.

Takeaway
  ${lesson.takeaway}

Clean up: ${labCommand(lab.directory)} stop
`);
}

export async function solve({ flags, output }: Invocation): Promise<void> {
  const lab = Lab.open(directoryOf(flags));
  const lesson = lessonNamed(lab.state.lesson);
  output.out(`${hintsOf(lesson).join("\n")}\n\nDoing it …\n`);
  if (lesson.solve === undefined) await lesson.byHand?.do(lab);
  else await lesson.solve(lab);
  await lab.until(async () => (await checkHealth(lab, lesson)).isHealed, "health", 60_000);
  output.out(`Healed.\n\nTakeaway\n  ${lesson.takeaway}\n`);
}

export async function repair({ args, flags, output }: Invocation): Promise<void> {
  const lab = Lab.open(directoryOf(flags));
  const { byHand } = lessonNamed(lab.state.lesson);
  const [cause] = args;
  if (byHand?.cause !== cause) {
    throw new ExitError(1, `that is not the cause (${cause}). Look again: cairn doctor, or cairn lab hint`);
  }
  await byHand!.do(lab);
  output.out(`Done: ${byHand!.what}.\n`);
}

export async function stop({ flags, output }: Invocation): Promise<void> {
  output.out(
    (await Lab.stop(directoryOf(flags))) ? "The lab is stopped and deleted.\n" : "No lab was there.\n",
  );
}

export function member(verb: MemberVerb): (invocation: Invocation) => Promise<void> {
  return async ({ args, flags, output }) => {
    output.out(`${await Lab.open(directoryOf(flags)).member(verb, args[0]!)}\n`);
  };
}

export function logs({ args, flags, output }: Invocation): void {
  const lab = Lab.open(directoryOf(flags));
  const known = lab.state.members.some(({ name }) => name === args[0]);
  if (!known) throw new ExitError(1, `the lab has no member ${JSON.stringify(args[0])}`);
  output.out(`${lastLines(memberPaths(lab.directory, args[0]!).log, LOG_LINES)}\n`);
}

export async function run({ args, flags, output }: Invocation): Promise<void> {
  const chosen = flags.bool("all") ? LESSONS : args.map(lessonNamed);
  if (chosen.length === 0) throw new ExitError(2, "name lessons, or ask for --all");
  const options = {
    ...playOptions(flags, process.pid),
    directory: directoryOf(flags, `-run-${process.pid}`),
  };
  const outcomes: Outcome[] = [];
  const file = flags.string("json");
  const keepIn = file === "" ? "" : resolve(`${file.replace(/\.json$/, "")}-missed`);
  const server = options.etcd === "" ? "cairn" : options.etcd;
  for (const lesson of chosen) {
    const outcome = await runUnattended(lesson, options, keepIn);
    outcomes.push(outcome);
    output.out(lineOf(outcome));
    const report = { server, seed: options.seed, summary: summaryOf(outcomes), outcomes };
    // After each lesson, so that an interrupted run leaves its results.
    if (file !== "") writeFileSync(file, `${JSON.stringify(report, undefined, 2)}\n`);
  }
  const count = (result: Outcome["result"]): number =>
    outcomes.filter((each) => each.result === result).length;
  const impossible = count("impossible");
  if (impossible > 0) output.out(`${impossible} cannot be shown here\n`);
  output.out(summaryText(summaryOf(outcomes)));
  output.out(`${count("passed")} passed, ${count("failed")} failed\n`);
  if (count("failed") > 0) throw new ExitError(1, "");
}

export async function supervise({ flags }: Invocation): Promise<void> {
  await Supervisor.run(directoryOf(flags), Number(flags.int("owner")));
}

export async function work({ args, flags }: Invocation): Promise<void> {
  await runWork(Lab.open(directoryOf(flags)), JSON.parse(args[0]!) as Work);
}

function lineOf(outcome: Outcome): string {
  const { lesson, result, reason, finding, writes, byHand, seen } = outcome;
  const { startSeconds, diagnoseSeconds, healSeconds } = outcome;
  const name = lesson.padEnd(20);
  if (result === "impossible") return `-       ${name} ${reason}\n`;
  const times = `start ${startSeconds} s, diagnosis ${diagnoseSeconds} s, healing ${healSeconds} s`;
  const hands = byHand === undefined ? "" : `; by hand: ${byHand}`;
  if (result === "passed") return `ok      ${name} ${finding}: ${times}; ${writes} writes intact${hands}\n`;
  const commands = outcome.commands.map((command) => `          $ ${command}\n`).join("");
  const kept = seen === undefined ? "" : `        seen: cairn doctor --from ${seen}\n`;
  return `FAILED  ${name} ${times}\n        ${reason}\n${commands}${kept}`;
}

function hintsOf({ diagnose, fix, verify }: Lesson): string[] {
  const lines = (all: readonly string[]): string => all.map((line) => `  ${line}`).join("\n");
  return [`How to diagnose\n${lines(diagnose)}`, `How to fix\n${lines(fix)}`, `Verify\n  ${verify}`];
}

function playOptions(flags: Invocation["flags"], owner: number): PlayOptions {
  const seed = flags.changed("seed") ? Number(flags.int("seed")) : Math.floor(Math.random() * 1_000_000);
  const apiServer = flags.string("kube-apiserver");
  return { directory: directoryOf(flags), seed, etcd: flags.string("etcd"), owner, apiServer };
}

function directoryOf(flags: Invocation["flags"], suffix = ""): string {
  const given = flags.string("dir");
  return given === "" ? defaultDirectory() + suffix : given;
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
