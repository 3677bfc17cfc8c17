// Collects data about the machine on which the doctor runs, if it runs members of the cluster: their disk,
// log, certificates and limits. `begin` and `end` mark the interval over which shares of time are measured.

import { existsSync, readdirSync, statfsSync, statSync } from "node:fs";
import { hostname, uptime } from "node:os";
import { isAbsolute, join } from "node:path";
import { filesBelow } from "../../../../node/guarded/files.ts";
import { stuckConnections } from "../../../../node/host/connections.ts";
import { type CpuTime, cpuTime, pressure } from "../../../../node/host/load.ts";
import { mountOf } from "../../../../node/host/mounts.ts";
import { pathInside } from "../../../../node/host/processes.ts";
import { unlessRefused } from "../../../../node/host/unless-refused.ts";
import { readRegularFile } from "../../../../node/read-text.ts";
import { isDiskErrorCode } from "../../../../storage/log/errors.ts";
import { isNewStore } from "../../../host/copies/emptied.ts";
import { SEARCH_MILLIS, searchCopies } from "../../../host/copies/inventory.ts";
import type { SnapshotFile } from "../../../host/copies/search.ts";
import type { MemberDirectories } from "../../../host/data-directory/facts.ts";
import { neighboursOf } from "../../../host/procedure/neighbours.ts";
import { isAt } from "../../../host/settings/client-access.ts";
import { merged } from "../../../host/settings/discovery.ts";
import { startBlockersOf } from "../../../host/settings/hazards.ts";
import { installationOf } from "../../../host/settings/installation.ts";
import { MachineFiles } from "../../../host/settings/machine-files.ts";
import type { LogSource, MemberFlagName, MemberFlags } from "../../../host/settings/member-settings.ts";
import { apiServerFlags } from "../../../host/settings/static-pods.ts";
import { DISTRUST_ADVICE, ignoredText } from "../../../host/settings/trust.ts";
import { sum } from "../../facts/api-view.ts";
import { logView } from "../../facts/logs/log-view.ts";
import { isNewlyRestored } from "../../facts/node-facts.ts";
import type { CertificateView, FilesystemView, Gap, MemberView, NodeView } from "../../model/observation.ts";
import { certificateView } from "./certificate.ts";
import type { Cutoff, Deadline } from "./deadline.ts";
import { directoryView, waitingIn } from "./directory.ts";
import type { Stored } from "./hints.ts";
import { known } from "./known.ts";
import {
  type LocalMember,
  localMembers,
  NO_PROCESSES,
  skippedProcesses,
  usesDirectory,
  viewOf,
} from "./local-members.ts";
import { logCommand, supervisorOf } from "./local-target.ts";
import { lostFilesOf } from "./open-files.ts";
import { ownClock } from "./own-delay.ts";
import { apiServerLogLines, logGap, logLines, podKillLines } from "./process-logs.ts";
import { containerOf } from "./static-pods.ts";
import { UsageMeter } from "./usage.ts";
import { gapOf } from "./why.ts";

export type NodeOptions = {
  /** The directory in which the machine's file system is mounted, if it is not this one. */
  readonly root?: string;
  /** Observes the member of this directory, even if it is not running. */
  readonly dataDirectory: string;
  readonly walDirectory?: string;
  /** The same, for the member of this configuration file. */
  readonly configFile?: string;
  readonly logFile: string;
  readonly backupDirectories: readonly string[];
};

export type NodesSeen = { readonly nodes: readonly NodeView[]; readonly gaps: readonly Gap[] };

type Candidate = LocalMember & Stored & { readonly meter: UsageMeter | undefined };

/** Reading a larger directory would take memory and disk time from a member that may only be overloaded. */
const RUNNING_BYTES_MAX = 1 << 30;
const LOG_MILLIS = 3000;
/** The settings and certificates of the control plane's other programs. */
const SETTINGS_DIRECTORIES = [
  "/etc/kubernetes",
  "/etc/kubernetes/manifests",
  "/etc/kubernetes/pki",
  "/etc/rancher/k3s",
];
const CHANGES_MAX = 2;
const CERTIFICATE_FLAGS: readonly MemberFlagName[] = [
  "cert-file",
  "peer-cert-file",
  "trusted-ca-file",
  "peer-trusted-ca-file",
  "client-cert-file",
];

