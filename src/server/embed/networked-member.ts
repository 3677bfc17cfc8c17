// Opens a member together with its connections to peers: determines the initial cluster, and checks the
// member's data before it may serve. Does not listen for clients.

import { resolve } from "node:path";
import { errorText } from "../../base/error-text.ts";
import { SERVER_VERSION } from "../../base/version.ts";
import type { Config } from "../../config/config.ts";
import { quotaLine, STARTUP_MESSAGE, startupFields } from "../../config/startup-line.ts";
import { SET_ASIDE } from "../../member/directory/layout.ts";
import { refuseIncomplete } from "../../member/directory/start-check.ts";
import type { Member } from "../../member/member.ts";
import {
  advice,
  BeyondRepairError,
  CannotContinueError,
  salvageCommand,
} from "../../member/membership/advice.ts";
import type { InitialCluster } from "../../member/membership/initial-cluster.ts";
import { JOIN_MARKER_NAME, readJoinMarker } from "../../member/membership/join-marker.ts";
import { finishJoining } from "../../member/membership/joining.ts";
import type { PeerClient } from "../../member/network/transport.ts";
import { refuseOtherFormats } from "../../member/open/formats.ts";
import { NoDataError, openMember } from "../../member/open/open.ts";
import type { MemberOptions } from "../../member/options.ts";
import type { World } from "../../member/world.ts";
import { readProcessMemory } from "../../node/host/memory-limit.ts";
import type { NodeLogger } from "../../node/logger/logger.ts";
import { urlTexts } from "../../node/net/urls.ts";
import type { Disk } from "../../ports/disk.ts";
import { EtcdDataError } from "../../storage/etcdfile/import.ts";
import { isDiskErrorCode, LogOpenError } from "../../storage/log/errors.ts";
import { logDirectory } from "../../storage/log/files/paths.ts";
import { asOpenError } from "../../storage/log/recovery/open-error.ts";
import { firstStart } from "../bootstrap/first-start.ts";
import { joinByMarker } from "../bootstrap/marker-join.ts";
import type { PeerNetwork } from "../peer/network.ts";
import { cannotStart, StartError } from "./start-error.ts";

/**
 * The files that Cairn creates in a data directory. etcd warns even about its own `fixtures` directory, which
 * holds the certificates of --auto-tls; Cairn does not.
 */
const OWN_NAMES: ReadonlySet<string> = new Set(["member", "fixtures", SET_ASIDE, JOIN_MARKER_NAME]);
/** A member that differs from the others is not always the damaged one: they may have been rolled back. */
const COMPARE_STEP =
  'run "cairn doctor" to compare the copies, because this member may have writes that the others lack';
/** The repair step for a member with corrupt data. */
const JOIN_STEP = "to replace its data with that of the others, run on this member's node: cairn member join";

/** Returns the open member. Closes the network if the member cannot be opened. */
export async function openNetworkedMember(
  network: PeerNetwork,
  config: Config,
  logger: NodeLogger,
  here: World,
): Promise<Member> {
  try {
    const cluster = await initialCluster(config, logger, network.client, here);
    const world = { ...here, connect: network.connect, peers: network.client };
    // A journal replica gets its cluster from the journal, and checks its data directory against the journal.
    if (here.journal !== undefined) return await open(config, undefined, world);
    const known = cluster === undefined;
    const member = await open(config, cluster, world).catch(async (error: unknown) => {
      // An interrupted first start leaves only an empty directory, so the initial cluster must be determined
      // again.
      if (!(error instanceof NoDataError)) throw error;
      return open(config, await firstCluster(config, logger, network.client, here), world);
    });
    if (known && !member.replica.conditions.has("rebuilding")) await checkCorruption(member, config, logger);
    return member;
  } catch (error) {
    await network.close();
    // Adds advice to errors from the checks that run before the directory is opened.
    throw startError(asOpenError(error, config.dataDir), config);
  }
}

/**
 * Returns undefined if the data directory has data, because the initial cluster flags apply only to the first start.
 */
async function initialCluster(
  config: Config,
  logger: NodeLogger,
  peers: PeerClient,
  { disk, digest, journal }: World,
): Promise<InitialCluster | undefined> {
  const known =
    (await disk.exists(logDirectory(config.dataDir, config.walDir))) ||
    (await disk.exists(`${config.dataDir}/member/snap/db`));
  logger.info(STARTUP_MESSAGE, startupFields(config, known));
  const quota = quotaLine(config);
  logger.info(quota.message, quota.fields);
  await warnOfUnknownFiles(disk, config.dataDir, logger);
  if (journal !== undefined) return undefined;
  // The next two steps read the directory before openMember does.
  await refuseOtherFormats({ dataDirectory: config.dataDir, walDirectory: config.walDir }, { disk, digest });
  const marker = await readJoinMarker(disk, config.dataDir).catch(cannotStart);
  if (marker !== undefined) {
    const joined = await joinByMarker(marker, peers);
    if (typeof joined !== "string") return joined;
    if (known && marker.step === "ready") return undefined;
    throw new StartError("failed to start etcd", { error: joined });
  }
  // Check this before discovery, because a discovery error would hide the real cause.
  await refuseIncomplete(disk, config.dataDir, config.walDir);
  return known ? undefined : firstCluster(config, logger, peers, { digest });
}

