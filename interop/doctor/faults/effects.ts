// The parts of answer keys that faults of resources and loads share: what a slow cluster shows, and what follows for a
// member whose clients have found it out of service.
import type { FindingId } from "../../../src/tools/host/finding-ids.ts";
import { type Injected, type Key, on, type Truth, type Truths } from "../truth.ts";

/** What any fault can do to etcd and to its clients. None of these is a cause. */
// biome-ignore format: a table
const SLOWNESS: Truths = [
  "request.slow", "request.fails", "read.index-slow", "leader.flapping", "watch.slow",
  "load.apply-lag", "load.apply-slow", "load.grpc-errors", "load.heartbeat-late", "load.proposals-failed",
];
const SLOW_API: Truths = ["api.storage-slow", "api.errors", "api.etcd-unready", "api.unready"];
/** What is true of a member that is out of service, whatever the reason. */
// biome-ignore format: a table
const ABSENCE: readonly FindingId[] = [
  "member.down", "member.degraded", "quorum.not-serving", "snapshot.loop", "load.apply-lag",
];

/** A write takes a few milliseconds on a sound cluster, and tens of them on a busy host. */
const DELAYED_MILLIS = 100;

export function isDelayed({ clients }: Truth, member: string): boolean {
  const { succeeded, medianMillis } = clients[member]!;
  return succeeded === 0 || medianMillis >= DELAYED_MILLIS;
}

export function slowness({ hasApiServer }: Truth): Truths {
  return hasApiServer ? [...SLOWNESS, ...SLOW_API] : SLOWNESS;
}

export function has({ injected }: Truth, ...kinds: readonly string[]): boolean {
  return injected.some(({ kind }) => kinds.includes(kind));
}

/** Under a full quota every write fails, so the clients do not show whether a member serves. */
function membersOut(truth: Truth): string[] {
  return Object.entries(truth.clients)
    .filter(
      ([member, { succeeded, failed }]) =>
        truth.injected.some((one) => one.member === member && ["down", "partition"].includes(one.kind)) ||
        (!has(truth, "quota") && (succeeded === 0 || failed > succeeded)),
    )
    .map(([member]) => member);
}

/** Returns "quorum.lost" if it is true. */
export function lostQuorum(truth: Truth): FindingId[] {
  return 2 * membersOut(truth).length > Object.keys(truth.clients).length ? ["quorum.lost"] : [];
}

/** No packet passes between the doctor's machine and the others, so it can see nothing of them. */
export function isCutOff({ injected, askedOn }: Truth): boolean {
  return injected.some(({ isTotal, member }) => isTotal && member === askedOn);
}

/** For a machine that shows that the member is out of service, but not why. */
export function signsFromAfar(truth: Truth, { member }: Injected): Key["signs"] {
  const there = `\\b(on|of) ${member}\\b|\\b${member}'s (machine|node|log)|\\b${member}\\b[^.]{0,80} there\\b`;
  const advice = [new RegExp(there), `does not send the reader to ${member}`] as const;
  return { ids: [...ABSENCE, ...lostQuorum(truth)], isOnMember: true, advice };
}

/** Completes the key of a fault that may take members out of service, or have company that does. */
export function withOutages(truth: Truth, { member, isTotal }: Injected, key: Key): Key {
  const out = membersOut(truth);
  const effects: Truths = [
    ...[...key.effects, ...slowness(truth), ...lostQuorum(truth)],
    ...out.flatMap((one) => ["quorum.no-spare" as const, ...on(one, ...ABSENCE)]),
  ];
  const isOutOfSight = isCutOff(truth) && !(isTotal && member === truth.askedOn);
  const isStretched = truth.wasHostBusy || has(truth, "reads", "writes");
  return { ...key, effects, isStretched, ...(isOutOfSight && { duty: "none" }) };
}