export class Nodes {
  readonly #options: NodeOptions;
  readonly #ownUsage = new UsageMeter(process.pid);
  readonly #cpu: CpuTime | undefined = cpuTime();
  readonly #problems: string[] = [];
  #processes = NO_PROCESSES;
  readonly #candidates: Promise<readonly Candidate[]>;

  constructor(options: NodeOptions) {
    this.#options = options;
    this.#candidates = this.#find();
  }

  async #find(): Promise<readonly Candidate[]> {
    const { dataDirectory, walDirectory, root = "" } = this.#options;
    const { members: found, problems, processes } = await localMembers(root, this.#options);
    this.#processes = processes;
    this.#problems.push(...problems);
    const named = found.filter((member) => usesDirectory(member, dataDirectory));
    const flags = { "data-dir": dataDirectory, ...(walDirectory && { "wal-dir": walDirectory }) };
    const chosen: readonly LocalMember[] =
      dataDirectory === "" ? found : named.length > 0 ? named : [{ flags }];
    return chosen.map((member) => ({
      ...member,
      meter: member.pid === undefined ? undefined : new UsageMeter(member.pid),
    }));
  }

  /** The local members at these endpoints, as far as their settings describe them. */
  async at(endpoints: readonly string[]): Promise<Stored[]> {
    return (await this.#candidates).filter(({ flags }) => isAt(flags, endpoints));
  }

  /** The local members of the cluster, with the directories of those that do not answer. This can take long. */
  async own(
    endpoints: readonly string[],
    members: readonly MemberView[],
    cutoff: Cutoff,
  ): Promise<Candidate[]> {
    const urls = members.flatMap(({ memberList = [] }) =>
      memberList.flatMap(({ clientUrls, peerUrls }) => [...clientUrls, ...peerUrls]),
    );
    const own: Candidate[] = [];
    for (const member of await this.#candidates) {
      const { flags, pid } = member;
      const isNamed = this.#options.dataDirectory || this.#options.configFile;
      if (!isNamed && !isAt(flags, [...endpoints, ...urls])) continue;
      const { directories, shown } = this.#paths(member);
      const isSpared =
        viewOf(flags, members)?.reachable === true ||
        pid === process.pid ||
        (pid !== undefined &&
          urls.length > 0 &&
          (bytesBelow(directories.dataDirectory) ?? 0) > RUNNING_BYTES_MAX);
      const read = () => cutoff.run("details", shown.dataDirectory, () => directoryView(directories, shown));
      const directory = isSpared && waitingIn(directories) === undefined ? undefined : await read();
      const stored = directory?.members?.find(({ id }) => id === directory.memberId);
      const isNameKnown = flags["name"] !== undefined && !member.isAssumed;
      // A member that is known only by its directory would otherwise be looked for at the default address.
      const advertised = member.kind === undefined && stored?.clientUrls.join(",");
      const completed = advertised ? { "advertise-client-urls": advertised, ...flags } : flags;
      own.push({
        ...member,
        directory,
        flags: isNameKnown || !stored?.name ? completed : { ...completed, name: stored.name },
      });
    }
    return own.sort((a, b) => Number(a.pid === undefined) - Number(b.pid === undefined));
  }

  async end(
    own: readonly Candidate[],
    members: readonly MemberView[],
    deadline: Deadline,
  ): Promise<NodesSeen> {
    const gaps: Gap[] = [];
    const nodes = await Promise.all(own.map((member) => this.#look(member, members, deadline, gaps)));
    for (const why of new Set(this.#problems))
      gaps.push({
        what: "a file with settings",
        why,
        advice: why.includes("EACCES") ? NODE_ADVICE : "correct the file",
      });
    for (const why of own.flatMap(({ distrust }) => distrust ?? []))
      gaps.push({ what: "whether the member's settings are genuine", why, advice: DISTRUST_ADVICE });
    gaps.push(...unusedPaths(this.#options, own, members));
    const skipped = skippedProcesses(this.#processes, own, members);
    if (skipped.length > 0)
      gaps.push({
        what: `the etcd process ${skipped[0]!.pid}${skipped.length > 1 ? ` (and ${skipped.length - 1} more)` : ""}`,
        isSkipped: true,
        why: ignoredText(skipped),
        advice:
          "to examine it, name its directory on the host with --data-dir, and its address with --endpoints",
      });
    const isNamed = this.#options.dataDirectory || this.#options.configFile;
    for (const { dataDirectory, pid } of isNamed ? [] : this.#declared())
      if (pid === undefined && own.length > 0 && !own.some((one) => one.dataDirectory === dataDirectory))
        gaps.push({
          what: `the stopped member in ${dataDirectory}`,
          why: "it is not at an address of this cluster",
          advice: "to examine it, name its directory with --data-dir",
        });
    return { nodes, gaps };
  }

  #declared(): LocalMember[] {
    return merged(this.#processes.members).filter(({ kind }) => kind !== "process");
  }

  /** The member's paths as this process reaches them, and as they are shown to the machine's operator. */
  #paths({ flags, pid, kind, hostPath }: LocalMember) {
    const { root = "" } = this.#options;
    const onHost = (path: string): string => (kind === "process" ? path : (hostPath?.(path) ?? path));
    // A container's files, and relative paths, are seen through the process.
    const inside = (path: string): string =>
      pid === undefined || (isAbsolute(onHost(path)) && existsSync(root + onHost(path)))
        ? root + onHost(path)
        : pathInside(pid, path);
    const directoriesBy = (convert: (path: string) => string) => ({
      dataDirectory: convert(flags["data-dir"] || `${flags["name"] ?? "default"}.etcd`),
      walDirectory: flags["wal-dir"] ? convert(flags["wal-dir"]) : "",
    });
    return { inside, directories: directoriesBy(inside), shown: directoriesBy(onHost) };
  }

  async #look(
    member: Candidate,
    members: readonly MemberView[],
    deadline: Deadline,
    gaps: Gap[],
  ): Promise<NodeView> {
    const { flags, pid, log, file, user } = member;
    const given = flags["name"] ?? "default";
    // A replica on PostgreSQL that has no --name has generated its own name.
    const hasOwnName = given === "default" && pid !== undefined && flags["journal-url"];
    const name = (hasOwnName && viewOf(flags, members)?.name) || given;
    const { root = "", logFile, backupDirectories } = this.#options;
    const { inside, directories, shown } = this.#paths(member);
    const directory = directories.dataDirectory;
    const files = new MachineFiles(root);
    const apiServer = await apiServerFlags(files);
    this.#problems.push(...files.problems);
    const attempt = <T>(what: string, read: () => T) => readOrGap(`${what} of ${name}`, gaps, read);
    const apiLines = member.distribution && attempt("API server's log", () => apiServerLogLines(root));
    const source: LogSource | undefined = logFile === "" ? log : { kind: "file", path: logFile };
    const readLog = async (one: LogSource): Promise<string[]> => {
      const kills =
        one.kind === "static-pod" && pid === undefined ? await podKillLines("etcd", root, LOG_MILLIS) : [];
      const lines = ownClock.retryIfStalled(deadline.left(LOG_MILLIS), (millis) =>
        logLines(one, root, millis),
      );
      return kills.length === 0 ? await lines : [...(await lines.catch(() => [])), ...kills];
    };
    const supervisor = supervisorOf(member);
    const neighbours = supervisor.kind === "unknown" && root === "" ? await neighboursOf(directories) : [];
    const isFilled = hasData(directory, member.directory?.condition === "empty");
    const view = viewOf(flags, members);
    const serves = member.directory === undefined && (view?.status?.leader ?? "0") !== "0";
    const isBrief = serves && !isNewStore(view?.status) && !isNewlyRestored(view);
    const search = { member: { ...member, ...directories }, directories: backupDirectories, root, isBrief };
    const node = known<NodeView>({
      hostname: hostname(),
      memberName: name,
      dataDirectory: shown.dataDirectory,
      flags,
      nextFlags: member.nextFlags,
      changes: lastChanges(member, inside, root),
      distribution: member.distribution,
      image: member.image,
      settings: file && { ...file, ...(user === undefined ? {} : { user }) },
      supervisor: supervisor.kind === "unknown" ? { ...supervisor, logs: logCommand(source) } : supervisor,
      neighbours: neighbours.length === 0 ? undefined : neighbours,
      // A command takes --data-dir as root's consent to a directory, which the member's user must not choose.
      selectedBy: this.#declared().length < 2 ? undefined : member.author === undefined ? "data-dir" : "name",
      directory: member.directory,
      obstacles: attempt("settings", () =>
        startBlockersOf({ ...member, flags: member.nextFlags ?? flags }, shown.dataDirectory, root),
      ),
      installation: installationOf(member, shown.dataDirectory, files),
      isRunning: pid !== undefined,
      hasData: isFilled,
      filesystem: attempt("file system", () => filesystemView(directory)),
      // That a directory is missing or empty is a fact, and not a gap.
      files:
        isFilled === false
          ? undefined
          : attempt("data directory", () => filesView(directory, directories.walDirectory)),
      created: createdAt(join(directory, "member")),
      memberBytes: bytesBelow(join(directory, "member")),
      ...member.meter?.read(),
      cpuSteal: this.#stolenShare(),
      // If a CPU limit throttles the doctor, the kernel counts its waits as CPU pressure on the whole machine.
      pressure: this.#ownUsage.read().cgroup?.cpuThrottled ? undefined : pressure(),
      certificates: certificates(flags, inside, gaps),
      apiServerFlags: member.distribution && apiServer,
      container: attempt("restarts", () => (member.isAssumed ? undefined : containerOf(member, root))),
      stuckConnections: stuckConnections(clientPorts(members)),
      log:
        source === undefined
          ? undefined
          : await logOf(readLog(source), name, pid !== undefined, logFile !== "", gaps),
      apiServerLog: apiLines?.length ? logView(apiLines, Date.now(), true) : undefined,
      ...(pid !== undefined && (await lostFiles(member, pid, directories))),
      snapshotPlaces: { paths: backupDirectories, isNamed: backupDirectories.length > 0 },
    });
    // This comes last, so that the search is not measured as load.
    const { copies, skipped } = await searchCopies(search, Math.max(SEARCH_MILLIS, deadline.left()));
    for (const { path, reason } of skipped)
      gaps.push({
        what: `the backups in ${path}`,
        why: reason,
        advice: "check that place and its mount",
        ...((backupDirectories.includes(path) || (serves && view?.status?.revision === 1)) && {
          isNeeded: true,
        }),
      });
    return known<NodeView>({
      ...node,
      spareCopies: copies.filter(({ isDirectory }) => isDirectory),
      snapshots: copies.filter((one): one is SnapshotFile => !one.isDirectory),
      unsearched: skipped.length === 0 ? undefined : skipped,
    });
  }

  /** Returns the share of CPU steal, from 0 to 1, since this object was created. */
  #stolenShare(): number | undefined {
    const cpu = cpuTime();
    const ticks = (cpu?.all ?? 0) - (this.#cpu?.all ?? 0);
    return ticks > 0 ? ((cpu?.stolen ?? 0) - (this.#cpu?.stolen ?? 0)) / ticks : undefined;
  }
}

/** Paths that the operator has named and that lead nowhere. Without a fault to explain that, they are misspelt. */
function unusedPaths(options: NodeOptions, own: readonly Candidate[], members: readonly MemberView[]): Gap[] {
  const { logFile, configFile = "", dataDirectory, walDirectory = "", root = "" } = options;
  const isSound = members.length > 0 && members.every(({ reachable }) => reachable);
  const isFound = own.some(({ pid }) => pid !== undefined);
  const gaps = (isSound ? [...(isFound ? [] : [configFile, dataDirectory]), walDirectory] : [])
    .filter((path) => path !== "" && !existsSync(path) && !existsSync(root + path))
    .map((what) => ({ what, why: "it does not exist", advice: "correct the path" }));
  if (logFile !== "" && own.length === 0)
    gaps.push({
      what: logFile,
      why: "no member of this cluster was found on this machine",
      advice: "name the member with --data-dir, or read the file with --from",
    });
  return gaps.map((gap) => ({ ...gap, isNeeded: true }));
}

const NODE_ADVICE = "run the doctor as root, or as the member's user";

function readOrGap<T>(what: string, gaps: Gap[], read: () => T): T | undefined {
  try {
    return read();
  } catch (error) {
    const advice = isDiskErrorCode(error, "ENOENT") ? "check its path and its mount" : NODE_ADVICE;
    gaps.push({ ...gapOf(what, error), advice });
    return undefined;
  }
}

/** Only settings prove where the files belong. Those of a bare process are paths of its own mount namespace. */
async function lostFiles({ kind, isAssumed, flags }: LocalMember, pid: number, onHost: MemberDirectories) {
  const [dataDirectory = "", walDirectory = ""] = [flags["data-dir"], flags["wal-dir"]].map(
    (path) => path && pathInside(pid, path),
  );
  const found = await lostFilesOf(
    pid,
    kind === "process" && dataDirectory ? { dataDirectory, walDirectory } : onHost,
  );
  return found.movedFile !== undefined && (isAssumed || dataDirectory === "") ? {} : found;
}

function lastChanges(
  { flags, file, pid }: LocalMember,
  inside: (path: string) => string,
  root: string,
): NodeView["changes"] {
  const others = SETTINGS_DIRECTORIES.flatMap((path) =>
    (unlessRefused(() => readdirSync(root + path)) ?? []).map((name) => join(path, name)),
  );
  const files = new Map([
    ...[file?.path ?? [], others].flat().map((path) => [path, root + path] as const),
    ...CERTIFICATE_FLAGS.flatMap((name) => flags[name] || []).map((path) => [path, inside(path)] as const),
    ...(pid === undefined ? [] : [["the server binary", `/proc/${pid}/exe`] as const]),
  ]);
  const written = [...files].flatMap(([what, path]) => {
    const stat = unlessRefused(() => statSync(path));
    // The kernel sets ctime also for a file that is moved or copied into place with its old mtime.
    return stat?.isFile() ? [{ what: what.replace(/^\/proc\/\d+\/cwd\//, ""), millis: stat.ctimeMs }] : [];
  });
  return [...written, { what: "a reboot", millis: Date.now() - 1000 * uptime() }]
    .sort((a, b) => b.millis - a.millis)
    .slice(0, CHANGES_MAX)
    .map(({ what, millis }) => ({ what, at: new Date(millis).toISOString() }));
}

function createdAt(path: string): string | undefined {
  const status = unlessRefused(() => statSync(path));
  return status?.birthtimeMs ? status.birthtime.toISOString() : undefined;
}

function bytesBelow(directory: string): number | undefined {
  return unlessRefused(() => [...filesBelow(directory).values()].reduce((sum, { size }) => sum + size, 0));
}

function clientPorts(members: readonly MemberView[]): ReadonlySet<number> {
  const urls = members.flatMap(({ endpoint, memberList = [] }) => [
    endpoint,
    ...memberList.flatMap(({ clientUrls }) => clientUrls),
  ]);
  return new Set(urls.map((url) => Number(/:(\d+)\/?$/.exec(url)?.[1] ?? 0)));
}

/** If no member was found in it, other files, such as a renamed `member`, are not its data. */
function hasData(directory: string, isUnused: boolean): boolean | undefined {
  try {
    return readdirSync(directory).some((name) => (isUnused ? name === "member" : name !== "lost+found"));
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === "ENOENT" ? false : undefined;
  }
}

export function filesystemView(directory: string): FilesystemView {
  const { bsize, blocks, bavail, files, ffree } = statfsSync(directory);
  return {
    ...(mountOf(directory) ?? { mountPoint: directory, type: "unknown", readOnly: false }),
    bytes: blocks * bsize,
    bytesFree: bavail * bsize,
    inodes: files,
    inodesFree: ffree,
  };
}

/** etcd's directories, or Cairn's log, which is both write-ahead log and database. */
function filesView(directory: string, walDirectory: string): NodeView["files"] {
  const wal = filesIn(walDirectory === "" ? join(directory, "member", "wal") : walDirectory);
  const snap = filesIn(join(directory, "member", "snap"));
  return { walFiles: wal.length, walBytes: sum(wal), snapBytes: sum(snap) };
}

function filesIn(directory: string): number[] {
  if (!existsSync(directory)) return [];
  return readdirSync(directory).flatMap((name) => {
    const stat = statSync(join(directory, name), { throwIfNoEntry: false });
    return stat?.isFile() === true ? [stat.size] : [];
  });
}

function certificates(flags: MemberFlags, inside: (path: string) => string, gaps: Gap[]): CertificateView[] {
  const paths = new Set(CERTIFICATE_FLAGS.flatMap((name) => flags[name] ?? []).filter((path) => path !== ""));
  const read = (path: string): CertificateView => {
    const file = inside(path);
    const modified = statSync(file).mtime.toISOString();
    return { ...certificateView(readRegularFile(file).bytes, path), modified };
  };
  return [...paths].flatMap((path) => readOrGap(`certificate ${path}`, gaps, () => read(path)) ?? []);
}

async function logOf(
  lines: Promise<string[]>,
  name: string,
  isRunning: boolean,
  isNamed: boolean,
  gaps: Gap[],
): Promise<NodeView["log"]> {
  try {
    return logView(await lines, Date.now(), isRunning);
  } catch (error) {
    gaps.push(logGap(name, error, "name its file with --log-file, or run as root", isNamed));
    return undefined;
  }
}
