// What the `cairn member` commands need to know about the cluster around the local member, and the calls that change
// it. A command never chooses between two clusters that both serve.

import { errors } from "../../base/errors.ts";
import { RpcError } from "../../client/errors.ts";
import type { ServiceClient } from "../../client/services/service-client.ts";
import { hexId } from "../../core/cluster/ids.ts";
import { readJoinMarker } from "../../member/membership/join-marker.ts";
import { guardedDisk } from "../../node/guarded/disk.ts";
import { AlarmType } from "../../wire/generated/etcdserverpb.ts";
import { type Access, metricsAt, orProblem, releaseOf, withClient } from "../host/cluster/ask.ts";
import { withHealth } from "../host/cluster/ask-health.ts";
import { countsForQuorum, healthWarnings, successorAmong } from "../host/cluster/health.ts";
import { describePeers, type Listed, nameOf, numericId, type Peer, sharesUrl } from "../host/cluster/peer.ts";
import { type Cluster, clusterOf, ELECTION_MILLIS, isLeader, servingVoters } from "../host/cluster/rules.ts";
import { membersBehind, probe } from "../host/cluster/survey.ts";
import { knownFault } from "../host/cluster/versions.ts";
import { argv, commandOn } from "../host/command.ts";
import type { DirectoryFacts } from "../host/data-directory/facts.ts";
import { refuseReplica } from "../host/data-directory/guards.ts";
import { inspectDirectory } from "../host/data-directory/inspect.ts";
import { type Caller, doctorOn, isLocal, listedOf } from "../host/procedure/caller.ts";
import { checkRemoval } from "../host/procedure/checks.ts";
import { storedIn } from "../host/procedure/local-data.ts";
import { enforce, type Print, Refusal, type Step, waitUntil } from "../host/procedure/plan.ts";
import { type Procedure, type Reach, surveyCluster } from "../host/procedure/procedure.ts";
import type { Surroundings } from "../host/procedure/surroundings.ts";
import { type Contacts, contactsIn, isSilent } from "./contacts.ts";

export type Serving = Cluster & {
  readonly call: <T>(use: (client: ServiceClient) => Promise<T>) => Promise<T>;
};

/**
 * Waits for the command's turn, surveys the cluster and prints its members. The data directory is read only if the local
 * member does not serve.
 */
export async function lookAround(
  procedure: Procedure,
  facts?: DirectoryFacts,
  { showsReleases = false } = {},
): Promise<Surroundings & { readonly releases: ReadonlyMap<Peer, string | undefined> }> {
  const { local, access, print } = procedure;
  const isServing = facts === undefined && (await probe(listedOf(local), access)).members !== undefined;
  const stored = isServing ? [] : storedIn(facts ?? (await inspectDirectory(local))).members;
  // After an interrupted join, only the marker file still knows the other members.
  const marker = await readJoinMarker(guardedDisk(), local.dataDirectory).catch(() => undefined);
  const behind = await membersBehind(marker?.others ?? [], access);
  const look = async (): Promise<Peer[]> =>
    Promise.all(
      (await surveyCluster(procedure, [...stored, ...behind])).map((peer) => withHealth(peer, access)),
    );
  let peers = await look();
  while (await procedure.turn?.take(peers)) peers = await look();
  const releases = showsReleases ? await Promise.all(peers.map((peer) => releaseOf(access, peer))) : [];
  for (const line of describePeers(peers, releases)) print(line);
  for (const line of healthWarnings(peers)) print(line, "warning");
  for (const fault of new Set(peers.flatMap(({ status }) => knownFault(status?.version ?? "") ?? [])))
    print(`Warning: ${fault}.`, "warning");
  // Such a member would otherwise count as one without a quorum.
  const denied = peers.find(({ failure }) => failure?.kind === "login");
  if (denied !== undefined && !peers.some(({ state }) => state === "serving")) {
    procedure.record({ isDenied: true });
    throw new Refusal(
      `${nameOf(denied)} has authentication enabled (${denied.failure!.text}): give a user with the root role in --user`,
      procedure.again(procedure.invocation.flags.changed("user") ? [] : argv`--user=root`),
    );
  }
  return {
    releases: new Map(releases.map((release, at) => [peers[at]!, release])),
    own: peers.find((peer) => isLocal(peer, local)),
    others: peers.filter((peer) => !isLocal(peer, local)),
  };
}

/** The one cluster that `peers` serve, or undefined if none has a quorum. Members at `endpoints` come first. */
export function servingCluster(
  { local, access }: Reach,
  peers: readonly Peer[],
  endpoints: readonly string[] = [],
): Serving | undefined {
  const named = peers.filter((peer) => sharesUrl(peer.endpoints ?? [], endpoints));
  const cluster = clusterOf(named) ?? clusterOf(peers);
  if (cluster === undefined) return undefined;
  const { via, strangers } = cluster;
  if (strangers.length > 0)
    throw new Refusal(
      `${nameOf(via)} and ${nameOf(strangers[0]!)} serve different clusters. Find out which one has the right data, and name only its members in --endpoints`,
      doctorOn(local.name),
    );
  return { ...cluster, call: (use) => withClient(access, via.endpoint!, use) };
}

