// The commands of `cairn doctor`: collect or read an observation, diagnose it, print the report. They only
// read, except that `collect` writes its file.

import { hostname } from "node:os";
import { countOf } from "../../base/count-of.ts";
import { printableLine, printableLines } from "../../base/printable.ts";
import { sh } from "../../base/shell.ts";
import type { Invocation } from "../../cli/command.ts";
import { credentialsOf } from "../../cli/connection/context.ts";
import { ExitError } from "../../cli/exit.ts";
import { withWatchdog } from "../../node/process/watchdog.ts";
import type { Host } from "../fleet/host.ts";
import { machinesOf } from "./advice/planner/situation.ts";
import { type Diagnosis, diagnose } from "./causes/diagnose.ts";
import { viewsOf } from "./causes/machines.ts";
import { nodesOf } from "./facts/node-facts.ts";
import { DoctorExit } from "./model/exit.ts";
import type { Look, Observation } from "./model/observation.ts";
import { withoutSecrets } from "./model/secrets.ts";
import { checkArchivePath, writeArchive } from "./observe/archive.ts";
import { type Request, readRequest } from "./observe/attempt/request.ts";
import { notRun, tryCommand, tryDefault } from "./observe/attempt/run.ts";
import { readBackupStore } from "./observe/collect/backup-store.ts";
import { Cutoff } from "./observe/collect/deadline.ts";
import { eksNamed } from "./observe/collect/kubernetes/eks-cluster.ts";
import { takeLooks, USUAL_LOOKS } from "./observe/collect/looks.ts";
import { ownClock } from "./observe/collect/own-delay.ts";
import { type LookOptions, look, withAttempt } from "./observe/look.ts";
import { readSaved } from "./observe/saved/read.ts";
import { type Asked, findOnMachine } from "./observe/target.ts";
import { explainText, listText } from "./report/explain.ts";
import { FORMATS } from "./report/formats.ts";
import { jsonReport } from "./report/json.ts";
import { withKnownError, withKnownText } from "./report/known-text.ts";
import { markdownReport } from "./report/markdown.ts";
import { terminalReport } from "./report/terminal.ts";
import { changesText } from "./report/watch.ts";
import { needsKeys, needsLoad } from "./rules/details.ts";
import { knownErrorOf } from "./rules/errors/table.ts";
import { allFindings } from "./rules/findings/all.ts";

type Flags = Invocation["flags"];
type Collector = (cutoff: Cutoff) => Promise<Observation>;
type Format = (typeof FORMATS)[number];
/** The timeout of one observation with --logs, because a search of CloudWatch is slow. */
const LOGS_MILLIS = 60_000;
/** The timeout for a cluster that responds late. */
const SLOW_MILLIS = 40_000;
/** A diagnosis is cut off after a minute or, if the timeout is too long for that, `afterTimeout` after the timeout. */
const CUTOFF_MILLIS = { usual: 60_000, afterTimeout: 20_000 };
const LOGS_PRICE =
  "--logs searches the control plane's logs of 15 minutes three times. AWS charges for it by the gigabyte, about half a US cent each.\n";
const REDUCED =
  'In the file, words that the doctor does not know become "…". --keep-text keeps them, and any secret among them.\n';
const HUNG =
  "Error: a file system has not responded for 40 s. Check the mounts of the member's data, logs and backups (dmesg, findmnt), or run the doctor on another machine with --endpoints.\n";
const PARSER = /error (parsing|converting YAML|loading config file)|(^| )yaml: /;
const COLUMNS = { usual: 100, most: 120 } as const;

