// Turns the options of startCairn into the configuration of each member, and rejects those that cannot work.

import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { knownOptions } from "../client/arguments.ts";
import { newCluster } from "../member/membership/initial-cluster.ts";
import { nodeDigest } from "../node/digest.ts";
import { nodeRandom } from "../node/random.ts";
import { configOf } from "../server/embed/flags.ts";
import { SimDisk } from "../sim/disk.ts";
import type { HostPlan } from "./host.ts";
import type { CairnOptions } from "./types.ts";

/** Flags for names, addresses, directories and TLS. */
const RESERVED_FLAG =
  /^--?(name|(data|wal)-dir|config-file|(listen|advertise|initial-advertise|peer)-[\w-]+|initial-cluster[\w-]*|discovery[\w-]*|(cert|key|trusted-ca)-file|auto-tls|client-cert-auth)(=|$)/;
/**
 * Other clients send pings in real time, so keepalive checks must not use simulated time. Password hashing is made
 * cheap.
 */
const DEFAULT_FLAGS = ["--grpc-keepalive-interval=0s", "--grpc-keepalive-min-time=0s", "--bcrypt-cost=4"];

export function checkOptions(options: CairnOptions): void {
  const { members, storage, time, dataDir, flags } = knownOptions("startCairn", options, {
    members: true,
    storage: true,
    dataDir: true,
    time: true,
    flags: true,
    log: true,
  });
  checkChoice("members", members, [1, 3, 5]);
  checkChoice("storage", storage, ["memory", "disk"]);
  checkChoice("time", time, ["flowing", "manual"]);
  if (storage === "memory" && dataDir !== undefined) throw new TypeError('dataDir needs storage: "disk"');
  const reserved = flags?.find((flag) => RESERVED_FLAG.test(flag));
  if (reserved === undefined) return;
  throw new TypeError(
    `${reserved}: startCairn chooses names, addresses and directories, and does not support TLS; use embed() of "cairnd" for those`,
  );
}

/** New members beside the stored ones would form a second cluster, and too few would wait for a quorum forever. */
export async function checkMemberCount(dataDir: string, members = 1): Promise<void> {
  // The members report a directory that cannot be read.
  const names = await readdir(dataDir).catch(() => []);
  const stored = names.filter((name) => /^member-\d$/.test(name)).length;
  // An even number is a cluster whose first start is in progress, or one whose member a test has wiped.
  if (stored % 2 === 1 && stored !== members)
    throw new RangeError(
      `${dataDir} has the data of a cluster with members: ${stored}, not ${members}. Use that number, or an empty directory`,
    );
}

export function checkChoice<T>(name: string, value: T | undefined, choices: readonly T[]): void {
  if (value !== undefined && !choices.includes(value))
    throw new RangeError(`${name} must be one of ${choices.join(", ")}, not ${value}`);
}

export function checkMillis(millis: number): void {
  if (!Number.isFinite(millis) || millis < 0)
    throw new RangeError(`expected 0 or more milliseconds, not ${millis}`);
}

/** `directory` is undefined for members in memory. */
export function planHosts(
  { members = 1, flags = [], log = false, dataDir }: CairnOptions,
  directory: string | undefined,
): HostPlan[] {
  const names = Array.from({ length: members }, (_, i) => `member-${i}`);
  const peerUrls = new Map(names.map((name) => [name, [`http://${name}.invalid:2380`]]));
  return names.map((name) => ({
    name,
    cluster: newCluster(peerUrls, name, "etcd-cluster", nodeDigest().sha1),
    disk: directory === undefined ? new SimDisk({ random: nodeRandom() }) : undefined,
    isPrivate: dataDir === undefined,
    config: (port) =>
      configOf([
        "etcd",
        `--name=${name}`,
        `--data-dir=${directory === undefined ? `/${name}` : join(directory, name)}`,
        `--listen-client-urls=http://127.0.0.1:${port}`,
        `--advertise-client-urls=http://127.0.0.1:${port}`,
        `--initial-advertise-peer-urls=${peerUrls.get(name)}`,
        ...(log ? [] : ["--log-outputs=/dev/null", "--log-level=fatal"]),
        ...DEFAULT_FLAGS,
        ...flags,
      ]),
  }));
}
