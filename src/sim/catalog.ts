// The workloads and faults of simulated histories, for a single member, for clusters and for replicas on a
// journal.
import type { FaultKind, Workload } from "./context.ts";
import { bitFlip } from "./fault/bit-flip.ts";
import { damageCopies, damageFiles, damageValues, damageVoter } from "./fault/damage.ts";
import {
  copy,
  cutFromDatabase,
  databaseStorm,
  failover,
  laggingPromotion,
  lostStandby,
  outage,
} from "./fault/database.ts";
import { deathAhead, degradedDisk, littleCpu, sharedPause } from "./fault/degradation.ts";
import { coldCache, diskFull, failedFlush, slowFlush } from "./fault/disk.ts";
import { lateKeepAlive } from "./fault/late-keep-alive.ts";
import { leaveBehind } from "./fault/leave-behind.ts";
import { damage, wipe } from "./fault/lost-disk.ts";
import { memoryLimit } from "./fault/memory.ts";
import { killMany, onSomeMember, partition, pause, restartAll, splitVote, storm } from "./fault/network.ts";
import { crash, crashInRecovery, kill, wallJump } from "./fault/power.ts";
import { refusal } from "./fault/refusal.ts";
import { restart } from "./fault/restart.ts";
import { coldValues } from "./workload/cold-values.ts";
import { compactor } from "./workload/compactor.ts";
import { leaderHunt } from "./workload/leader-hunt.ts";
import { leaderMoves } from "./workload/leader-moves.ts";
import { leaseChurn } from "./workload/lease-churn.ts";
import { membershipChurn } from "./workload/membership-churn.ts";
import { registers } from "./workload/registers.ts";
import { txnAppend } from "./workload/txn-append.ts";
import { watchEverything } from "./workload/watch-everything.ts";

export const WORKLOADS: readonly Workload[] = [registers, txnAppend, leaseChurn, watchEverything, compactor];
export const FAULTS: readonly FaultKind[] = [
  crash,
  crashInRecovery,
  kill,
  wallJump,
  restart,
  diskFull,
  slowFlush,
  coldCache,
  failedFlush,
  bitFlip,
];

/** Workloads of a cluster. */
export const CLUSTER_WORKLOADS: readonly Workload[] = [
  ...WORKLOADS,
  membershipChurn,
  leaderMoves,
  leaderHunt,
];

/** Faults of a member that is degraded rather than dead. */
export const DEGRADATION_FAULTS: readonly FaultKind[] = [
  ...[degradedDisk, deathAhead, deathAhead, littleCpu].map(onSomeMember),
  sharedPause,
];

/** Faults of a cluster. */
export const CLUSTER_FAULTS: readonly FaultKind[] = [
  ...[crash, crashInRecovery, kill, wallJump, restart, diskFull, slowFlush, coldCache, failedFlush].map(
    onSomeMember,
  ),
  killMany,
  restartAll,
  pause,
  partition,
  // Listed twice to double the probability. Few other faults trigger a snapshot, or make a leader read requests before
  // it notices that it was paused.
  leaveBehind,
  leaveBehind,
  lateKeepAlive,
  lateKeepAlive,
  refusal,
  refusal,
  splitVote,
  storm,
  onSomeMember(memoryLimit),
  ...DEGRADATION_FAULTS,
];

/** What precedes the lasting faults of a liveness history, whose oracle needs a fixed membership. */
export const LIVENESS_WORKLOADS: readonly Workload[] = [registers, leaseChurn, compactor];
export const LIVENESS_FAULTS: readonly FaultKind[] = CLUSTER_FAULTS.filter((each) => each !== leaveBehind);

/** Replicas on a journal register by themselves, so no operator changes the membership. */
export const JOURNAL_WORKLOADS: readonly Workload[] = [...WORKLOADS, leaderMoves, leaderHunt];

/** Faults of replicas on a journal. */
export const REPLICA_FAULTS: readonly FaultKind[] = [
  ...[crash, crashInRecovery, kill, wallJump, restart, diskFull, slowFlush, coldCache, failedFlush].map(
    onSomeMember,
  ),
  ...[wipe, wipe, damage].map(onSomeMember),
  killMany,
  restartAll,
  pause,
  pause,
  partition,
  lateKeepAlive,
  storm,
];

/** Workloads of a history of damaged files. */
export const DAMAGE_WORKLOADS: readonly Workload[] = [coldValues, registers, watchEverything, compactor];

export const DAMAGE_FAULTS: readonly FaultKind[] = [
  damageFiles,
  damageFiles,
  damageFiles,
  damageFiles,
  damageValues,
  damageValues,
  damageCopies,
  damageVoter,
];

/** The faults that overlap with the damage. */
export const FAULTS_BESIDE_DAMAGE: readonly FaultKind[] = [
  ...[crash, crashInRecovery, kill, restart, slowFlush, coldCache].map(onSomeMember),
  killMany,
  pause,
  partition,
  partition,
  storm,
];

/** Database faults, which overlap with the faults of the replicas. */
export const DATABASE_FAULTS: readonly FaultKind[] = [
  failover,
  failover,
  failover,
  databaseStorm,
  databaseStorm,
  laggingPromotion,
  laggingPromotion,
  copy,
  lostStandby,
  outage,
  onSomeMember(cutFromDatabase),
];
