// Finds out how the members on this host are run, from processes, static pods, systemd units, and the configuration
// files of distributions. Only reads files, and never throws for an unreadable or invalid file.
import { existsSync } from "node:fs";
import { resolve } from "node:path";
import { outputFile, pathInside, processVariables, systemdUnit } from "../../../node/host/processes.ts";
import { isSamePath } from "../../../node/host/same-path.ts";
import { withoutForeignFiles } from "./chosen-paths.ts";
import { endpointOf, isAt, urlsOf } from "./client-access.ts";
import {
  k0sLaunches,
  kubeadmRemains,
  microk8sLaunches,
  rancherLaunches,
  serviceLaunches,
} from "./distributions.ts";
import { flagNames, flagsIn, flagsOfConfiguration, flagsOfVariables, type Launch } from "./flags.ts";
import { MachineFiles } from "./machine-files.ts";
import type { Flags, FoundMembers, LogSource, MemberFlags, MemberSettings } from "./member-settings.ts";
import { KUBEADM_MANIFEST, podLaunches } from "./static-pods.ts";
import { UnitFiles } from "./systemd/unit-files.ts";
import { type Known, type MemberProcess, memberProcesses, withWriters } from "./trust.ts";
import { unitLaunches } from "./units.ts";

/**
 * `root` is the directory in which the machine's file system is mounted; "" for this host. `named` has the members
 * that the operator has named, whose processes count as those of a declared member do.
 */
export async function findMembers(root = "", named: readonly Known[] = []): Promise<FoundMembers> {
  const [here, files] = [new MachineFiles(""), new MachineFiles(root)];
  const unitFiles = new UnitFiles(files);
  const pods = await podLaunches(files);
  const kubernetes = [
    ...(pods.length > 0 ? pods : await rancherLaunches("rke2", unitFiles)),
    ...(await rancherLaunches("k3s", unitFiles)),
    ...microk8sLaunches(files),
    ...k0sLaunches(unitFiles),
  ];
  const units = (await unitLaunches(unitFiles, kubernetes.length > 0)).filter(
    ({ origin }) => !kubernetes.some((one) => one.origin.unit === origin.unit),
  );
  const { unread } = files;
  // The usual files say nothing about a member whose own unit or manifest is not understood.
  const configured = [...kubernetes, ...(units.length + unread.length > 0 ? units : serviceLaunches(files))];
  if (configured.length + unread.length === 0) configured.push(...kubeadmRemains(files));
  const declared = await Promise.all(
    configured.map(async (launch) => withWriters(await settingsFrom(launch, files), files, named)),
  );
  const known = [...declared.filter(({ distrust }) => distrust === undefined), ...named];
  const { believed, ignored } = memberProcesses(known, here);
  const running = await Promise.all(
    believed.map(async (one) =>
      withWriters(await settingsFrom(launchOf(one, root), here), here, named, one.uid),
    ),
  );
  const members = [
    ...running.map((member) => withoutForeignFiles(member, "", declared)),
    ...declared.map((member) => withoutForeignFiles(member, root, [])),
  ];
  return { members, ignored, unread, problems: [...here.problems, ...files.problems] };
}

/** The members of this host that are running now, for a command that works on the member at `known`. */
export function runningMembers(known: Known): Promise<MemberSettings[]> {
  const here = new MachineFiles("");
  return Promise.all(
    memberProcesses([known], here).believed.map((one) => settingsFrom(launchOf(one, ""), here)),
  );
}

/** Returns the settings of the member that uses this directory, even if the member refers to it by another path. */
export async function settingsOf(dataDirectory: string, root = ""): Promise<MemberSettings | undefined> {
  const { members } = await findMembers(root, [{ dataDirectory, walDirectory: "" }]);
  return members.find((member) => !member.isAssumed && isSamePath(member.dataDirectory, dataDirectory));
}

/**
 * Joins each process with the manifest or unit that has started it. The strongest evidence comes first. `others` are
 * URLs that the operator has given for the cluster's other members.
 */
