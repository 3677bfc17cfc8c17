// Starts and stops a whole server: peer network, member, client listeners and metrics. This file only
// connects the parts.

import { hostname } from "node:os";
import type { MemberId } from "../../base/brand.ts";
import { humanBytes } from "../../base/go/human-bytes.ts";
import type { Config } from "../../config/config.ts";
import { registerFeatureMetrics } from "../../config/feature-metrics.ts";
import { replicaName } from "../../config/journal.ts";
import { clientTlsContext } from "../../config/listening.ts";
import { memoryForQuota } from "../../core/apply/memory-quota.ts";
import { databaseBytes } from "../../core/apply/quota.ts";
import { hexId } from "../../core/cluster/ids.ts";
import { JournalEngine } from "../../member/journal/journal-engine.ts";
import type { Member } from "../../member/member.ts";
import { ReopenError } from "../../member/membership/advice.ts";
import type { Replica } from "../../member/replica.ts";
import { sizeFields } from "../../member/upkeep/size-fields.ts";
import { jwtTokens } from "../../node/auth/jwt-tokens.ts";
import { nodeClock } from "../../node/clock.ts";
import { probeInternals } from "../../node/internals.ts";
import type { NodeLogger } from "../../node/logger/logger.ts";
import { ETCD_METRICS } from "../../node/metrics/catalog.ts";
import { registerProcessMetrics } from "../../node/metrics/process.ts";
import { MetricsRegistry } from "../../node/metrics/registry.ts";
import { isSecure, urlTexts } from "../../node/net/urls.ts";
import { hidePasswords } from "../../node/process/hidden-passwords.ts";
import type { SignedTokens } from "../../ports/credentials.ts";
import type { Journal } from "../../ports/journal.ts";
import { Metronome } from "../../ports/metronome.ts";
import { HealthService } from "../../service/health.ts";
import { registerCertificates } from "../metrics/certificates.ts";
import { JournalMetrics } from "../metrics/journal.ts";
import { publicNames } from "../metrics/key-labels.ts";
import { registerMember, registerTransport } from "../metrics/member.ts";
import { registerPrefixes } from "../metrics/prefixes.ts";
import { registerVolumes } from "../metrics/volumes.ts";
import type { PeerNetwork } from "../peer/network.ts";
import { type AuditLog, auditExpiries, openAuditLog, registerAudit } from "./audit.ts";
import { ClientEdge, type ClientEdgeOptions, probeAddresses } from "./client-edge.ts";
import { ClientListeners } from "./client-listeners.ts";
import { withJournal } from "./journal.ts";
import { followMemoryLimit } from "./memory-limit.ts";
import { finishJoinIfMarked, openNetworkedMember } from "./networked-member.ts";
import { openPeers } from "./peers.ts";
import { keepOpen, type OpenServer } from "./reopening.ts";
import type { Server } from "./running-server.ts";
import { cannotStart, cannotStartFor, StartError } from "./start-error.ts";
import { openTracing } from "./tracing.ts";
import { nodeWorld } from "./world.ts";

/** Node itself takes a few hundred milliseconds to start, so a probe is answered within the first second. */
const EARLY_LISTEN_MILLIS = 400;

/** Rejects with a StartError if the server cannot start. */
export function startServer(
  config: Config,
  logger: NodeLogger,
  args: readonly string[],
  onTurnEnded?: () => void,
): Promise<Server> {
  const named = { ...config, name: replicaName(config, hostname) };
  // --force-new-cluster has had its effect at the first start.
  const again = { ...named, member: { ...named.member, forceNewCluster: false } };
  return keepOpen(
    async (isFirst) => {
      const audit = config.audit && (await openAuditLog(config.audit, named.name, logger));
      return withJournal(config, logger, (journal) =>
        startParts(isFirst ? named : again, logger, {
          args: hidePasswords(args),
          journal,
          audit,
          onTurnEnded,
        }),
      ).catch(async (error: unknown) => {
        await audit?.file.close();
        throw error;
      });
    },
    (error) => {
      if (!(error instanceof StartError)) throw error;
      logger.fatal(error.message, error.fields);
    },
  );
}

type Extras = {
  readonly args: readonly string[];
  readonly journal: Journal | undefined;
  readonly audit: AuditLog | undefined;
  readonly onTurnEnded: (() => void) | undefined;
};

