// What the `cairn member` commands need to know about the cluster around the local member, and the calls that change
// it. A command never chooses between two clusters that both serve.
import { RpcError } from "../../client/errors.ts";
import type { ServiceClient } from "../../client/services/service-client.ts";
import { hexId } from "../../core/cluster/ids.ts";
import { quorumOf } from "../../core/cluster/quorum.ts";
import { readHealMarker } from "../../member/upkeep/heal-marker.ts";
import { nodeDisk } from "../../node/disk.ts";
import type { DirectoryFacts } from "../host/data-directory/facts.ts";
import { refuseReplica } from "../host/data-directory/guards.ts";
import { inspectDirectory } from "../host/data-directory/inspect.ts";
import { type Next, type Print, Refusal, type Step, waitUntil } from "../host/procedure/plan.ts";
import { isLocal, listedOf, type Procedure, surveyCluster } from "../host/procedure/procedure.ts";
import {
  describePeers,
  endpointsBehind,
  type Listed,
  memberAt,
  metricsAt,
  nameOf,
  orProblem,
  type Peer,
  probe,
  sharesUrl,
  votersOf,
  withClient,
} from "../host/procedure/survey.ts";

/** A cluster that has a quorum, as one of its voters reports it. */
export type Serving = {
  readonly id: bigint;
  readonly members: readonly Listed[];
  /** The member through which it is reached. */
  readonly via: Peer;
  readonly call: <T>(use: (client: ServiceClient) => Promise<T>) => Promise<T>;
};

export type Surroundings = {
  readonly own: Peer | undefined;
  readonly others: readonly Peer[];
};

const NEEDS_LOGIN = /user name is empty|permission denied|authentication failed/;

/** Surveys the cluster and prints its members. The data directory is read only if the local member does not serve. */
export async function lookAround(procedure: Procedure, facts?: DirectoryFacts): Promise<Surroundings> {
  const { local, access, print } = procedure;
  const isServing = facts === undefined && (await probe(listedOf(local), access)).members !== undefined;
  const stored = isServing ? [] : ((facts ?? (await inspectDirectory(local))).members ?? []);
  // After an interrupted join, only the marker file still knows the other members.
  const marker = await readHealMarker(nodeDisk(), local.dataDirectory).catch(() => undefined);
  const behind = await endpointsBehind(marker?.others ?? [], access);
  const peers = await surveyCluster(procedure, [...stored, ...behind.map(memberAt)]);
  for (const line of describePeers(peers)) print(line);
  // Such a member would otherwise count as one without a quorum.
  const denied = peers.find(({ problem }) => NEEDS_LOGIN.test(problem ?? ""));
  if (denied !== undefined && !peers.some(({ state }) => state === "serving"))
    throw new Refusal(
      `${nameOf(denied)} has authentication enabled (${denied.problem}): give a user with the root role in --user. Nothing was changed`,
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
  const voters = peers.filter(({ state, members }) => state === "serving" && members !== undefined);
  const named = voters.filter(({ clientUrls, endpoint }) => sharesUrl([endpoint!, ...clientUrls], endpoints));
  const candidates = named.length > 0 ? named : voters;
  const [via] = candidates.toSorted((a, b) => Number(isLeader(b)) - Number(isLeader(a)));
  if (via === undefined) return undefined;
  const id = via.status!.header!.clusterId;
  const cluster = { id, members: via.members!, via };
  const stranger = candidates.find(
    (peer) => !belongsTo(peer, cluster) || (peer !== via && peer.id === via.id),
  );
  if (stranger !== undefined)
    throw new Refusal(
      `${nameOf(via)} and ${nameOf(stranger)} serve different clusters. Find out which one has the right data, and name only its members in --endpoints. Nothing was changed`,
      { on: again().on, command: "cairn doctor" },
    );
  return { ...cluster, call: (use) => withClient(access, via.endpoint!, use) };
}

/** Equal ids are not enough: members that were bootstrapped again from the same flags get the same ids. */
export function belongsTo(
  { status, members }: Peer,
  cluster: Pick<Serving, "id" | "members" | "via">,
): boolean {
  return (
    status?.header?.clusterId === cluster.id &&
    cluster.members.some(({ id }) => id === status.header!.memberId) &&
    (members?.some(({ id }) => id === cluster.via.id) ?? true)
  );
}

export function isLeader({ status }: Peer): boolean {
  return status !== undefined && status.leader === status.header!.memberId;
}

/** The voters among `peers` that serve in this cluster. */
export function servingVoters(peers: readonly Peer[], cluster: Serving): Peer[] {
  return peers.filter((peer) => peer.state === "serving" && !peer.isLearner && belongsTo(peer, cluster));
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
  const listed = others.filter(({ id }) => serving?.members?.some((member) => member.id === id) ?? true);
  const endpoint = local.clientUrls[0] === undefined ? "" : ` --endpoints=${local.clientUrls[0]}`;
  const known = listed.flatMap((peer) => {
    if (peer.isLearner) return there(nameOf(peer), `member join${endpoint} --apply`);
    return peer.state === "stopped" ? there(nameOf(peer), "member start --apply") : [];
  });
  const isUnexplained = listed.some(({ state }) => state === "waiting" || state === "unreachable");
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
    text: `Remove member ${hexId(member.id)} (${member.name || "never started"}) from the cluster.`,
    run: async (report) =>
      void (await change(
        cluster,
        (client) => client.cluster.memberRemove(member.id, { timeoutMillis }),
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
      status!.header!.clusterId === own.status!.header!.clusterId,
  );
  if (successor === undefined) return [];
  const run = (): Promise<void> =>
    withClient(access, own.endpoint!, async ({ maintenance }) => {
      const { timeoutMillis } = access;
      if ((await maintenance.status({ timeoutMillis })).leader === own.id)
        await maintenance.moveLeader(successor.id, { timeoutMillis });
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
    throw new Refusal(`the cluster's data is in PostgreSQL. ${FOR_REPLICAS}. Nothing was changed`, {
      on: local.name,
      command: "cairn journal status",
    });
}
