// What the `cairn member` commands need to know about the cluster around the local member, and the calls that change
// it. A command never chooses between two clusters that both serve.

import { RpcError } from "../../client/errors.ts";
import type { ServiceClient } from "../../client/services/service-client.ts";
import { quorumOf } from "../../core/cluster/quorum.ts";
import { readHealMarker } from "../../member/upkeep/heal-marker.ts";
import { nodeDisk } from "../../node/disk.ts";
import { metricsAt, orProblem, withClient } from "../host/cluster/ask.ts";
import {
  describePeers,
  type Listed,
  nameOf,
  numericId,
  type Peer,
  publicUrl,
  sharesUrl,
} from "../host/cluster/peer.ts";
import { type Cluster, clusterOf, isLeader, servingVoters, votersOf } from "../host/cluster/rules.ts";
import { membersBehind, probe } from "../host/cluster/survey.ts";
import type { DirectoryFacts } from "../host/data-directory/facts.ts";
import { refuseReplica } from "../host/data-directory/guards.ts";
import { inspectDirectory } from "../host/data-directory/inspect.ts";
import { storedIn } from "../host/procedure/local-data.ts";
import { type Next, type Print, Refusal, type Step, waitUntil } from "../host/procedure/plan.ts";
import { isLocal, listedOf, type Procedure, surveyCluster } from "../host/procedure/procedure.ts";

export type Serving = Cluster & {
  readonly call: <T>(use: (client: ServiceClient) => Promise<T>) => Promise<T>;
};

export type Surroundings = {
  readonly own: Peer | undefined;
  readonly others: readonly Peer[];
};

/** Surveys the cluster and prints its members. The data directory is read only if the local member does not serve. */
export async function lookAround(procedure: Procedure, facts?: DirectoryFacts): Promise<Surroundings> {
  const { local, access, print } = procedure;
  const isServing = facts === undefined && (await probe(listedOf(local), access)).members !== undefined;
  const stored = isServing ? [] : storedIn(facts ?? (await inspectDirectory(local))).members;
  // After an interrupted join, only the marker file still knows the other members.
  const marker = await readHealMarker(nodeDisk(), local.dataDirectory).catch(() => undefined);
  const behind = await membersBehind(marker?.others ?? [], access);
  const peers = await surveyCluster(procedure, [...stored, ...behind]);
  for (const line of describePeers(peers)) print(line);
  // Such a member would otherwise count as one without a quorum.
  const denied = peers.find(({ failure }) => failure?.kind === "login");
  if (denied !== undefined && !peers.some(({ state }) => state === "serving"))
    throw new Refusal(
      `${nameOf(denied)} has authentication enabled (${denied.failure!.text}): give a user with the root role in --user`,
      procedure.again(...(procedure.invocation.flags.changed("user") ? [] : ["--user=root"])),
    );
  return {
    own: peers.find((peer) => isLocal(peer, local)),
    others: peers.filter((peer) => !isLocal(peer, local)),
  };
}

/** The one cluster that `peers` serve, or undefined if none has a quorum. Members named in --endpoints come first. */
export function servingCluster(
  { endpoints, access, again }: Procedure,
  peers: readonly Peer[],
): Serving | undefined {
  const named = peers.filter((peer) => sharesUrl(peer.endpoints ?? [], endpoints));
  const cluster = clusterOf(named) ?? clusterOf(peers);
  if (cluster === undefined) return undefined;
  const { via, strangers } = cluster;
  if (strangers.length > 0)
    throw new Refusal(
      `${nameOf(via)} and ${nameOf(strangers[0]!)} serve different clusters. Find out which one has the right data, and name only its members in --endpoints`,
      { on: again().on, command: "cairn doctor" },
    );
  return { ...cluster, call: (use) => withClient(access, via.endpoint!, use) };
}

export function allPeers({ own, others }: Surroundings): Peer[] {
  return own === undefined ? [...others] : [own, ...others];
}

export function hasQuorumWithoutLocal({ others }: Surroundings, cluster: Serving): boolean {
  return servingVoters(others, cluster).length >= quorumOf(votersOf(cluster.members).length);
}

export const IF_MOST_ARE_LOST =
  'If most members have lost their data, run "cairn restore --from-member" on the node that still has it';