async function startParts(
  given: Config,
  logger: NodeLogger,
  { args, journal, audit, onTurnEnded }: Extras,
): Promise<OpenServer> {
  const tracing = given.tracing === undefined ? undefined : await openTracing(given.tracing, logger);
  const metronome = new Metronome(nodeClock());
  const { metrics, processMetrics } = serverMetrics(given, metronome);
  const world = nodeWorld(given, logger, metrics, await signedTokens(given, logger));
  const tls = await clientTlsContext(given, logger).catch((error: unknown) =>
    cannotStartFor("listener failed", error),
  );
  const servesTls = tls !== undefined || given.listenPeerUrls.some(isSecure);
  const probed = probeInternals(logger.named("node/internals.ts"), metrics, servesTls);
  const removal = new Removal();
  const { peers, config } = await openPeers(given, logger, metrics, {
    onRemoved: () => removal.report(),
    audit: audit?.file,
    metronome,
  }).catch(cannotStart);
  // Check the addresses before the data directory is created, so that an invalid flag changes nothing.
  const listeners = await probeAddresses(config)
    .then(() => new ClientListeners({ config, memory: world.clientMemory, tls, metrics, logger }))
    .catch(async (error: unknown) => {
      await peers.close();
      return cannotStart(error);
    });
  const journalMetrics = journal && new JournalMetrics(journal, metrics);
  const { promise: damaged, resolve: onDamaged } = Promise.withResolvers<void>();
  const opening = openNetworkedMember(peers, config, logger, {
    ...world,
    clock: nodeClock(() => {
      processMetrics.turnEnded();
      onTurnEnded?.();
    }),
    metronome,
    auditExpiries: audit && auditExpiries(audit),
    journal: journalMetrics?.measured,
    onFatal: (error) => {
      if (!(error instanceof ReopenError)) return world.onFatal(error);
      logger.warn("reopening this member to replace its data", { why: error.fields["why"] });
      onDamaged();
    },
  });
  const member = await answeringProbes(opening, listeners, world.disk.exists(`${config.dataDir}/member`));
  removal.watch(member);
  warnOfLowMemory(member.replica);
  registerMember(metrics, member, world.clientMemory);
  registerPrefixes(metrics, member.replica, member.alarms.growth);
  world.shedCounts.register(metrics, publicNames(member.replica.applyContext.access));
  registerAudit(metrics, audit);
  registerCertificates(metrics, () => [...(tls?.expiries() ?? []), ...peers.certificateExpiries()]);
  const { engine } = member.replica;
  if (engine instanceof JournalEngine) journalMetrics?.observe(engine, config.journal!.durability);
  if (config.bootstrapDefragThresholdMegabytes > 0) skipDefragmentation(config, member.replica, logger);
  const health = new HealthService();
  const parts = { config, member, health, tls, metrics, processMetrics, logger, tracing, audit, args };
  const edge = await openEdge({ ...parts, listeners, memory: world.clientMemory }, peers);
  registerTransport(metrics, edge.grpc.stats, edge.gateway.traffic);
  const stopVolumes = await registerVolumes(metrics, { data: config.dataDir, wal: config.walDir });
  const following = followMemoryLimit(member.replica, world.clientMemory, metronome);
  processMetrics.serving();
  if (journal === undefined)
    void finishJoinIfMarked(member, world).catch((error: unknown) => member.replica.fatal(error));
  const ready = Promise.all([Promise.race([edge.publish(), removal.promise]), probed]).then(() =>
    announce(config, member.replica.localId, edge, logger.named("server/embed/server.ts")),
  );
  const close = async (): Promise<void> => {
    const fields = {
      name: config.name,
      "data-dir": config.dataDir,
      "advertise-peer-urls": urlTexts(config.advertisePeerUrls),
      "advertise-client-urls": edge.advertisedUrls,
    };
    logger.info("closing etcd server", fields);
    health.setServing(false);
    await edge.close();
    await tracing?.close();
    await member.close();
    await peers.close();
    await audit?.file.close();
    processMetrics.stop();
    stopVolumes();
    following.cancel();
    logger.info("closed etcd server", fields);
  };
  let closing: Promise<void> | undefined;
  return {
    member,
    metrics,
    ready: Promise.race([ready, outOfMemory(member.replica)]),
    damaged,
    removed: removal.promise,
    clientPorts: edge.clientPorts,
    // close() may be called twice: by a signal, and by the removal of the member.
    close: () => {
      closing ??= close();
      return closing;
    },
  };
}

/** Such a member may never publish itself. It still votes, so systemd must not kill it for a start that takes too long. */
function outOfMemory({ conditions }: Pick<Replica, "conditions">): Promise<void> {
  return new Promise((resolve) => {
    const check = (): void => {
      if (conditions.has("outOfMemory")) resolve();
    };
    conditions.changed.add(check);
    check();
  });
}

