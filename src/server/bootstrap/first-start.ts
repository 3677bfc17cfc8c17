// Determines which cluster a member without data belongs to: a new or a running cluster, found by flags, DNS or v3
// discovery. This runs before the data directory is created, so a refused start changes nothing on disk.

import { readFile } from "node:fs/promises";
import { setTimeout as wait } from "node:timers/promises";
import { errorText } from "../../base/error-text.ts";
import type { ServiceClient } from "../../client/services/service-client.ts";
import type { Config, DiscoveryConfig } from "../../config/config.ts";
import { hexId } from "../../core/cluster/ids.ts";
import type { ClusterMember } from "../../core/cluster/membership.ts";
import { type InitialCluster, newCluster } from "../../member/membership/initial-cluster.ts";
import type { PeerClient } from "../../member/network/transport.ts";
import { requestTimeoutMillis } from "../../member/options.ts";
import { firstAddress, nameResolver } from "../../node/dns/resolver.ts";
import {
  doubleProblem,
  type InitialMembers,
  joinProblem,
  newClusterProblem,
} from "../../node/net/initial-members.ts";
import type { Names } from "../../node/net/same-urls.ts";
import { formatInitialCluster, parseInitialCluster } from "../../node/net/urls.ts";
import type { Digest } from "../../ports/digest.ts";
import type { Logger } from "../../ports/logger.ts";
import { bootstrapped, type Refusal } from "./bootstrapped.ts";
import { membersFromSrv } from "./dns-srv.ts";
import { joinCluster, remoteUrls } from "./join.ts";
import { discoverCluster } from "./v3-discovery.ts";

/** Timeout for checking with the other members whether this member has already been bootstrapped. */
const BOOTSTRAPPED_TIMEOUT_MILLIS = 1000;

export type FirstStartWorld = {
  readonly peers: PeerClient;
  readonly digest: Digest;
  readonly logger: Logger;
};

/** Returns the cluster, or the error that etcd logs as "discovery failed". */
export async function firstStart(
  config: Config,
  world: FirstStartWorld,
): Promise<InitialCluster | Refusal | string> {
  const names: Names = { lookup: firstAddress, wait, logger: world.logger };
  const members = await initialMembers(config, world.logger);
  if (typeof members === "string") return `error setting up initial cluster: ${members}`;
  if (config.initialClusterState === "existing") {
    const problem = joinProblem(config, members);
    if (problem !== undefined) return problem;
    const { learnersMax } = config.member;
    const { peers, logger } = world;
    return joinCluster(members, config.name, {
      peers,
      logger,
      names,
      learnersMax,
      dataDirectory: config.dataDir,
      requestTimeoutMillis: requestTimeoutMillis(config.member),
    });
  }
  const problem = await newClusterProblem(config, members, names);
  if (problem !== undefined) return problem;
  const { discovery } = config;
  const cluster = clusterOf(config, members, discovery?.token ?? config.initialClusterToken, world.digest);
  const running = await runningMembers(members, config.name, world.peers);
  // As in etcd: a member that has not published client URLs has never been ready, and may start again.
  const lost = running.find(({ id, clientUrls }) => id === cluster.localId && clientUrls.length > 0);
  if (lost !== undefined) return bootstrapped(lost, running, config.dataDir);
  return discovery === undefined ? cluster : discovered(config, discovery, cluster, world);
}

/** Returns the configured members. With v3 discovery, returns only this member; the others are discovered later. */
async function initialMembers(config: Config, logger: Logger): Promise<InitialMembers | string> {
  if (config.discovery !== undefined) return new Map([[config.name, config.advertisePeerUrls]]);
  const { discoverySrv } = config;
  let text = config.initialCluster;
  if (discoverySrv !== undefined) {
    const { name, advertisePeerUrls } = config;
    const question = { ...discoverySrv, name, advertisePeerUrls };
    const { pairs, error } = await membersFromSrv(
      question,
      { resolveSrv: (name) => nameResolver.services(name), lookup: firstAddress },
      logger,
    );
    if (error !== "") logger.warn("failed to resolve during SRV discovery", { error });
    if (pairs.length === 0) return error;
    for (const node of pairs) logger.info("got bootstrap from DNS for etcd-server", { node });
    text = pairs.join(",");
  }
  const parsed = parseInitialCluster(text);
  if (!parsed.ok) return parsed.error;
  if (discoverySrv !== undefined && !parsed.value.has(config.name))
    return `cannot find local etcd member "${config.name}" in SRV records`;
  return parsed.value;
}

function clusterOf(config: Config, members: InitialMembers, token: string, digest: Digest): InitialCluster {
  const texts = new Map([...members].map(([name, urls]) => [name, urls.map(({ text }) => text)]));
  return newCluster(texts, config.name, token, digest.sha1);
}

/**
 * Returns the member list of the cluster at these URLs, if one is running. The list is used to keep a member that lost
 * its disk from voting again under its old id.
 */
async function runningMembers(
  members: InitialMembers,
  name: string,
  peers: PeerClient,
): Promise<readonly ClusterMember[]> {
  const urls = remoteUrls(members, name);
  if (urls.length === 0) return [];
  try {
    return (await peers.members(urls, BOOTSTRAPPED_TIMEOUT_MILLIS)).members;
  } catch {
    return [];
  }
}

async function discovered(
  config: Config,
  discovery: DiscoveryConfig,
  alone: InitialCluster,
  { logger, digest }: FirstStartWorld,
): Promise<InitialCluster | string> {
  logger.info("Bootstrapping cluster using v3 discovery.");
  const pairs = formatInitialCluster(new Map([[config.name, config.advertisePeerUrls]]));
  const client = await discoveryClient(discovery);
  try {
    const { token } = discovery;
    const options = { client, token, requestTimeoutMillis: discovery.requestTimeoutMillis, logger, wait };
    const whole = parseInitialCluster(await discoverCluster(options, hexId(alone.localId), pairs));
    if (!whole.ok) return whole.error;
    const double = doubleProblem(whole.value);
    if (double !== undefined) return double.replace(/^initial/, "discovery");
    return clusterOf(config, whole.value, token, digest);
  } catch (error) {
    return errorText(error);
  } finally {
    client.close();
  }
}

async function discoveryClient(discovery: DiscoveryConfig): Promise<ServiceClient> {
  const { endpoints, insecureTransport, insecureSkipVerify, certFile, keyFile, caFile, user, password } =
    discovery;
  const read = (path: string): Promise<Buffer | undefined> =>
    path === "" ? Promise.resolve(undefined) : readFile(path);
  const [cert, key, ca] = await Promise.all([read(certFile), read(keyFile), read(caFile)]);
  // As in etcd's client, TLS files enable TLS even if --discovery-insecure-transport is true, which is its default.
  const filesGiven = [certFile, keyFile, caFile].some((path) => path !== "");
  const tls = {
    insecureSkipVerify,
    ...(cert === undefined ? {} : { cert, certFile }),
    ...(key === undefined ? {} : { key, keyFile }),
    ...(ca === undefined ? {} : { ca, caFile }),
  };
  // A member has no other use for the client, whose code would stay in its memory.
  const { ServiceClient } = await import("../../client/services/service-client.ts");
  return new ServiceClient({
    endpoints,
    dialTimeoutMillis: discovery.dialTimeoutMillis,
    keepaliveTimeMillis: discovery.keepaliveTimeMillis,
    keepaliveTimeoutMillis: discovery.keepaliveTimeoutMillis,
    ...(insecureTransport && !filesGiven ? {} : { tls }),
    ...(user === "" ? {} : { username: user, password }),
  });
}