export function merged(members: readonly MemberSettings[], others: readonly string[] = []): MemberSettings[] {
  const processes = new Set(members.filter(({ kind }) => kind === "process"));
  const configured = members
    .filter(({ kind }) => kind !== "process")
    .map((member): MemberSettings => {
      const running = [...processes].find(
        ({ dataDirectory, flags }) =>
          isSamePath(dataDirectory, member.dataDirectory) ||
          (flags["name"] === member.flags["name"] &&
            isAt(flags, urlsOf(member.flags, "initial-advertise-peer-urls"))),
      );
      if (running === undefined) return member;
      processes.delete(running);
      const { flags, pid, log, dataDirectory, distrust, author } = running;
      const namesOtherFiles = flagNames(flags).some(
        (name) => name.endsWith("-file") && flags[name] !== member.flags[name],
      );
      const hostPath =
        existsSync(dataDirectory) && !isSamePath(dataDirectory, member.dataDirectory)
          ? running.hostPath
          : member.hostPath;
      return {
        ...(distrust !== undefined && { distrust }),
        ...(author !== undefined && namesOtherFiles && { author }),
        ...member,
        flags,
        nextFlags: member.flags,
        nextHostPath: member.hostPath,
        pid,
        hostPath,
        isAssumed: false,
        log: log?.kind === "file" ? log : member.log,
      };
    });
  // Installing a package for its etcdctl leaves a unit that is not meant to run.
  const isIdle = ({ distribution, pid, flags }: MemberSettings): boolean =>
    distribution === "systemd" &&
    pid === undefined &&
    ((flags["listen-client-urls"] === undefined && configured.length > 1) ||
      configured.some((other) => other.pid !== undefined && isAt(other.flags, [endpointOf(flags)])));
  const meant = configured.filter((member) => !isIdle(member));
  const lists = (a: MemberSettings, b: MemberSettings): boolean =>
    isAt(
      b.flags,
      (a.flags["initial-cluster"] ?? "").split(",").map((pair) => pair.replace(/^[^=]*=/, "")),
    );
  const isPeer = (process: MemberSettings): boolean =>
    meant.some(
      (member) =>
        member.flags["listen-client-urls"] !== undefined &&
        !isAt(member.flags, [
          endpointOf(process.flags),
          ...urlsOf(process.flags, "initial-advertise-peer-urls"),
        ]) &&
        (lists(member, process) || lists(process, member) || isAt(process.flags, others)),
    );
  const bare = [...processes].map((one) => (isPeer(one) ? { ...one, isPeer: true } : one));
  const all = [...(meant.length > 0 ? meant : configured.slice(0, 1)), ...bare];
  return all.toSorted((a, b) => rankOf(a) - rankOf(b));
}

/** The weight of the evidence that this is the node's member: the lower, the stronger. */
export function rankOf({ kind, distribution, pid, isDisabled, isPeer }: MemberSettings): number {
  if (kind === "process") return isPeer ? 4 : 1;
  if (pid !== undefined || distribution !== "systemd") return 0;
  return isDisabled ? 3 : 2;
}

/** Returns the settings of a member that would be started in the current directory with these arguments and variables. */
export async function settingsOfCommand(
  source: string,
  args: readonly string[],
  variables: Flags,
): Promise<MemberSettings> {
  const launch: Launch = {
    origin: { kind: "file", source },
    args,
    variables,
    hostPath: (path) => resolve(path),
  };
  const here = new MachineFiles("");
  const settings = await settingsFrom(launch, here);
  // The operator has named the configuration file, but its owner has chosen the paths in it.
  return withoutForeignFiles(withWriters(settings, here, [settings]), "", []);
}

async function settingsFrom(
  { origin, args, variables, hostPath }: Launch,
  files: MachineFiles,
): Promise<MemberSettings> {
  const own = { ...flagsOfVariables(variables), ...flagsIn(args) };
  const file = own["config-file"];
  // With a configuration file, etcd ignores all other flags and variables.
  const flags: MemberFlags = file
    ? { ...(await files.yaml(hostPath(file), flagsOfConfiguration)), "config-file": file }
    : own;
  const path = file ? hostPath(file) : "";
  const problem = path && (files.exists(path) ? files.syntaxProblem(path) : `${path} does not exist`);
  return {
    ...origin,
    ...(path ? { file: { path, form: "yaml" }, flagFiles: [...(origin.flagFiles ?? []), path] } : {}),
    ...(problem
      ? { isAssumed: true, defects: [...(origin.defects ?? []), { reason: "settings", text: problem }] }
      : {}),
    hostPath,
    flags,
    launch: () => ({ args, variables }),
    dataDirectory: files.root + hostPath(flags["data-dir"] || `${flags["name"] || "default"}.etcd`),
    walDirectory: flags["wal-dir"] ? files.root + hostPath(flags["wal-dir"]) : "",
  };
}

function launchOf({ pid, args }: MemberProcess, root: string): Launch {
  return {
    origin: { kind: "process", source: `process ${pid}`, pid, log: logOf(pid, root) },
    args,
    variables: processVariables(pid, "ETCD_"),
    hostPath: (path) => pathInside(pid, path),
  };
}

function logOf(pid: number, root: string): LogSource | undefined {
  const path = outputFile(pid);
  if (path !== undefined) return { kind: "file", path };
  if (existsSync(root + KUBEADM_MANIFEST)) return { kind: "static-pod" };
  const name = systemdUnit(pid);
  return name === undefined ? undefined : { kind: "unit", name };
}