export async function runDoctor(invocation: Invocation): Promise<void> {
  const { flags, output } = invocation;
  const findings = allFindings();
  const format = formatOf(flags);
  const show = (diagnosis: Diagnosis, observation: Observation): void =>
    output.out(reportText(diagnosis, observation, format, flags.bool("all")), true);
  const request = await readRequest(flags);
  const { args, line, pasted } = request;
  const from = [...flags.strings("from"), ...args];
  if (args.length > 0 && !flags.changed("from"))
    throw new ExitError(
      DoctorExit.CouldNotLook,
      `unknown command "${args[0]}" for "cairn doctor"; files follow --from, and a command follows --`,
    );
  const isOverSsh = flags.changed("ssh");
  if (isOverSsh && (from.length > 0 || flags.bool("watch")))
    throw new ExitError(DoctorExit.CouldNotLook, "--ssh cannot be combined with --from or --watch");
  if (from.length === 0 && flags.bool("watch"))
    return await watch(flags, request, show, (text) => output.out(text));
  const untried =
    pasted ??
    (line && notRun(line, isOverSsh ? "--ssh runs no command of yours" : "--from only reads files"));
  const each = async (
    all: Promise<Observation[]>,
    add: (one: Promise<Observation>) => Promise<Observation>,
  ) => Promise.all((await all).map((one) => add(withAttempt(untried, Promise.resolve(one)))));
  const machines = isOverSsh
    ? await each((await import("./observe/over-ssh.ts")).observeHosts(invocation), (one) => one)
    : from.length === 0
      ? [await collectObservation(flags, request)]
      : await each(readSaved(from), (one) => withStore(one, flags, false));
  const decided = { gone: flags.strings("gone"), keep: flags.string("keep") || undefined };
  const shown = machines.map((one) => ({ ...forReport(one, flags), decided }));
  const observation = viewsOf(shown)[0]!;
  const known = machinesOf(observation).map(({ name }) => name);
  for (const name of [...decided.gone, decided.keep ?? []].flat().filter((each) => !known.includes(each)))
    output.err(`Warning: no member is named ${name}. The members are: ${known.join(", ") || "unknown"}.\n`);
  const diagnosis = diagnose(shown, findings, { isStrict: flags.bool("strict") });
  show(diagnosis, observation);
  const code = exitCode(diagnosis);
  if (code !== DoctorExit.Healthy) throw new ExitError(code, "");
}

/** The verdict of `cairn doctor --ssh`, for a command that has its connections already. */
export async function verdictOn(hosts: readonly Host[]): Promise<Pick<Diagnosis, "verdict" | "status">> {
  return diagnose(await (await import("./observe/over-ssh.ts")).observeAll(hosts), allFindings());
}

/** The inspections (collect/looks.ts) to run on this machine. There are none unless a fault was found. */
function looksOf(observation: Observation): Look[] {
  const { problems, status } = diagnose(observation, allFindings());
  const here = nodesOf(observation).map(({ memberName }) => memberName);
  return problems
    .flatMap(({ occurrence }) => (occurrence.severity === "info" ? [] : occurrence.fix))
    .flatMap(({ look, on }) => (look && (on === undefined || here.includes(on)) ? look : []))
    .concat(status !== "healthy" && (observation.node ?? observation.processes) ? USUAL_LOOKS : []);
}

/**
 * A program that cannot parse the user's input quotes it. Other errors may too, and JSON gets stored. Markdown is passed
 * on like an archive, and a webhook's denial may quote a whole object.
 */
function forReport(observation: Observation, flags: Flags): Observation {
  const { attempt } = observation;
  if (flags.bool("keep-text")) return observation;
  if (formatOf(flags) === "markdown") return withKnownText(observation);
  if (attempt === undefined) return observation;
  const { row } = knownErrorOf(attempt) ?? {};
  const isDoubtful = formatOf(flags) !== "text" && (row === undefined || row.hop === "command");
  const mayQuoteInput = isDoubtful || PARSER.test(attempt.error ?? "");
  return mayQuoteInput ? { ...observation, attempt: withKnownError(attempt) } : observation;
}

export async function runList({ output }: Invocation): Promise<void> {
  output.out(listText(allFindings()));
}

export function runExplain({ args, output }: Invocation): void {
  output.out(explainText(args[0]!, allFindings(), width()));
}

export async function runCollect({ flags, args, output }: Invocation): Promise<void> {
  const path = args[0]!;
  if (path !== "-") checkArchivePath(path);
  const { seen, ...observation } = await collectObservation(flags, await readRequest(flags));
  const kept = flags.bool("keep-text")
    ? { ...observation, ...(seen && { seen }) }
    : withKnownText(observation);
  if (path === "-") return output.out(`${JSON.stringify(kept)}\n`);
  const bytes = writeArchive(path, kept);
  const reached = observation.members.filter(({ reachable }) => reachable).length;
  const server = observation.kubernetes === undefined ? "" : `, ${observation.kubernetes.server}`;
  const members = `${reached} of ${countOf(observation.members.length, "member")}${server}`;
  output.out(`${path}: ${members}, ${Math.ceil(bytes / 1024)} KiB\n`);
  for (const { what, why } of observation.gaps) output.out(printableLine(`  not in it: ${what}: ${why}`));
  if (!flags.bool("keep-text")) output.out(REDUCED);
  output.out(`Diagnose it anywhere: ${sh`cairn doctor --from ${path}`}\n`);
}

