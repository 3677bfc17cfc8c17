// Member options for a simulated history. The seed chooses among the values that an operator may configure;
// the limits are small, so that a short history reaches them.
import { newCluster } from "../member/membership/initial-cluster.ts";
import type { MemberOptions } from "../member/options.ts";
import type { Digest } from "../ports/digest.ts";
import { SimDatabase } from "./journal/database.ts";
import { type JournalSettings, type Machine, SIM_MEMBER_OPTIONS } from "./machine.ts";
import type { SimNetwork } from "./network.ts";
import { SeededRandom } from "./random.ts";

export function memberOptions(random: SeededRandom, isCluster: boolean): MemberOptions {
  return {
    ...SIM_MEMBER_OPTIONS,
    ...(isCluster ? clusterSettings(random) : {}),
    quotaBytes: random.once(6) ? 600_000 : Number.POSITIVE_INFINITY,
    compactionBatchLimit: random.pick([1, 10, 1000]),
    watchProgressMillis: random.pick([300, 3000]),
    catchUpEntries: random.pick([0, 20, 1000]),
    checkpointEntries: random.pick([10, 300, 10_000]),
  };
}

function clusterSettings(random: SeededRandom): Partial<MemberOptions> {
  return {
    preVote: !random.once(4),
    strictReconfigCheck: random.once(4),
    leaseCheckpoint: random.once(2),
    fastLeaseKeepAlive: random.once(2),
    corruptCheckMillis: random.pick([0, 0, 1500]),
    compactHashCheckMillis: random.pick([0, 0, 1500]),
  };
}

/** Mixed into the seed, so that the zones do not change its other choices. */
const ZONES_SALT = 0x20e50000;

/** In two of three histories, the members are so far apart that followers commit early. */
export function spreadOverZones(network: SimNetwork, machines: readonly Machine[], seed: number): void {
  const random = new SeededRandom(seed ^ ZONES_SALT);
  if (random.once(3)) return;
  for (const { id } of machines) network.sendDelays.set(id, random.pick([0.6, 1, 4]));
}

const DISKS_SALT = 0x0d150000;
/** From a local SSD to a network volume, and all below the 20 ms at which a follower stops committing early. */
const FLUSH_MILLIS = [0, 1, 8, 16] as const;

/** Gives the members disks of different speeds, so that messages arrive during an fsync also without a fault. */
export function varyDisks(machines: readonly Machine[], seed: number): void {
  const first = new SeededRandom(seed ^ DISKS_SALT).below(FLUSH_MILLIS.length);
  for (const [n, machine] of machines.entries())
    machine.diskMillis.flushMin = FLUSH_MILLIS[(first + n) % FLUSH_MILLIS.length]!;
}

/** Short timeouts, so that a short history has many takeovers. */
export function journalTimes(random: SeededRandom): Partial<MemberOptions> {
  return { electionMillis: random.pick([300, 500]) };
}

/** With the longer interval, clients and restarts meet most damage before the scrubber does. */
export function damageSettings(random: SeededRandom): Partial<MemberOptions> {
  return {
    electionMillis: 500,
    quotaBytes: Number.POSITIVE_INFINITY,
    checkpointEntries: random.pick([10, 40, 10_000]),
    scrubMillis: random.pick([1000, 4000]),
  };
}

/** Without pre-vote, a member that hears nobody deposes every leader. A full quota stops writes by design. */
export const LIVENESS_SETTINGS: Partial<MemberOptions> = {
  preVote: true,
  quotaBytes: Number.POSITIVE_INFINITY,
};

export function journalSettings(random: SeededRandom, { electionMillis }: MemberOptions): JournalSettings {
  return {
    database: new SimDatabase(random.fork()),
    snapshotBytes: random.pick([2000, 20_000, 1 << 20]),
    timeoutMillis: electionMillis * random.pick([1, 2, 5]),
  };
}

/** The options of each member of a cluster, named m1, m2, … */
export function clusterOptions(settings: MemberOptions, members: number, digest: Digest): MemberOptions[] {
  const names = Array.from({ length: members }, (_, n) => `m${n + 1}`);
  const urls = new Map(names.map((name, n) => [name, [`http://10.0.0.${n + 1}:2380`]]));
  return names.map((name) => ({
    ...settings,
    name,
    peerUrls: urls.get(name)!,
    initialCluster: newCluster(urls, name, settings.clusterToken, digest.sha1),
  }));
}