/** The ways to a quorum: starting the stopped members loses nothing, so that comes first. */
export function waysToQuorum({ there, local }: Procedure, others: readonly Peer[]): Next[] {
  const stopped = others.filter(({ state }) => state === "stopped");
  if (stopped.length > 0) return stopped.map((peer) => there(nameOf(peer), "member start --apply"));
  return [{ on: local.name, command: "cairn doctor" }];
}

/**
 * What the other members of a serving cluster still need. A command that was run on the wrong node has little to do, and
 * must not report that nothing is left.
 */
export function needsOf({ there, local }: Procedure, others: readonly Peer[]): Next[] {
  const serving = others.find(({ state, members }) => state === "serving" && members !== undefined);
  const current = others.filter(({ id }) => serving?.members?.some((member) => member.id === id) ?? true);
  const endpoint = local.clientUrls.length === 0 ? "" : ` --endpoints=${publicUrl(local)}`;
  const known = current.flatMap((peer) => {
    if (peer.isLearner) return there(nameOf(peer), `member join${endpoint} --apply`);
    return peer.state === "stopped" ? there(nameOf(peer), "member start --apply") : [];
  });
  const isUnexplained = current.some(({ state }) => state === "waiting" || state === "unreachable");
  return known.length === 0 && isUnexplained ? [{ on: local.name, command: "cairn doctor" }] : known;
}

/** etcd rejects a membership change until the members have been connected for five seconds. */
const CHANGE_SECONDS = 30;
const NOT_YET = /unhealthy cluster|not enough started members|leader changed|no leader/;

/** Repeats a membership change while the cluster rejects it for a reason that passes. */
export async function change<T>(
  cluster: Serving,
  call: (client: ServiceClient) => Promise<T>,
  report: Print,
  alsoPassing?: RegExp,
): Promise<T> {
  let result: T | RpcError | undefined;
  await waitUntil(
    async () => {
      result = await orProblem(cluster.call(call));
      if (!(result instanceof RpcError)) return undefined;
      if (!NOT_YET.test(result.message) && !alsoPassing?.test(result.message)) throw result;
      return `the cluster rejects the change (${result.message})`;
    },
    CHANGE_SECONDS,
    report,
  );
  return result as T;
}

export function removeStep({ access }: Procedure, cluster: Serving, member: Listed): Step {
  const { timeoutMillis } = access;
  return {
    text: `Remove member ${member.id} (${member.name || "never started"}) from the cluster.`,
    run: async (report) =>
      void (await change(
        cluster,
        (client) => client.cluster.memberRemove(numericId(member.id), { timeoutMillis }),
        report,
      )),
  };
}

/** A leader that is simply stopped would cost the clients an election timeout. */
export function handOverSteps({ access, local }: Procedure, { own, others }: Surroundings): Step[] {
  if (own?.state !== "serving" || !isLeader(own)) return [];
  const successor = others.find(
    ({ state, isLearner, status }) =>
      state === "serving" &&
      !isLearner &&
      status!.leader === own.id &&
      status!.clusterId === own.status!.clusterId,
  );
  if (successor === undefined) return [];
  const run = (): Promise<void> =>
    withClient(access, own.endpoint!, async ({ maintenance }) => {
      const { timeoutMillis } = access;
      if ((await maintenance.status({ timeoutMillis })).leader === numericId(own.id))
        await maintenance.moveLeader(numericId(successor.id), { timeoutMillis });
    });
  return [{ text: `Transfer the leadership from ${local.name} to ${nameOf(successor)}.`, run }];
}

const FOR_REPLICAS =
  "Replicas have no membership to change: each rebuilds a damaged or missing directory when it starts. If the database has lost rows, keep all directories and see cairn journal recover --help";

/** An empty directory does not show whether the member is a replica, so the others are asked too. */
export async function refuseJournal(
  { local, access }: Procedure,
  peers: readonly Peer[] = [],
): Promise<void> {
  refuseReplica(local, FOR_REPLICAS);
  const pages = await Promise.all(
    peers.flatMap(({ endpoint }) => (endpoint === undefined ? [] : metricsAt(endpoint, access))),
  );
  if (pages.some((page) => /^cairn_journal_info/m.test(page)))
    throw new Refusal(`the cluster's data is in PostgreSQL. ${FOR_REPLICAS}`, {
      on: local.name,
      command: "cairn journal status",
    });
}