/** The metrics that exist before the member does. */
export function serverMetrics(
  config: Config,
  metronome?: Metronome,
): Pick<ClientEdgeOptions, "metrics" | "processMetrics"> {
  const metrics = new MetricsRegistry();
  metrics.declare(ETCD_METRICS);
  registerFeatureMetrics(metrics, config.featureGates);
  const processMetrics = registerProcessMetrics(metrics, metronome);
  return { metrics, processMetrics };
}

/** Opens the listeners early if a member takes long to read its data. A new member has none, and must join first. */
async function answeringProbes(
  opening: Promise<Member>,
  listeners: ClientListeners,
  hasData: Promise<boolean>,
): Promise<Member> {
  const isRestart = hasData.catch(() => false);
  let isOpening = true;
  const timer = setTimeout(async () => {
    // A failure is reported when the edge opens the listeners again.
    if ((await isRestart) && isOpening) await listeners.open().catch(() => undefined);
  }, EARLY_LISTEN_MILLIS);
  try {
    return await opening.finally(() => {
      isOpening = false;
      clearTimeout(timer);
    });
  } catch (error) {
    await listeners.close();
    throw error;
  }
}

/** Returns undefined if --auth-token is `simple`. */
export async function signedTokens(
  { authToken }: Config,
  logger: NodeLogger,
  wall?: () => number,
): Promise<SignedTokens | undefined> {
  const [kind, ...options] = authToken.split(",");
  if (kind !== "jwt") return undefined;
  const named = logger.named("node/auth/jwt-tokens.ts");
  return jwtTokens(options, named, wall).catch((error: unknown) => cannotStartFor("discovery failed", error));
}

/** Closes the member and the peer network if a socket cannot be opened. */
async function openEdge(options: ClientEdgeOptions, peers: PeerNetwork): Promise<ClientEdge> {
  let edge: ClientEdge | undefined;
  try {
    edge = new ClientEdge(options);
    await edge.listen();
    return edge;
  } catch (error) {
    await edge?.close();
    await options.member.close();
    await peers.close();
    return cannotStart(error);
  }
}

function warnOfLowMemory({ options: { memory, quotaBytes }, logger }: Replica): void {
  const needed = memoryForQuota(quotaBytes);
  if (memory === undefined || !Number.isFinite(quotaBytes) || memory.limitBytes >= needed) return;
  logger.warn(
    "the memory limit cannot hold the backend quota; small values will raise NOSPACE before it is reached",
    {
      "memory-limit": humanBytes(memory.limitBytes),
      "quota-size": humanBytes(quotaBytes),
      advice: `give this member ${Math.ceil(needed / 2 ** 20)} MiB of memory, or lower --quota-backend-bytes; see docs/sizing.md`,
    },
  );
}

/** Logs etcd's "Skipping defragmentation" line if --bootstrap-defrag-threshold-megabytes is set. */
function skipDefragmentation(config: Config, replica: Replica, logger: NodeLogger): void {
  const threshold = config.bootstrapDefragThresholdMegabytes * 1024 * 1024;
  logger.info("Skipping defragmentation", {
    ...sizeFields(databaseBytes(replica)),
    "bootstrap-defrag-threshold-bytes": threshold,
    "bootstrap-defrag-threshold": humanBytes(threshold),
  });
}

/**
 * Tracks whether the member was removed from its cluster. Peers can report the removal more than once, and
 * before the member is open.
 */
class Removal {
  readonly #announced = Promise.withResolvers<void>();
  readonly promise: Promise<void> = this.#announced.promise;
  #member: Member | undefined;
  #isReported = false;

  watch(member: Member): void {
    this.#member = member;
    member.departure.announced.add(this.#announced.resolve);
    if (this.#isReported) member.departure.announce();
  }

  report(): void {
    this.#isReported = true;
    this.#member?.departure.announce();
  }
}

/** Logs the startup lines that external tools wait for. */
function announce(config: Config, localId: MemberId, edge: ClientEdge, logger: NodeLogger): void {
  logger.info("now serving peer/client/metrics", {
    "local-member-id": hexId(localId),
    "initial-advertise-peer-urls": urlTexts(config.advertisePeerUrls),
    "listen-peer-urls": urlTexts(config.listenPeerUrls),
    "advertise-client-urls": edge.advertisedUrls,
    "listen-client-urls": urlTexts(config.listenClientUrls),
    "listen-metrics-urls": urlTexts(config.listenMetricsUrls),
  });
  edge.announce(logger);
}