/** Runs until the process is ended. A failed observation is reported like any other change. */
async function watch(
  flags: Flags,
  request: Request,
  show: (diagnosis: Diagnosis, observation: Observation) => void,
  print: (text: string) => void,
): Promise<never> {
  const lookAgain = await collectorOf(flags, request);
  const findings = allFindings();
  let before: Diagnosis | undefined;
  for (;;) {
    const observation = forReport(await inTime(lookAgain, flags), flags);
    const diagnosis = diagnose(observation, findings, { isStrict: flags.bool("strict") });
    if (before === undefined) show(diagnosis, observation);
    else print(changesText(before, diagnosis, observation.takenAt));
    before = diagnosis;
    await new Promise((resolve) => setTimeout(resolve, flags.durationMillis("interval")));
  }
}

async function collectObservation(flags: Flags, request: Request): Promise<Observation> {
  const observation = await inTime(await collectorOf(flags, request), flags);
  const log = flags.string("log-file");
  const isElsewhere =
    log !== "" && observation.node === undefined && !observation.members.some(({ reachable }) => reachable);
  return isElsewhere
    ? await withAttempt(
        observation.attempt,
        readSaved([log]).then(([saved]) => saved!),
      ).catch(() => observation)
    : observation;
}

async function inTime(collect: Collector, flags: Flags): Promise<Observation> {
  const cutoff = new Cutoff(Math.max(CUTOFF_MILLIS.usual, timeoutOf(flags) + CUTOFF_MILLIS.afterTimeout));
  const [began, stop] = [performance.now(), ownClock.watch()];
  let seconds = 0;
  const observation = await withWatchdog(SLOW_MILLIS, HUNG, () => collect(cutoff)).finally(() => {
    seconds = stop() / 1000;
  });
  const ownDelay = { seconds, ofSeconds: (performance.now() - began) / 1000 };
  const [isCutShort, gaps] = [cutoff.gaps.length > 0, [...observation.gaps, ...cutoff.gaps]];
  // The looks run even after the cutoff: they take a few seconds at most, and are most useful on a machine that is that
  // busy.
  const seen = await takeLooks(flags.string("root") === "" ? looksOf(observation) : []);
  return { ...observation, ownDelay, isCutShort, gaps, seen };
}

function timeoutOf(flags: Flags): number {
  return flags.bool("logs") && !flags.changed("timeout") ? LOGS_MILLIS : flags.durationMillis("timeout");
}

async function withStore(looking: Promise<Observation>, flags: Flags, isHere: boolean): Promise<Observation> {
  const read = (seen?: Observation) => readBackupStore(flags, isHere, seen).then(withoutSecrets);
  const [observation, store] = await Promise.all([
    looking,
    flags.string("store") ? read() : looking.then(read),
  ]);
  return { ...observation, ...store, gaps: [...observation.gaps, ...store.gaps] };
}

/** Determines the target only once, because this may ask for a password. */
async function collectorOf(flags: Flags, request: Request): Promise<Collector> {
  const eks = eksNamed(flags.string("eks"));
  const options = optionsOf(flags, request);
  if (options.aws.logs) process.stderr.write(LOGS_PRICE);
  if (eks.name === "") {
    const { node } = options;
    const asked = await askedTarget(flags);
    const target = await withWatchdog(SLOW_MILLIS, HUNG, () => findOnMachine(asked, node.root, node));
    const attempt = attemptOf(request, options, target.auth.password);
    return (cutoff) => withStore(look(target, { ...options, attempt, cutoff }), flags, true);
  }
  const { findNamedEks, lookAtEks } = await import("./observe/look-eks.ts");
  const { aws, kubernetes, timeoutMillis } = options;
  return async () => {
    const named = { ...eks, ...aws, region: aws.region || eks.region };
    const { asked, found, identified } = await findNamedEks(named, kubernetes, timeoutMillis);
    const scope = { etcd: false, ...(found.kubeconfig && { kubernetes: found.kubeconfig }) };
    return await withAttempt(
      attemptOf(request, options)(scope),
      lookAtEks(asked, timeoutMillis, found, identified),
    );
  };
}

function attemptOf(
  { line, pasted }: Request,
  options: LookOptions,
  password?: string,
): NonNullable<LookOptions["attempt"]> {
  const { timeoutMillis, extension, node } = options;
  const { env } = process;
  const isLab = Boolean(env["CAIRN_LAB_COMMAND"] || env["CAIRN_LAB_KUBECONFIG"]);
  if (pasted !== undefined || (line === undefined && isLab)) return async () => pasted;
  if (line === undefined) return (scope) => tryDefault(scope, node.root ?? "", timeoutMillis);
  // etcdctl has no terminal on which it could ask for the password again.
  const user = line.flags.get("user") ?? env["ETCDCTL_USER"];
  const wouldAsk = line.program === "etcdctl" && user?.includes(":") === false && !line.flags.has("password");
  // A connection or a webhook can take 30 s to fail, and its error is worth the wait, because it says more than a timeout.
  return () =>
    tryCommand(
      line,
      extension?.millis ?? timeoutMillis,
      wouldAsk ? { ...env, ETCDCTL_PASSWORD: password } : env,
    );
}

