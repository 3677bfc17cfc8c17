// Finds the members of this machine: running processes, kubeadm's static pod, k3s, labs, and stopped etcd
// services. Their flags come from the command line, the environment and configuration files.

import { existsSync } from "node:fs";
import { basename } from "node:path";
import {
  hostProcesses,
  outputFile,
  pathInside,
  processVariables,
  systemdUnit,
} from "../../../node/host/processes.ts";
import { readText } from "../../../node/read-text.ts";
import { defaultDirectory, memberPaths, readState } from "../../lab-state/layout.ts";
import { parseFlags } from "../../lab-state/member-flags.ts";
import { KUBEADM_MANIFEST, readManifest } from "../target.ts";

export type Flags = Readonly<Record<string, string>>;

export type LocalMember = {
  readonly flags: Flags;
  /** Absent if the member is not running. */
  readonly pid?: number;
  readonly log?: LogSource;
};

export type LogSource =
  | { readonly kind: "file"; readonly path: string }
  | { readonly kind: "unit"; readonly name: string }
  | { readonly kind: "static-pod" };

/** Files in which packages of etcd configure its service, as variables: `ETCD_DATA_DIR=/var/lib/etcd`. */
const SERVICE_FILES = ["/etc/default/etcd", "/etc/etcd/etcd.conf"];
const DEFAULT_UNIT = "etcd.service";
/** k3s runs etcd inside its own process, and writes this file for it. */
const K3S = { config: "/var/lib/rancher/k3s/server/db/etcd/config", unit: "k3s.service" };

/** `root` is the directory in which the machine's file system is mounted; "" = this one. */
export async function localMembers(root: string): Promise<readonly LocalMember[]> {
  const running = await runningMembers(root);
  const lab = labMembers(running);
  if (lab !== undefined) return lab;
  const kubernetes = await kubernetesMember(root);
  const isKnown = running.some(({ flags }) => flags["data-dir"] === kubernetes?.flags["data-dir"]);
  if (kubernetes !== undefined && !isKnown) return [...running, kubernetes];
  if (running.length > 0) return running;
  const settings = SERVICE_FILES.map((path) => root + path).filter((path) => existsSync(path));
  return settings.map((path) => ({
    flags: variablesIn(readText(path)),
    log: { kind: "unit", name: DEFAULT_UNIT },
  }));
}

/** The member that Kubernetes is configured to run here, even if it has ended. */
async function kubernetesMember(root: string): Promise<LocalMember | undefined> {
  const manifest = root + KUBEADM_MANIFEST;
  if (existsSync(manifest)) return { flags: readManifest(readText(manifest)), log: { kind: "static-pod" } };
  if (!existsSync(root + K3S.config)) return undefined;
  const server = hostProcesses().find(({ words }) => /^(\S*\/)?k3s server\b/.test(words.join(" ")));
  return {
    flags: await flagsOfFile(root + K3S.config),
    ...(server === undefined ? {} : { pid: server.pid }),
    log: { kind: "unit", name: K3S.unit },
  };
}

async function runningMembers(root: string): Promise<LocalMember[]> {
  const hasPod = existsSync(root + KUBEADM_MANIFEST);
  const servers = hostProcesses().flatMap(({ pid, words }) => {
    const typed = serverWords(words);
    return typed === undefined ? [] : [{ pid, typed }];
  });
  return Promise.all(
    servers.map(async ({ pid, typed }) => {
      const own = { ...flagsOfVariables(processVariables(pid, "ETCD_")), ...flagsIn(typed) };
      const file = own["config-file"];
      const flags = {
        ...(await flagsOfFile(file === undefined ? undefined : pathInside(pid, file))),
        ...own,
      };
      const path = outputFile(pid);
      const unit = systemdUnit(pid);
      const log: LogSource | undefined =
        path !== undefined
          ? { kind: "file", path }
          : hasPod
            ? { kind: "static-pod" }
            : unit !== undefined
              ? { kind: "unit", name: unit }
              : undefined;
      return { flags, pid, ...(log === undefined ? {} : { log }) };
    }),
  );
}

/** The members of labs, also stopped ones: a lab keeps their flags and logs in files. */
function labMembers(running: readonly LocalMember[]): LocalMember[] | undefined {
  const command = process.env["CAIRN_LAB_COMMAND"];
  if (command === undefined) return undefined;
  const directory = /--dir (\S+)/.exec(command)?.[1] ?? defaultDirectory();
  const state = readState(directory);
  return state?.members.map(({ name }) => {
    const paths = memberPaths(directory, name);
    const flags = parseFlags(readText(paths.flags));
    const pid = running.find((one) => one.flags["data-dir"] === paths.data)?.pid;
    return { flags, ...(pid === undefined ? {} : { pid }), log: { kind: "file", path: paths.log } };
  });
}

/**
 * The arguments of a server's command line: `etcd …`, `cairn …`, `node …/bin/etcd …`. Undefined for
 * everything else.
 */
export function serverWords(words: readonly string[]): readonly string[] | undefined {
  // Cairn sets its process title to the command line, which makes it a single word.
  const all = words.length === 1 ? words[0]!.split(" ") : words;
  const isServer = (word: string | undefined): boolean =>
    /^(etcd|cairn|cairnd)(-\d[\w.]*)?(\.js)?$/.test(basename(word ?? ""));
  const at = isServer(all[0]) ? 0 : /^node/.test(basename(all[0] ?? "")) ? all.findIndex(isServer) : -1;
  if (at < 0) return undefined;
  const [first, ...rest] = all.slice(at + 1);
  if (first === "serve") return rest;
  return first === undefined || first.startsWith("-") ? all.slice(at + 1) : undefined;
}

/** `--name=a`, `--name a`, `-name a`, and `--client-cert-auth` alone. */
export function flagsIn(words: readonly string[]): Record<string, string> {
  const flags: Record<string, string> = {};
  words.forEach((word, at) => {
    const match = /^--?([a-z][\w-]*)(?:=(.*))?$/s.exec(word);
    if (match === null) return;
    const next = words[at + 1];
    flags[match[1]!] = match[2] ?? (next === undefined || next.startsWith("-") ? "true" : next);
  });
  return flags;
}

/** `ETCD_DATA_DIR` → `data-dir`. */
function flagsOfVariables(variables: Flags): Record<string, string> {
  return Object.fromEntries(
    Object.entries(variables).map(([name, value]) => [
      name
        .replace(/^ETCD_/, "")
        .toLowerCase()
        .replaceAll("_", "-"),
      value,
    ]),
  );
}

function variablesIn(text: string): Flags {
  const pairs = [...text.matchAll(/^\s*(?:export\s+)?(ETCD_\w+)=["']?(.*?)["']?\s*$/gm)];
  return flagsOfVariables(Object.fromEntries(pairs.map(([, name, value]) => [name, value])));
}

/** The keys are the names of the flags, except for certificates, which are in two sections. */
async function flagsOfFile(path: string | undefined): Promise<Flags> {
  if (path === undefined || !existsSync(path)) return {};
  const { parse } = await import("yaml");
  try {
    const settings = parse(readText(path)) as Readonly<Record<string, unknown>>;
    const groups = { "client-transport-security": "", "peer-transport-security": "peer-" };
    return Object.fromEntries(
      Object.entries(settings).flatMap(([name, value]) => {
        const prefix = groups[name as keyof typeof groups];
        if (prefix === undefined) return [[name, String(value)]];
        return Object.entries(value as object).map(([key, one]) => [prefix + key, String(one)]);
      }),
    );
  } catch {
    return {}; // etcd refuses it too, and says so in its log
  }
}
