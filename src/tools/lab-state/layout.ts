// The files of a lab. All are in one directory, which `stop` deletes.
import { mkdirSync, readFileSync } from "node:fs";
import { tmpdir, userInfo } from "node:os";
import { join } from "node:path";
import type { ProcessMark } from "../../node/process-mark.ts";
import { replaceFile } from "./files.ts";

export const MEMBER_NAMES = ["a", "b", "c"] as const;

export type MemberPlan = {
  readonly name: string;
  /**
   * The ports on which the member listens, and those of the proxies before them, which clients and members
   * use.
   */
  readonly clientPort: number;
  readonly peerPort: number;
  readonly clientProxyPort: number;
  readonly peerProxyPort: number;
};

export type LabState = {
  readonly lesson: string;
  readonly seed: number;
  /** Path of a real etcd; "" = Cairn. */
  readonly etcd: string;
  readonly tls: boolean;
  readonly members: readonly MemberPlan[];
  /** All processes of the lab, the supervisor first. A process is listed here before it is used. */
  readonly processes: readonly ProcessMark[];
};

export function defaultDirectory(): string {
  return join(tmpdir(), `cairn-lab-${userInfo().uid}`);
}

export function paths(directory: string): {
  readonly state: string;
  readonly socket: string;
  readonly log: string;
  readonly bin: string;
  readonly pki: string;
  readonly ledger: string;
  /** What the ordinary client has reached so far, see ClientReport. */
  readonly clientReport: string;
  /** The number of hints that were given. */
  readonly hints: string;
  readonly backup: string;
  /** A copy of the ledger from the time of the backup. */
  readonly backupLedger: string;
  readonly environment: string;
  /** The files of kube-apiserver, and the kubeconfig that leads to it. Absent without --kube-apiserver. */
  readonly kubernetes: string;
  readonly kubeconfig: string;
} {
  const at = (name: string): string => join(directory, name);
  return {
    state: at("lab.json"),
    socket: at("control"),
    log: at("lab.log"),
    bin: at("bin"),
    pki: at("pki"),
    ledger: at("ledger"),
    clientReport: at("client.json"),
    hints: at("hints"),
    // Beside a member's data directory, where the doctor looks for backups.
    backup: at("a/etcd-backup/snapshot.db"),
    backupLedger: at("ledger.backup"),
    environment: at("env"),
    kubernetes: at("kubernetes"),
    kubeconfig: at("kubeconfig"),
  };
}

export function memberPaths(
  directory: string,
  name: string,
): { readonly home: string; readonly data: string; readonly flags: string; readonly log: string } {
  const home = join(directory, name);
  return { home, data: join(home, "data"), flags: join(home, "flags"), log: join(home, "log") };
}

export function readState(directory: string): LabState | undefined {
  try {
    const state = JSON.parse(readFileSync(paths(directory).state, "utf8")) as LabState;
    // Another program's file of the same name must not get its directory deleted.
    return typeof state.lesson === "string" && Array.isArray(state.processes) ? state : undefined;
  } catch {
    return undefined;
  }
}

export function writeState(directory: string, state: LabState): void {
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  replaceFile(paths(directory).state, `${JSON.stringify(state, undefined, 2)}\n`);
}
