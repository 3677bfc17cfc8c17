// Reads the flags that concern only the member, and replaces 0 with etcd's defaults where etcd does.
import { parseDuration } from "../base/go/duration.ts";
import { type Parsed, parsed, unparsed } from "../base/go/values.ts";
import type { AuthenticationOptions, AutoCompaction } from "../member/options.ts";
import { LOG_LIMITS } from "../storage/log/disk-budget.ts";
import type { MemberSettings } from "./config.ts";
import type { FlagValues } from "./flag-values.ts";
import { parsePrefixQuotas } from "./prefix-quotas.ts";

/** etcd's default, used when --quota-backend-bytes is 0. */
export const QUOTA_BYTES_DEFAULT: number = 2 * 1024 * 1024 * 1024;
const COMPACTION_BATCH_DEFAULT = 1000;
const PROGRESS_MILLIS_DEFAULT = 10 * 60 * 1000;
const PROGRESS_MILLIS_MIN = 100;
export const BCRYPT_COST_MIN = 4;
export const BCRYPT_COST_MAX = 31;
export const BCRYPT_COST_DEFAULT = 10;
/**
 * Default interval of the corruption check. Each check hashes every row on every member. Four hours finds corruption
 * soon enough without noticeable load.
 */
const CORRUPT_CHECK_MILLIS_IMPLIED = 4 * 3600_000;

export function memberSettings(values: FlagValues): MemberSettings {
  const gates = values.gates();
  const quota = values.number("quota-backend-bytes");
  const retention = parseRetention(values);
  const prefixQuotas = parsePrefixQuotas(values.text("prefix-quota-bytes"));
  const batchLimit = values.number("compaction-batch-limit");
  const progress = values.millis("watch-progress-notify-interval");
  const hashCheckMillis = values.millis("compact-hash-check-time");
  const isCorruptCheckGiven = values.set.has("corrupt-check-time");
  return {
    forceNewCluster: values.bool("force-new-cluster"),
    mayCreateJournal: values.text("initial-cluster-state") !== "existing",
    heartbeatMillis: values.number("heartbeat-interval"),
    electionMillis: values.number("election-timeout"),
    preVote: values.bool("pre-vote"),
    initialElectionTickAdvance: values.bool("initial-election-tick-advance"),
    earlyCommit: gates.enabled("EarlyCommit"),
    quotaBytes: quota < 0 ? Number.POSITIVE_INFINITY : quota || QUOTA_BYTES_DEFAULT,
    prefixQuotas: prefixQuotas.ok ? prefixQuotas.value : [],
    requestBytesMax: values.number("max-request-bytes"),
    txnOpsMax: values.number("max-txn-ops"),
    learnersMax: values.number("max-learners"),
    strictReconfigCheck: values.bool("strict-reconfig-check"),
    leaseCheckpoint: gates.enabled("LeaseCheckpoint"),
    fastLeaseKeepAlive: gates.enabled("FastLeaseKeepAlive"),
    downgradeCheckMillis: values.millis("downgrade-check-time"),
    corruptCheckMillis: values.millis("corrupt-check-time"),
    compactHashCheckMillis: gates.enabled("CompactHashCheck") ? hashCheckMillis : 0,
    impliedCheckMillis: {
      corrupt: isCorruptCheckGiven ? 0 : CORRUPT_CHECK_MILLIS_IMPLIED,
      compactHash: gates.isSet("CompactHashCheck") ? 0 : hashCheckMillis,
    },
    scrubMillis: values.millis("scrub-interval"),
    autoCompaction: retention.ok ? retention.value : undefined,
    compactionBatchLimit: batchLimit > 0 ? batchLimit : COMPACTION_BATCH_DEFAULT,
    compactionSleepMillis: values.millis("compaction-sleep-interval"),
    watchProgressMillis: progress === 0 ? PROGRESS_MILLIS_DEFAULT : Math.max(PROGRESS_MILLIS_MIN, progress),
    checkpointEntries: values.number("snapshot-count") || LOG_LIMITS.checkpointEntries,
    catchUpEntries: values.number("snapshot-catchup-entries") || LOG_LIMITS.catchUpEntries,
    warningApplyMillis: values.millis("warning-apply-duration"),
    authentication: authentication(values),
  };
}

function authentication(values: FlagValues): AuthenticationOptions {
  const kind = values.text("auth-token").split(",")[0];
  const cost = values.number("bcrypt-cost");
  return {
    tokens: kind === "jwt" ? "signed" : kind === "" ? "none" : "simple",
    tokenTtlMillis: values.number("auth-token-ttl") * 1000,
    bcryptCost: cost < BCRYPT_COST_MIN || cost > BCRYPT_COST_MAX ? BCRYPT_COST_DEFAULT : cost,
    byCertificate: values.bool("client-cert-auth"),
  };
}

/**
 * A bare number means hours or revisions, depending on the mode; anything else is a duration. In revision
 * mode etcd uses a duration's nanoseconds as the number of revisions.
 */
export function parseRetention(values: FlagValues): Parsed<AutoCompaction | undefined> {
  const text = values.text("auto-compaction-retention") || "0";
  const periodic = values.text("auto-compaction-mode") === "periodic";
  let amount = /^\+?\d+$/.test(text) ? Number(text) : -1;
  if (amount < 0) {
    const duration = parseDuration(text);
    if (!duration.ok) return unparsed(`error parsing CompactionRetention: ${duration.error}`);
    const nanos = Number(duration.value);
    amount = periodic ? nanos / 3600e9 : nanos;
  }
  if (amount === 0) return parsed(undefined);
  if (periodic) return parsed({ mode: "periodic", periodMillis: amount * 3600_000 });
  return parsed({ mode: "revision", retention: amount });
}
