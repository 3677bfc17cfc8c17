// The servers that an installation may run.
import { join } from "node:path";
import { debianEtcdFiles } from "../../peers/debian-etcd.ts";
import { type PeerName, realPeer } from "../../peers/go-programs.ts";
import { ownProgram } from "../../process/own-programs.ts";
import type { Pick } from "../../random.ts";
import type { Accident } from "../accidents.ts";

export type Version = {
  readonly name: string;
  /** The x of the cluster version 3.x that it reaches on its own. */
  readonly minor: number;
  readonly image: string;
  program(): Promise<string>;
};

function etcd(name: string, peer: PeerName): Version {
  const minor = Number(name.split(".")[1]);
  return { name, minor, image: `example.com/etcd:${name}-0`, program: () => realPeer(peer) };
}

export const CAIRN: Version = {
  name: "Cairn",
  minor: 7,
  image: "example.com/cairn:0.1.0",
  program: async () => ownProgram("etcd"),
};
const V3_4: Version = {
  ...etcd("3.4.23", "etcd"),
  program: async () => join(await debianEtcdFiles(), "usr/bin/etcd"),
};
// kubeadm installs 3.5.0 with Kubernetes 1.22, 3.5.9 with 1.28, and 3.5.16 with 1.32.0.
const V3_5_16 = etcd("3.5.16", "etcd-3.5.16");
const V3_5_LATEST = etcd("3.5.36", "etcd-3.5");
const V3_6 = etcd("3.6.17", "etcd-3.6");
export const V3_7 = etcd("3.7.5", "etcd");
const ETCD = [etcd("3.5.0", "etcd-3.5.0"), etcd("3.5.9", "etcd-3.5.9"), V3_5_16, V3_5_LATEST, V3_6, V3_7];
export const VERSIONS = [V3_4, ...ETCD, CAIRN];

/** Rolling upgrades that have stopped halfway. etcd's upgrade guides allow only adjacent minor versions. */
const MIXED = [
  [V3_5_LATEST, V3_6],
  [V3_6, V3_7],
  [V3_7, CAIRN],
  [V3_5_16, CAIRN],
] as const;

/** Returns the version of each node. */
export function pickVersions(pick: Pick, { from }: Accident, size: number): Version[] {
  const singles = from === "cairn" ? [CAIRN] : from === "etcd" ? ETCD : [...ETCD, CAIRN];
  const single = pick([...singles, ...(size > 1 && from !== "cairn" ? [undefined] : [])]);
  if (single !== undefined) return Array.from({ length: size }, () => single);
  const [older, newer] = pick(from === "etcd" ? MIXED.slice(0, 2) : MIXED);
  const upgraded = pick([[0], [2], [0, 1], [1, 2]]);
  return Array.from({ length: size }, (_, at) => (upgraded.includes(at) ? newer : older));
}

/** The version that all nodes ran before the upgrade that has stopped halfway. */
export function oldestOf(versions: readonly Version[]): Version {
  return VERSIONS.find((version) => versions.includes(version))!;
}

export function predecessorOf(version: Version, pick: Pick): Version {
  if (version === CAIRN) return pick(ETCD);
  return version === V3_7 ? V3_6 : version === V3_6 ? V3_5_LATEST : V3_4;
}

/** The program with which an operator restores a snapshot by hand. etcd 3.5 panics on what the tool of 3.4 makes of its snapshot. */
export function restoreToolOf({ minor }: Version): Promise<string> {
  return realPeer(minor === 5 ? "etcdutl-3.5.16" : minor === 6 ? "etcdutl-3.6" : "etcdutl");
}
