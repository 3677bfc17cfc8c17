// The commands of `cairn lab`, and their output.

import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { resolve } from "node:path";
import { sh, shellWords } from "../../base/shell.ts";
import type { Invocation } from "../../cli/command.ts";
import { ExitError } from "../../cli/exit.ts";
import { wantsJson } from "../../cli/output-flag.ts";
import { unlessRefused } from "../../node/host/unless-refused.ts";
import { spawnSync } from "../../node/programs.ts";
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
import { wake } from "./engine/idle.ts";
import { Lab } from "./engine/lab.ts";
import { whyNoNodes } from "./engine/namespaces.ts";
import { awaitMember } from "./engine/readiness.ts";
import { Supervisor } from "./engine/supervisor.ts";
import { type ClientReport, runWork } from "./engine/work.ts";
import type { Work } from "./engine/work-kinds.ts";
import type { Lesson } from "./lesson.ts";
import { COURSE, LESSONS } from "./lessons/all.ts";
import {
  AFTER_REPAIR,
  awaitHealth,
  causeFault,
  lessonNamed,
  nodeOf,
  type PlayOptions,
  prepare,
  solveLesson,
  whyImpossible,
  writesText,
} from "./play.ts";
import { summaryOf, summaryText } from "./summary.ts";
import { section, textOf } from "./text.ts";
import { type Outcome, runUnattended } from "./unattended.ts";

const LOG_LINES = 30;
/**
 * The user may just have restarted a member on its node, where `systemctl` does not wait for it to serve. An alarm
 * also takes a moment to clear.
 */
const CHECK_TIMEOUTS = { ...AFTER_REPAIR, fault: 5000, unavailable: 20_000 };
const COPY = "cairn lab shell m2 cat FILE | cairn lab shell m1 'cat > FILE'";
const INTERACTIVE = "command -v bash > /dev/null && exec bash --norc; exec sh";

export function list({ output, flags }: Invocation): void {
  const width = Math.max(...LESSONS.map(({ name }) => name.length));
  const machine = {
    etcd: flags.string("etcd"),
    apiServer: flags.string("kube-apiserver"),
    whyShared: whyNoNodes(),
  };
  const line = (lesson: Lesson): string => {
    const why = whyImpossible(lesson, machine);
    return `  ${lesson.name.padEnd(width)}  ${lesson.title}${why === undefined ? "" : ` (unavailable: ${why})`}\n`;
  };
  const first = COURSE.find((lesson) => whyImpossible(lesson, machine) === undefined)!;
  output.out(`The course, in this order\n${COURSE.map(line).join("")}
More lessons\n${LESSONS.slice(COURSE.length).map(line).join("")}
To begin the course, run: ${startCommand(first, directoryOf(flags), machine)}\n`);
}

export async function start({ args, flags, output }: Invocation): Promise<void> {
  const lesson = lessonNamed(args[0]!);
  const options = playOptions(flags, 0);
  output.out("Starting three members …\n");
  const lab = await prepare(lesson, options);
  const { directory } = lab;
  if (lesson.prelude === undefined) await lesson.inject(lab);
  else writeFileSync(paths(directory).unbroken, "");
  await wake(directory);
  const node = nodeOf(lesson);
  const { see, begin = [{ text: "Ask the doctor.", on: node, command: "cairn doctor" }] } = textOf(
    lesson,
    lab.state,
  );
  const place = COURSE.includes(lesson) ? `Lesson ${COURSE.indexOf(lesson) + 1} of ${COURSE.length}: ` : "";
  const next = [
    "cairn lab hint       # the next steps: first the diagnosis, then the fix",
    "cairn lab check      # checks your repair",
    `cairn lab shell ${node}   # a shell on that node; leave it with exit before the next lab command`,
    "cairn lab stop       # deletes the lab",
  ];
  const sections = [
    `\n${place}${lesson.title} (seed ${options.seed}).\n${sharedText(options)}`,
    section("What happens", see, directory),
    section("Begin here", begin, directory),
    section("Then repair the cluster. Take your time: the lab waits for you.", next, directory),
    section("If the doctor asks you to copy a file to another node", [COPY], directory),
  ];
  output.out(sections.join("\n"));
}