/** The ids of the members that have a CORRUPT alarm. */
export async function corruptMembers({ timeoutMillis }: Access, cluster: Serving): Promise<string[]> {
  // An alarm list needs a flush. Status does not, but only names the alarms that this member has applied.
  if (!countsForQuorum(cluster.via)) {
    const status = await cluster.call((client) => client.maintenance.status({ timeoutMillis }));
    return [...status.errors.join().matchAll(/memberID:(\d+)\s+alarm:CORRUPT/g)].map(([, id]) =>
      hexId(BigInt(id!)),
    );
  }
  const { alarms } = await cluster.call((client) => client.maintenance.alarmList({ timeoutMillis }));
  return alarms.filter(({ alarm }) => alarm === AlarmType.CORRUPT).map((alarm) => hexId(alarm.memberId));
}

/** etcd rejects a membership change until the members have been connected for five seconds. */
const CHANGE_SECONDS = 30;
const NOT_YET = [errors.unhealthy, errors.memberNotEnoughStarted, errors.leaderChanged, errors.noLeader];

/** Repeats a membership change while the cluster rejects it for a reason that passes. */
export async function change<T>(
  cluster: Serving,
  call: (client: ServiceClient) => Promise<T>,
  report: Print,
  ...alsoPassing: typeof NOT_YET
): Promise<T> {
  let result: T | RpcError | undefined;
  await waitUntil(
    async () => {
      result = await orProblem(cluster.call(call));
      if (!(result instanceof RpcError)) return undefined;
      const error = result;
      if (![...NOT_YET, ...alsoPassing].some((known) => error.is(known))) throw error;
      return `the cluster rejects the change (${result.message})`;
    },
    CHANGE_SECONDS,
    report,
  );
  return result as T;
}

/** Throws a Refusal if `member` may be serving. The others notice a machine that has just died only after a few seconds. */
export async function requireRemovable(
  caller: Caller & Pick<Procedure, "access" | "print">,
  member: Listed,
  peers: readonly Peer[],
  cluster: Cluster,
): Promise<void> {
  const peer = peers.find(({ peerUrls }) => sharesUrl(peerUrls, member.peerUrls));
  const serving = servingVoters(peers, cluster);
  const read = async (): Promise<Contacts | undefined> =>
    contactsIn(
      member.id,
      await Promise.all(serving.map(({ endpoint }) => metricsAt(endpoint!, caller.access))),
    );
  const first = await read();
  let last = first;
  const names = (): string[] | undefined => last?.connected.map((at) => nameOf(serving[at]!));
  const connection = async (waitedMillis: number): Promise<string | undefined> => {
    if (!last?.connected.length || peer?.status !== undefined || waitedMillis >= ELECTION_MILLIS)
      return undefined;
    last = await read();
    return `${nameOf(member)} is connected to ${names()?.join(", ") || "no member"}`;
  };
  await waitUntil(connection, Infinity, caller.print);
  enforce(
    checkRemoval(caller, member, peer, cluster, last !== first && isSilent(first, last) ? [] : names()),
  );
}

export function removeStep({ timeoutMillis }: Access, cluster: Serving, member: Listed): Step {
  return {
    text: `Remove member ${member.id} (${member.name || "never started"}) from the cluster.`,
    pointOfNoReturn: "after",
    run: async (report) =>
      void (await change(
        cluster,
        (client) => client.cluster.memberRemove(numericId(member.id), { timeoutMillis }),
        report,
      )),
  };
}

/** A leader that is simply stopped would cost the clients an election timeout. */
export function handOverSteps({ access, local }: Reach, { own, others }: Surroundings): Step[] {
  if (own?.state !== "serving" || !isLeader(own)) return [];
  const successor = successorAmong(
    others.filter(({ status }) => status?.leader === own.id && status.clusterId === own.status!.clusterId),
  );
  if (successor === undefined) return [];
  const transfer = (): Promise<void> =>
    withClient(access, own.endpoint!, async ({ maintenance }) => {
      const { timeoutMillis } = access;
      if ((await maintenance.status({ timeoutMillis })).leader === numericId(own.id))
        await maintenance.moveLeader(numericId(successor.id), { timeoutMillis });
    });
  const run: Step["run"] = async (report) => {
    const result = await orProblem(transfer());
    if (!(result instanceof RpcError)) return;
    // It must remain possible to stop a broken leader.
    if (countsForQuorum(own)) throw result;
    report(`The transfer failed (${result.message}), so the others will elect a leader.`);
  };
  return [{ text: `Transfer the leadership from ${local.name} to ${nameOf(successor)}.`, run }];
}

const FOR_REPLICAS =
  "Replicas have no membership to change: each rebuilds a damaged or missing directory when it starts. If the database has lost rows, keep all directories and see cairn journal recover --help";

/** An empty directory does not show whether the member is a replica, so the others are asked too. */
export async function refuseJournal({ local, access }: Reach, peers: readonly Peer[] = []): Promise<void> {
  refuseReplica(local, FOR_REPLICAS);
  if (await areReplicas(access, peers))
    throw new Refusal(
      `the cluster's data is in PostgreSQL. ${FOR_REPLICAS}`,
      commandOn(local.name, argv`cairn journal status`),
    );
}

export async function areReplicas(access: Access, peers: readonly Peer[]): Promise<boolean> {
  const pages = await Promise.all(
    peers.flatMap(({ endpoint }) => (endpoint === undefined ? [] : metricsAt(endpoint, access))),
  );
  return pages.some((page) => /^cairn_journal_info/m.test(page));
}