function announceExtension(why: string): void {
  if (process.stderr.isTTY) process.stderr.write(`${why}: waiting up to ${SLOW_MILLIS / 1000} s.\n`);
}

function optionsOf(flags: Flags, { line }: Request): LookOptions {
  const logs = flags.bool("logs");
  if (logs && flags.bool("watch"))
    throw new ExitError(DoctorExit.CouldNotLook, "--logs costs money with each look: use it without --watch");
  const root = flags.string("root").replace(/(?<!\/)\/+$/, "");
  return {
    timeoutMillis: timeoutOf(flags),
    extension: flags.changed("timeout") ? undefined : { millis: SLOW_MILLIS, onGrant: announceExtension },
    node: {
      root,
      dataDirectory: flags.string("data-dir"),
      walDirectory: flags.string("wal-dir"),
      configFile: flags.string("config-file"),
      logFile: flags.string("log-file"),
      backupDirectories: flags.strings("backup-dir"),
    },
    prometheus: flags.string("prometheus"),
    keys: flags.bool("count-keys"),
    needsLoad,
    needsKeys,
    kubernetes: {
      kubeconfig: flags.string("kubeconfig") || (process.env["CAIRN_LAB_KUBECONFIG"] ?? ""),
      context: flags.string("context"),
      kubectl: line?.program === "kubectl" ? { server: line.flags.get("server") } : undefined,
      root,
    },
    aws: { region: flags.string("region"), profile: flags.string("profile"), logs },
  };
}

export async function askedTarget(flags: Flags): Promise<Asked> {
  const variable = (name: string): string =>
    process.env[`ETCDCTL_${name.toUpperCase().replaceAll("-", "_")}`] ?? "";
  const text = (name: string): string => (flags.changed(name) ? flags.string(name) : variable(name));
  const isNamed = flags.changed("endpoints");
  const endpoints = isNamed ? flags.strings("endpoints") : variable("endpoints").split(",");
  const isInsecure =
    flags.bool("insecure-skip-tls-verify") || variable("insecure-skip-tls-verify") === "true";
  return {
    endpoints: endpoints.map((endpoint) => endpoint.trim()).filter((endpoint) => endpoint !== ""),
    foundBy: isNamed ? "--endpoints" : "ETCDCTL_ENDPOINTS",
    files: { cacert: text("cacert"), cert: text("cert"), key: text("key") },
    insecureSkipVerify: isInsecure,
    auth: await credentialsOf(text("user"), text("password"), "Password: ", process.stderr),
    metricsUrls: flags.strings("metrics-urls"),
  };
}

function formatOf(flags: Flags): Format {
  const format = flags.string("output") as Format;
  if (FORMATS.includes(format)) return format;
  throw new ExitError(DoctorExit.CouldNotLook, `--output must be one of: ${FORMATS.join(", ")}`);
}

function reportText(diagnosis: Diagnosis, observation: Observation, format: Format, all: boolean): string {
  if (format === "json") return printableLines(jsonReport(diagnosis, observation));
  if (format === "markdown") return markdownReport(diagnosis, observation);
  const colours = process.stdout.isTTY === true && (process.env["NO_COLOR"] ?? "") === "";
  // No member counts as local if a saved observation is read on another machine, or if this machine runs several members.
  const { node, otherNodes = [] } = observation;
  const here = node?.hostname === hostname() && otherNodes.length === 0 ? node.memberName : undefined;
  return terminalReport(diagnosis, { width: width(), colours, all, here, target: observation.target });
}

function width(): number {
  return Math.min(process.stdout.columns ?? COLUMNS.usual, COLUMNS.most);
}

export function exitCode({ status }: Diagnosis): number {
  if (status === "unknown") return DoctorExit.CouldNotLook;
  return status === "healthy" ? DoctorExit.Healthy : DoctorExit.Findings;
}

/** The arguments of `cairn doctor explain`, for shells. */
export async function findingChoices(): Promise<string[]> {
  return allFindings().map(({ id, title }) => `${id}\t${title}`);
}
