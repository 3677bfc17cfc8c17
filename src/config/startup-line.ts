// Builds the log line "starting an etcd server", which lists the effective configuration under etcd's field names for
// support scripts. Also builds etcd's log line about the quota.
import { availableParallelism, cpus } from "node:os";
import { join } from "node:path";
import { formatDuration } from "../base/go/duration.ts";
import { humanBytes } from "../base/go/human-bytes.ts";
import { CAIRN_RELEASE, SERVER_VERSION } from "../base/version.ts";
import { urlTexts } from "../node/net/urls.ts";
import type { Fields } from "../ports/logger.ts";
import type { Config } from "./config.ts";
import { memberLocalAddress } from "./local-address.ts";
import { QUOTA_BYTES_DEFAULT } from "./member-settings.ts";

export const STARTUP_MESSAGE = "starting an etcd server";

export function startupFields(config: Config, memberInitialized: boolean): Fields {
  return {
    ...hostFields(memberInitialized),
    ...member(config),
    ...urls(config),
    ...limits(config),
    ...checks(config),
  };
}

/** Returns etcd's log line about the storage quota. */
export function quotaLine({ member: { quotaBytes } }: Config): { message: string; fields: Fields } {
  const name = { "quota-name": "v3-applier" };
  if (!Number.isFinite(quotaBytes))
    return { message: "disabled backend quota", fields: { ...name, "quota-size-bytes": -1 } };
  return {
    message:
      quotaBytes === QUOTA_BYTES_DEFAULT
        ? "enabled backend quota with default value"
        : "enabled backend quota",
    fields: {
      ...name,
      "quota-size-bytes": quotaBytes,
      "quota-size": humanBytes(quotaBytes),
    },
  };
}

function hostFields(memberInitialized: boolean): Fields {
  return {
    "etcd-version": SERVER_VERSION,
    "git-sha": "Not provided",
    "cairn-version": CAIRN_RELEASE,
    "go-version": `node${process.versions.node}`,
    "go-os": process.platform,
    "go-arch": process.arch === "x64" ? "amd64" : process.arch,
    "max-cpu-set": availableParallelism(),
    "max-cpu-available": cpus().length,
    "member-initialized": memberInitialized,
  };
}

function member(config: Config): Fields {
  return {
    name: config.name,
    "data-dir": config.dataDir,
    "wal-dir": config.walDir,
    "wal-dir-dedicated": config.walDir,
    "member-dir": join(config.dataDir, "member"),
    "force-new-cluster": config.member.forceNewCluster,
    "heartbeat-interval": duration(config.member.heartbeatMillis),
    "election-timeout": duration(config.member.electionMillis),
    "initial-election-tick-advance": config.member.initialElectionTickAdvance,
    "snapshot-count": config.snapshotCount,
    "max-wals": config.walFilesMax,
    "max-snapshots": config.snapshotFilesMax,
    "snapshot-catchup-entries": config.snapshotCatchupEntries,
  };
}

function urls(config: Config): Fields {
  return {
    "initial-advertise-peer-urls": urlTexts(config.advertisePeerUrls),
    "listen-peer-urls": urlTexts(config.listenPeerUrls),
    "advertise-client-urls": urlTexts(config.advertiseClientUrls),
    "listen-client-urls": urlTexts(config.listenClientUrls),
    "listen-metrics-urls": urlTexts(config.listenMetricsUrls),
    "local-address": memberLocalAddress(config) ?? "",
    cors: [...config.corsOrigins],
    "host-whitelist": [...config.hostWhitelist],
    "initial-cluster": config.initialCluster,
    "initial-cluster-state": config.initialClusterState,
    "initial-cluster-token": config.initialClusterToken,
  };
}

function limits(config: Config): Fields {
  return {
    "quota-backend-bytes": Number.isFinite(config.member.quotaBytes) ? config.member.quotaBytes : -1,
    "max-request-bytes": config.member.requestBytesMax,
    "max-concurrent-streams": config.concurrentStreamsMax,
    "pre-vote": config.member.preVote,
    "feature-gates": config.featureGates.text(),
    "initial-corrupt-check": config.featureGates.enabled("InitialCorruptCheck"),
  };
}

function checks(config: Config): Fields {
  const compaction = config.member.autoCompaction;
  const retention =
    compaction?.mode === "revision"
      ? formatDuration(BigInt(compaction.retention))
      : duration(compaction?.periodMillis ?? 0);
  return {
    "corrupt-check-time-interval": duration(config.member.corruptCheckMillis),
    "compact-check-time-interval": duration(config.compactHashCheckIntervalMillis),
    "auto-compaction-mode": compaction?.mode ?? "periodic",
    "auto-compaction-retention": retention,
    "auto-compaction-interval": retention,
    "downgrade-check-interval": duration(config.member.downgradeCheckMillis),
    "max-learners": config.member.learnersMax,
    "v2-deprecation": "write-only",
  };
}

function duration(given: number): string {
  return formatDuration(BigInt(Math.round(given * 1e6)));
}