export async function breakCluster({ flags, output }: Invocation): Promise<void> {
  const lab = await useLab(flags);
  const { unbroken } = paths(lab.directory);
  if (!existsSync(unbroken))
    throw new ExitError(
      1,
      `the fault has already happened. For the next steps, run: ${labCommand(lab.directory)} hint`,
    );
  const lesson = lessonNamed(lab.state.lesson);
  await lesson.inject(lab);
  rmSync(unbroken);
  output.out(`${lesson.title}. For the next steps, run: ${labCommand(lab.directory)} hint\n`);
}

export async function status({ flags, output }: Invocation): Promise<void> {
  const lab = await useLab(flags);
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
export async function hint({ flags, output }: Invocation): Promise<void> {
  const lab = await useLab(flags);
  const lesson = lessonNamed(lab.state.lesson);
  const hints = hintsOf(lesson, lab);
  const { hints: path } = paths(lab.directory);
  const given = readNumber(path);
  // After the last hint, the learner may want to read an earlier one again.
  output.out(hints[given] ?? hints.join("\n"));
  if (given < hints.length - 1)
    output.out(`\nFor the next hint, run this again: ${labCommand(lab.directory)} hint\n`);
  writeFileSync(path, String(given + 1));
}

export async function check({ flags, output }: Invocation): Promise<void> {
  const lab = await useLab(flags);
  const lesson = lessonNamed(lab.state.lesson);
  const { isHealed, why, ...counts } = await awaitHealth(lab, lesson, CHECK_TIMEOUTS);
  if (!isHealed) throw new ExitError(1, `the cluster is not healed yet: ${why}`);
  output.out(`Healed, and ${writesText(counts)}.\n\n${endingOf(lesson, lab)}`);
}

export async function solve({ flags, output }: Invocation): Promise<void> {
  const lab = await useLab(flags);
  const lesson = lessonNamed(lab.state.lesson);
  output.out(`${hintsOf(lesson, lab).join("\n")}\nApplying the fix …\n`);
  if (existsSync(paths(lab.directory).unbroken)) await causeFault(lab, lesson);
  await solveLesson(lab, lesson);
  output.out(`The cluster is healed.\n\n${endingOf(lesson, lab)}`);
}

export async function repair({ args, flags, output }: Invocation): Promise<void> {
  const lab = await useLab(flags);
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
    const lab = await useLab(flags);
    const text = await lab.member(verb, args[0]!);
    output.out(`${verb === "start" || verb === "restart" ? await awaitMember(lab, args[0]!) : text}\n`);
  };
}

export function database(verb: DatabaseVerb | "serve"): (invocation: Invocation) => Promise<void> {
  return async ({ flags, output }) => {
    if (verb === "serve") return await serveDatabase(directoryOf(flags));
    const lab = await useLab(flags);
    output.out(await controlDatabase(lab.directory, verb));
    // After a promotion alone, writes still wait for a standby.
    if (verb !== "attach") return;
    const { isHealed, why } = await awaitHealth(lab, lessonNamed(lab.state.lesson), AFTER_REPAIR);
    if (!isHealed) output.out(`The standby is attached, but ${why}.\n`);
  };
}

export async function logs({ args, flags, output }: Invocation): Promise<void> {
  const lab = await useLab(flags);
  output.out(`${lastLines(memberPaths(lab.directory, knownMember(args[0]!)).log, LOG_LINES)}\n`);
}

export async function shell({ args: [name, ...script], flags }: Invocation): Promise<void> {
  const lab = await useLab(flags);
  const { command, args, env } = lab.shell(knownMember(name!), script.join(" ") || INTERACTIVE);
  const { status, error } = spawnSync(command, args, { env, stdio: "inherit" });
  if (status !== 0) throw new ExitError(status ?? 1, error?.message ?? "");
}

