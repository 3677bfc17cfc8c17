// All lessons in the order of `cairn lab list`: the course, and then the most common faults.
import type { Lesson } from "../lesson.ts";
import { afterThePowerCut } from "./after-the-power-cut.ts";
import { alarmStale } from "./alarm-stale.ts";
import { certificateExpired } from "./certificate-expired.ts";
import { clockSkew } from "./clock-skew.ts";
import { copiedFlags } from "./copied-flags.ts";
import { corruptData } from "./corrupt-data.ts";
import { databaseFailover } from "./database-failover.ts";
import { deletedKeys } from "./deleted-keys.ts";
import { diskFull } from "./disk-full.ts";
import { diskSlow } from "./disk-slow.ts";
import { diskStalled } from "./disk-stalled.ts";
import { eventFlood } from "./event-flood.ts";
import { flippedBit } from "./flipped-bit.ts";
import { fragmented } from "./fragmented.ts";
import { learnerLeft } from "./learner-left.ts";
import { leaseStorm } from "./lease-storm.ts";
import { linkDown } from "./link-down.ts";
import { listFlood } from "./list-flood.ts";
import { memberDown } from "./member-down.ts";
import { memberFrozen } from "./member-frozen.ts";
import { memberRemoved } from "./member-removed.ts";
import { memberUnstarted } from "./member-unstarted.ts";
import { memberWiped } from "./member-wiped.ts";
import { nospace } from "./nospace.ts";
import { oneWay } from "./one-way.ts";
import { otherCluster } from "./other-cluster.ts";
import { overloadReads } from "./overload-reads.ts";
import { overloadWatchers } from "./overload-watchers.ts";
import { overloadWrites } from "./overload-writes.ts";
import { packetLoss } from "./packet-loss.ts";
import { partitionFollower } from "./partition-follower.ts";
import { partitionLeader } from "./partition-leader.ts";
import { quorumLost } from "./quorum-lost.ts";
import { quotaNear } from "./quota-near.ts";
import { restoreFromBackup } from "./restore-from-backup.ts";
import { restoreFromSurvivor } from "./restore-from-survivor.ts";
import { slowNetwork } from "./slow-network.ts";
import { starvedLeader } from "./starved-leader.ts";
import { unsafeFlags } from "./unsafe-flags.ts";
import { webhookDead } from "./webhook-dead.ts";
import { wrongAuthority } from "./wrong-authority.ts";
import { wrongMtu } from "./wrong-mtu.ts";
import { wrongRestore } from "./wrong-restore.ts";

/** The incidents of a Kubernetes runbook, and its last resort. */
export const COURSE: readonly Lesson[] = [
  diskFull,
  partitionLeader,
  overloadReads,
  nospace,
  restoreFromBackup,
];

export const LESSONS: readonly Lesson[] = [
  ...COURSE,
  memberDown,
  quorumLost,
  memberFrozen,
  memberWiped,
  memberRemoved,
  memberUnstarted,
  learnerLeft,
  diskSlow,
  diskStalled,
  quotaNear,
  fragmented,
  alarmStale,
  partitionFollower,
  linkDown,
  oneWay,
  slowNetwork,
  packetLoss,
  wrongMtu,
  clockSkew,
  overloadWrites,
  overloadWatchers,
  leaseStorm,
  eventFlood,
  listFlood,
  webhookDead,
  starvedLeader,
  certificateExpired,
  wrongAuthority,
  copiedFlags,
  unsafeFlags,
  otherCluster,
  flippedBit,
  corruptData,
  afterThePowerCut,
  deletedKeys,
  restoreFromSurvivor,
  wrongRestore,
  databaseFailover,
];