/** Like etcd, warns about unknown files in the data directory. */
async function warnOfUnknownFiles(disk: Disk, dataDir: string, logger: NodeLogger): Promise<void> {
  // If the directory cannot be listed, opening it reports the error.
  const names = await disk.list(dataDir).catch(() => []);
  for (const filename of names.sort()) {
    if (OWN_NAMES.has(filename)) continue;
    logger.warn("found invalid file under data directory", { filename, "data-dir": dataDir });
  }
}

async function firstCluster(
  config: Config,
  logger: NodeLogger,
  peers: PeerClient,
  { digest }: Pick<World, "digest">,
): Promise<InitialCluster> {
  const cluster = await firstStart(config, {
    peers,
    digest,
    logger: logger.named("server/bootstrap/first-start.ts"),
  });
  if (typeof cluster === "string") throw new StartError("discovery failed", { error: cluster });
  if (cluster.kind === "refused")
    throw new StartError("discovery failed", { error: cluster.error, ...cluster.fields });
  return cluster;
}

/** After `cairn member join`, the replaced member finishes the repair once it runs. */
export async function finishJoinIfMarked(member: Member, { disk }: World): Promise<void> {
  const marker = await readJoinMarker(disk, member.replica.options.dataDirectory);
  if (marker?.newId === member.replica.localId) await finishJoining(member, marker, disk);
}

/**
 * Refuses to serve if this member's data differs from that of the others. New members have nothing to
 * compare.
 */
async function checkCorruption(member: Member, config: Config, logger: NodeLogger): Promise<void> {
  const { featureGates } = config;
  const isRequested = featureGates.enabled("InitialCorruptCheck");
  if (!isRequested && featureGates.isSet("InitialCorruptCheck")) return;
  const check = isRequested ? member.corruptionCheck.initial() : member.corruptionCheck.impliedInitial();
  // If the check runs only by default, and was not explicitly enabled, a failure to complete it does not keep the
  // member from serving.
  const problem = await check.catch((error: unknown) => (isRequested ? errorText(error) : undefined));
  // A member that has stopped during the check is about to replace its data.
  if (problem === undefined || member.replica.stopped) return;
  logger.error("checkInitialHashKV failed", { error: problem });
  await member.close();
  const why = "this member's data differs from the others'";
  throw new StartError("failed to start etcd", { error: problem, ...advice(why, [COMPARE_STEP, JOIN_STEP]) });
}

export function memberOptions(config: Config, cluster: InitialCluster | undefined): MemberOptions {
  return {
    ...config.member,
    memory: readProcessMemory(),
    name: config.name,
    dataDirectory: config.dataDir,
    walDirectory: config.walDir,
    initialCluster: cluster,
    mayBeginAlone: false,
    clusterToken: config.initialClusterToken,
    peerUrls: urlTexts(config.advertisePeerUrls),
    clientUrls: urlTexts(config.advertiseClientUrls),
    serverVersion: SERVER_VERSION,
  };
}

async function open(config: Config, cluster: InitialCluster | undefined, here: World): Promise<Member> {
  try {
    return await openMember(memberOptions(config, cluster), here);
  } catch (error) {
    throw startError(error, config);
  }
}

/** Converts errors that prevent a start into a StartError; returns other errors unchanged. */
function startError(error: unknown, config: Config): unknown {
  if (error instanceof LogOpenError || error instanceof EtcdDataError) {
    return new StartError("failed to open the data directory", {
      "data-dir": config.dataDir,
      path: error.path,
      kind: error.kind,
      error: error.message,
      ...((error.kind === "corrupt" || isDiskErrorCode(error.cause, "EIO")) && salvageAdvice(config)),
    });
  }
  if (error instanceof BeyondRepairError)
    return new StartError(error.message, { ...error.fields, ...salvageAdvice(config) });
  return error instanceof CannotContinueError ? new StartError(error.message, error.fields) : error;
}

/** The paths are absolute, because the operator's working directory is not the member's. */
function salvageAdvice(config: Config): { readonly "next-step": string } {
  const directories = {
    dataDirectory: resolve(config.dataDir),
    walDirectory: config.walDir && resolve(config.walDir),
  };
  const command = salvageCommand({ ...memberOptions(config, undefined), ...directories });
  return {
    "next-step": `unless other members still serve, see what can be recovered and what is lost: ${command}`,
  };
}
