// Finds how the members of this machine are run: processes, static pods, systemd units, and the configuration
// files of distributions. It only reads, and never throws for a file.
import { existsSync } from "node:fs";
import { resolve } from "node:path";
import { hostProcesses, outputFile, pathInside, processVariables, systemdUnit } from "../host/processes.ts";
import { isSamePath } from "../host/same-path.ts";
import { flagsIn, flagsOfConfiguration, flagsOfVariables, type Launch, serverWords } from "./flags.ts";
import { MachineFiles } from "./machine-files.ts";
import type { Flags, FoundMembers, LogSource, MemberSettings } from "./member-settings.ts";
import { KUBEADM_MANIFEST, podLaunches } from "./static-pods.ts";
import { unitLaunches, variablesIn } from "./units.ts";

/** Where packages and installers configure etcd. They count if no unit is understood. */
const SERVICE_FILES = [
  "/etc/default/etcd",
  "/etc/etcd/etcd.conf",
  "/etc/etcd.env",
  "/etc/etcd/etcd.conf.yml",
];
/** k3s runs etcd inside its own process, and writes this file for it. */
const K3S_CONFIG = "/var/lib/rancher/k3s/server/db/etcd/config";

/** `root` is the directory in which the machine's file system is mounted; "" = this one. */
export async function findMembers(root = ""): Promise<FoundMembers> {
  const [here, files] = [new MachineFiles(""), new MachineFiles(root)];
  const units = unitLaunches(files);
  const services =
    units.length > 0 ? units : SERVICE_FILES.flatMap((path) => fileLaunch(path, "etcd.service", files));
  const configured = [...(await podLaunches(files)), ...k3sLaunch(files), ...services];
  const members = await Promise.all([
    ...processLaunches(root).map((launch) => settingsFrom(launch, here)),
    ...configured.map((launch) => settingsFrom(launch, files)),
  ]);
  return { members, problems: [...here.problems, ...files.problems] };
}

/** The settings of the member that uses this directory, by whichever path. */
export async function settingsOf(dataDirectory: string, root = ""): Promise<MemberSettings | undefined> {
  return (await findMembers(root)).members.find((member) => isSamePath(member.dataDirectory, dataDirectory));
}

async function settingsFrom(
  { origin, words, variables, hostPath }: Launch,
  files: MachineFiles,
): Promise<MemberSettings> {
  const own = { ...flagsOfVariables(variables), ...flagsIn(words) };
  const file = own["config-file"];
  // With a configuration file, etcd ignores all other flags and variables.
  const flags: Flags = file
    ? { ...(await files.yaml(hostPath(file), flagsOfConfiguration)), "config-file": file }
    : own;
  return {
    ...origin,
    flags,
    dataDirectory: files.root + hostPath(flags["data-dir"] || `${flags["name"] || "default"}.etcd`),
    walDirectory: flags["wal-dir"] ? files.root + hostPath(flags["wal-dir"]) : "",
  };
}

function processLaunches(root: string): Launch[] {
  return hostProcesses().flatMap(({ pid, words: all }) => {
    const words = serverWords(all);
    if (words === undefined) return [];
    return {
      origin: { kind: "process", source: `process ${pid}`, pid, log: logOf(pid, root) },
      words,
      variables: processVariables(pid, "ETCD_"),
      hostPath: (path: string) => pathInside(pid, path),
    };
  });
}

function logOf(pid: number, root: string): LogSource | undefined {
  const path = outputFile(pid);
  if (path !== undefined) return { kind: "file", path };
  if (existsSync(root + KUBEADM_MANIFEST)) return { kind: "static-pod" };
  const name = systemdUnit(pid);
  return name === undefined ? undefined : { kind: "unit", name };
}

function k3sLaunch(files: MachineFiles): Launch[] {
  return fileLaunch(K3S_CONFIG, "k3s.service", files).map((launch) => {
    const server = hostProcesses().find(({ words }) => /^(\S*\/)?k3s server\b/.test(words.join(" ")));
    return { ...launch, origin: { ...launch.origin, pid: server?.pid } };
  });
}

function fileLaunch(source: string, unit: string, files: MachineFiles): Launch[] {
  const text = files.text(source);
  if (text === undefined) return [];
  const variables = /(\.yml|\/config)$/.test(source) ? { ETCD_CONFIG_FILE: source } : variablesIn(text);
  const origin = { kind: "file", source, log: { kind: "unit", name: unit } } as const;
  return [{ origin, words: [], variables, hostPath: (path) => resolve("/", path) }];
}
