// Injects faults into a test cluster; types.ts documents each fault. Faults act inside the members, so no credentials
// are needed.

import { type EtcdError, errors } from "../base/errors.ts";
import { knownOptions } from "../client/arguments.ts";
import { RequestField } from "../member/requests/request.ts";
import { encodeCompactionRequest } from "../wire/generated/etcdserverpb.ts";
import type { Clients } from "./clients.ts";
import type { Cluster } from "./cluster.ts";
import { checkMillis } from "./plan.ts";
import type { CairnMember, Faults } from "./types.ts";

export function faultsOf(cluster: Cluster, clients: Clients): Faults {
  const { hosts, links, refusals } = cluster;
  return {
    partition(...members) {
      const some = members.map((member) => cluster.hostOf(member).plan.cluster.localId);
      const others = hosts.map((host) => host.plan.cluster.localId).filter((id) => !some.includes(id));
      if (some.length === 0 || others.length === 0)
        throw new RangeError(
          "a partition needs members on both sides; to isolate a client, use faults.isolate(client)",
        );
      links.partition(some, others);
    },
    disconnect(client) {
      if (client !== undefined) clients.linkOf(client).disconnect();
      else for (const host of hosts) host.disconnect();
    },
    isolate: (client) => clients.linkOf(client).isolate(),
    slowDisk(millis, member) {
      checkMillis(millis);
      for (const host of member === undefined ? hosts : [cluster.hostOf(member)]) host.flushes.set(millis);
    },
    refuseWrites: (options = {}) =>
      refusals.add(knownOptions("refuseWrites", options, { times: true, prefix: true, error: true })),
    compact: (revision) => compact(cluster, revision),
    changeLeader: (to) => changeLeader(cluster, to),
    heal() {
      links.heal();
      clients.heal();
      refusals.clear();
      for (const host of hosts) host.flushes.set(0);
    },
  };
}

async function compact(cluster: Cluster, wanted: number | undefined): Promise<number> {
  const { replica } = cluster.hostOf(await cluster.leader()).member!;
  const revision = wanted ?? replica.store.currentRevision;
  const results: (EtcdError | undefined)[] = [];
  replica.proposer.propose(RequestField.Compaction, encodeCompactionRequest({ revision, physical: false }), {
    applied: ({ error }) => void results.push(error),
    failed: (error) => void results.push(error),
  });
  await cluster.until("the compaction was not applied", () => results.length > 0);
  const [error] = results;
  if (error === undefined || error === errors.compacted) return revision;
  throw new Error(`cannot compact at revision ${revision}: ${error.message}`);
}

async function changeLeader(cluster: Cluster, to: CairnMember | undefined): Promise<CairnMember> {
  const from = await cluster.leader();
  const target = to ?? cluster.members.find((member) => member !== from && cluster.hostOf(member).hasQuorum);
  if (target === undefined) throw new Error("no other member can lead; use startCairn({ members: 3 })");
  const host = cluster.hostOf(target);
  if (!host.hasQuorum)
    throw new Error(`${target.name} is down or partitioned; start it or call faults.heal()`);
  const ask = (): boolean => {
    if (host.member?.replica.lessor.isPrimary === true) return true;
    // raft abandons a transfer after an election timeout, and ignores the request while one is in progress.
    for (const { member } of cluster.hosts)
      if (member?.replica.engine.isLeader === true)
        member.replica.engine.transferLeader(host.plan.cluster.localId);
    return false;
  };
  ask();
  await cluster.until(`${target.name} did not become the leader`, ask);
  return target;
}
