// Every finding of the doctor. A new file of findings is added here; all.test.ts fails if one is missing.

import type { Finding } from "../../model/finding.ts";
import { apiAvailabilityFindings } from "./api/availability.ts";
import { apiLatencyFindings } from "./api/latency.ts";
import { apiLoadFindings } from "./api/load.ts";
import { routeFindings } from "./api/route.ts";
import { apiStorageFindings } from "./api/storage.ts";
import { backupFindings } from "./backup/backup.ts";
import { bottleneckFindings } from "./bottlenecks.ts";
import { configDiffers } from "./config/differs.ts";
import { etcdReturns } from "./config/etcd-returns.ts";
import { damageFindings } from "./data/damage.ts";
import { dataFindings } from "./data/data.ts";
import { quotaFindings } from "./db/quota.ts";
import { upkeepFindings } from "./db/upkeep.ts";
import { diskFsyncSlow } from "./disk/fsync-slow.ts";
import { volumeFindings } from "./disk/volume.ts";
import { eksClusterFindings } from "./eks/cluster.ts";
import { eksDatabaseFindings } from "./eks/database.ts";
import { eksRequestFindings } from "./eks/requests.ts";
import { journalFindings } from "./journal/journal.ts";
import { leaderFlapping } from "./leader/flapping.ts";
import { clientFindings } from "./load/clients.ts";
import { serviceFindings } from "./load/load.ts";
import { logFindings } from "./log.ts";
import { identityFindings } from "./member/identity.ts";
import { machineFindings } from "./member/machine.ts";
import { quorumFindings } from "./member/quorum.ts";
import { startFindings } from "./member/start.ts";
import { linkFindings } from "./net/links.ts";
import { hostNetworkFindings } from "./net/machine.ts";
import { pathFindings } from "./net/paths.ts";
import { networkQualityFindings } from "./net/quality.ts";
import { processFindings } from "./process.ts";
import { requestFindings } from "./request.ts";
import { expiryFindings } from "./tls/expiry.ts";
import { trustFindings } from "./tls/trust.ts";
import { versionFindings } from "./ver/ver.ts";

/** In the order of their ids. */
export function allFindings(): readonly Finding[] {
  return [
    apiAvailabilityFindings,
    apiLatencyFindings,
    apiLoadFindings,
    routeFindings,
    apiStorageFindings,
    backupFindings,
    bottleneckFindings,
    configDiffers,
    etcdReturns,
    damageFindings,
    dataFindings,
    quotaFindings,
    upkeepFindings,
    diskFsyncSlow,
    volumeFindings,
    eksClusterFindings,
    eksDatabaseFindings,
    eksRequestFindings,
    journalFindings,
    leaderFlapping,
    clientFindings,
    serviceFindings,
    logFindings,
    identityFindings,
    machineFindings,
    quorumFindings,
    startFindings,
    linkFindings,
    hostNetworkFindings,
    pathFindings,
    networkQualityFindings,
    processFindings,
    requestFindings,
    expiryFindings,
    trustFindings,
    versionFindings,
  ]
    .flat()
    .sort((a, b) => (a.id < b.id ? -1 : 1));
}
