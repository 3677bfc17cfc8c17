// Creates the directory of a new lab: its state, certificates, programs, and a file of flags for each member. It
// starts nothing.
import { chmodSync, existsSync, mkdirSync, readdirSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { ownCommand } from "../../../node/own-files.ts";
import { AUTHORITY, makeAuthority, writeCertificates } from "../../lab-state/certificates.ts";
import { type LabState, MEMBER_NAMES, memberPaths, paths, writeState } from "../../lab-state/layout.ts";
import { defaultFlags, type Flags, flagsText } from "../../lab-state/member-flags.ts";
import { environmentText, labEnvironment } from "./environment.ts";
import { freePorts } from "./ports.ts";

export type LabOptions = {
  readonly directory: string;
  readonly lesson: string;
  readonly seed: number;
  readonly etcd: string;
  readonly tls: boolean;
  /** Additional flags for every member. */
  readonly flags: Flags;
  /** The lab ends when the process with this id ends. 0 = it runs until `stop`. */
  readonly owner: number;
};

/** Returns the state of the new lab, which is also in its directory. */
export async function createLab({
  directory,
  lesson,
  seed,
  etcd,
  tls,
  flags,
}: LabOptions): Promise<LabState> {
  if (existsSync(directory) && readdirSync(directory).length > 0)
    throw new Error(`${directory} is not empty, and a lab deletes its directory; name a new one with --dir`);
  const ports = await freePorts(MEMBER_NAMES.length * 4);
  const members = MEMBER_NAMES.map((name, at) => {
    const [clientPort, peerPort, clientProxyPort, peerProxyPort] = ports.slice(at * 4) as [
      number,
      number,
      number,
      number,
    ];
    return { name, clientPort, peerPort, clientProxyPort, peerProxyPort };
  });
  const state: LabState = {
    lesson,
    seed,
    etcd: etcd === "" ? "" : resolve(etcd),
    tls,
    members,
    processes: [],
  };
  writeState(directory, state);
  const { pki, bin, environment } = paths(directory);
  if (tls) writeCertificates(pki, makeAuthority(AUTHORITY), [...MEMBER_NAMES, "client"]);
  for (const plan of members) {
    const { home, data, flags: file } = memberPaths(directory, plan.name);
    mkdirSync(home, { recursive: true });
    const usual = defaultFlags(plan, members, { data, pki: tls ? pki : undefined });
    writeFileSync(file, flagsText({ ...usual, ...flags }));
  }
  writePrograms(bin, state.etcd);
  writeFileSync(environment, environmentText(labEnvironment(directory, state)));
  return state;
}

/**
 * Writes the programs that the doctor's commands use: those of this package, or the real etcdctl and etcdutl
 * if they are beside the real etcd.
 */
function writePrograms(bin: string, etcd: string): void {
  mkdirSync(bin);
  for (const name of ["cairn", "etcdctl", "etcdutl"]) {
    const real = join(dirname(etcd), name);
    if (etcd !== "" && name !== "cairn" && existsSync(real)) {
      symlinkSync(real, join(bin, name));
      continue;
    }
    writeFileSync(join(bin, name), `#!/bin/sh\nexec '${ownCommand(name).join("' '")}' "$@"\n`);
    chmodSync(join(bin, name), 0o755);
  }
}