export async function dashboard({ flags }: Invocation): Promise<void> {
  const code = await serveDashboard(await useLab(flags));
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
    keepIn: wantsJson(flags) ? resolve("lab-missed") : "",
    waitMillis: flags.durationMillis("wait"),
  };
  const outcomes: Outcome[] = [];
  const isJson = wantsJson(flags);
  const print = (text: string): void => (isJson ? output.err(text) : output.out(text));
  const server = options.etcd === "" ? "cairn" : options.etcd;
  if (options.whyShared !== undefined)
    print(`${sharedText(options)}Only diagnoses are tested: the doctor's commands are not run.\n`);
  for (const lesson of chosen) {
    const outcome = await runUnattended(lesson, options);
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
  const { lesson, result, reason, finding, byHand, seen, disk } = outcome;
  const { startSeconds, diagnoseSeconds, healSeconds } = outcome;
  const name = lesson.padEnd(21);
  if (result === "impossible") return `-       ${name} ${reason}\n`;
  const megabytes = (bytes: number): string => `${(bytes / 1e6).toFixed(1)} MB`;
  const size =
    disk === undefined ? "" : `; ${megabytes(disk.bytes)} on disk, last growth ${megabytes(disk.grownBytes)}`;
  const times = `start ${startSeconds} s, diagnosis ${diagnoseSeconds} s, healing ${healSeconds} s${size}`;
  const hands = byHand === undefined ? "" : `; by hand: ${byHand}`;
  if (result === "passed") return `ok      ${name} ${finding}: ${times}; ${writesText(outcome)}${hands}\n`;
  const commands = outcome.commands.map((command) => `          $ ${command}\n`).join("");
  const kept =
    seen === undefined ? "" : `        to replay the diagnosis: ${sh`cairn doctor --from ${seen}`}\n`;
  return `FAILED  ${name} ${times}\n        ${reason}\n${commands}${kept}`;
}

/** Returns the running lab, once its clients are running too. */
async function useLab(flags: Invocation["flags"]): Promise<Lab> {
  const lab = Lab.open(directoryOf(flags));
  await wake(lab.directory);
  return lab;
}

function hintsOf(lesson: Lesson, { state, directory }: Lab): string[] {
  const { diagnose, fix, verify } = textOf(lesson, state);
  return [
    section("How to diagnose", diagnose, directory),
    `${section("How to fix", fix, directory)}\n${section("How to verify", verify, directory)}`,
  ];
}

function endingOf(lesson: Lesson, { state, directory }: Lab): string {
  const command = labCommand(directory);
  const machine = { ...state, whyShared: state.isIsolated ? undefined : "the nodes are not isolated" };
  const later = COURSE.includes(lesson) ? COURSE.slice(COURSE.indexOf(lesson) + 1) : [];
  const next = later.find((each) => whyImpossible(each, machine) === undefined);
  const end =
    lesson === COURSE.at(-1) ? `That was the last lesson of the course; ${command} list shows more.\n` : "";
  const onward =
    next === undefined
      ? `${end}To clean up, run: ${command} stop`
      : `Next lesson: ${next.title}\n  ${command} stop && ${startCommand(next, directory, state)}`;
  return `${section("Takeaway", lesson.takeaway, directory)}\n${onward}\n`;
}

/** Keeps the programs that the learner has chosen. */
function startCommand(
  { name }: Lesson,
  directory: string,
  { etcd, apiServer }: Pick<PlayOptions, "etcd" | "apiServer">,
): string {
  const programs = [
    ...(etcd === "" ? [] : ["--etcd", etcd]),
    ...(apiServer === "" ? [] : ["--kube-apiserver", apiServer]),
  ];
  return `${labCommand(directory)} start ${shellWords([name, ...programs])}`;
}

function playOptions(flags: Invocation["flags"], owner: number): PlayOptions {
  const seed = flags.changed("seed") ? Number(flags.int("seed")) : Math.floor(Math.random() * 1_000_000);
  const apiServer = flags.string("kube-apiserver");
  const whyShared = flags.bool("no-isolation") ? "--no-isolation is set" : whyNoNodes();
  return { directory: directoryOf(flags), seed, etcd: flags.string("etcd"), owner, apiServer, whyShared };
}

function directoryOf(flags: Invocation["flags"], suffix = ""): string {
  if (existsSync(NODE_PATHS.used))
    throw new ExitError(
      1,
      "this shell is on a node of the lab. Leave it with exit, and run the command again",
    );
  const given = flags.string("dir");
  const directory = given === "" ? defaultDirectory() + suffix : resolve(given);
  requirePrivate(directory);
  return directory;
}

function readReport(directory: string): ClientReport | undefined {
  return unlessRefused(() => JSON.parse(readFileSync(paths(directory).clientReport, "utf8")) as ClientReport);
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
