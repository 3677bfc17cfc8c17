// A cluster in memory, as the `cairn member` commands see it through the network. It follows etcd's rules, and asserts
// at each change that the change is safe. It must never use the commands' own checks to decide that.
import assert from "node:assert/strict";
import { memberId } from "../../../base/brand.ts";
import { crc32c } from "../../../base/crc32c.ts";
import { errors } from "../../../base/errors.ts";
import { PEER_HEADERS } from "../../../base/peer-headers.ts";
import type { GetOptions } from "../../../client/services/kv.ts";
import type { ServiceClient } from "../../../client/services/service-client.ts";
import type { HttpAnswer } from "../../../client/transport/http-get.ts";
import { hexId } from "../../../core/cluster/ids.ts";
import type { ClusterMember } from "../../../core/cluster/membership.ts";
import { encodeMember } from "../../../storage/etcdfile/member-json.ts";
import { AlarmType } from "../../../wire/generated/etcdserverpb.ts";
import type { Network } from "../../host/cluster/ask.ts";
import { History, rpcError } from "../../host/testing/history.ts";

export const CLUSTER_ID = 0xcn;

/**
 * - stopped: the machine refuses connections.
 * - off: the machine does not respond.
 * - hidden: the member runs, but a firewall hides it from the command.
 * - stalled: the member responds, but its disk hangs.
 */
export type State = "up" | "stopped" | "off" | "hidden" | "stalled";

export type Node = {
  readonly name: string;
  host: string;
  id: bigint;
  clusterId: bigint;
  state: State;
  server: "etcd" | "cairn";
  minor: number;
  /** Undefined while the member follows the cluster's history. */
  history: History | undefined;
};

export const peerUrlOf = (host: string): string => `http://${host}:2380`;
export const clientUrlOf = (host: string): string => `http://${host}:2379`;
export const runs = ({ state }: Node): boolean => state !== "stopped" && state !== "off";

export function entryOf({ id, name, host }: Node): ClusterMember {
  return {
    id: memberId(id),
    name,
    peerUrls: [peerUrlOf(host)],
    clientUrls: [clientUrlOf(host)],
    isLearner: false,
  };
}

export class MemoryCluster {
  readonly nodes: Node[];
  members: ClusterMember[];
  readonly history = new History();
  hasUsers = false;
  /** The ids of the members with a CORRUPT alarm. */
  readonly corrupt = new Set<bigint>();
  minor = 7;
  /** True if the members are replicas on PostgreSQL. */
  hasJournal = false;
  /** This node leads whenever it can. */
  favourite: Node;
  /** Every change, in order. */
  readonly actions: string[] = [];
  /** Called after each change. It may throw, which interrupts the command. */
  onAction: (action: string) => void = () => {};
  /** The next membership changes fail with these errors. */
  readonly rejections: Error[] = [];
  #lastId = 0x100n;
  #heartbeats = 0;

  /** The nodes are named a, b, c and so on. */
  constructor(states: readonly State[]) {
    this.nodes = states.map((state, at) => ({
      ...{ name: "abcde"[at]!, host: `10.0.0.${at + 1}`, id: BigInt(0xa1 + at), clusterId: CLUSTER_ID },
      ...{ state, server: "cairn", minor: 7, history: undefined },
    }));
    this.members = this.nodes.map(entryOf);
    this.favourite = this.nodes.at(-1)!;
    for (const key of ["one", "two", "three"]) this.history.write({ key, value: key });
  }

  get voters(): ClusterMember[] {
    return this.members.filter(({ isLearner }) => !isLearner);
  }

  /** The voters that can store a write. */
  get working(): Node[] {
    return this.nodes.filter(
      (node) => runs(node) && node.state !== "stalled" && this.entry(node)?.isLearner === false,
    );
  }

  get leader(): Node | undefined {
    const { working } = this;
    if (2 * working.length <= this.voters.length) return undefined;
    return working.includes(this.favourite) ? this.favourite : working.at(-1);
  }

  entry(node: Node): ClusterMember | undefined {
    return this.members.find(({ id }) => id === node.id && node.clusterId === CLUSTER_ID);
  }

  edit(id: bigint, changes: Partial<ClusterMember>): void {
    assert.ok(
      this.members.some((member) => member.id === id),
      `there is no member ${hexId(id)}`,
    );
    this.members = this.members.map((member) => (member.id === id ? { ...member, ...changes } : member));
  }

  record(action: string): void {
    this.actions.push(action);
    this.onAction(action);
  }

  readonly network: Network = {
    connect: ({ endpoints }) => this.#client(endpoints[0]!),
    dial: async (url) => {
      if (this.#at(url) !== undefined) return { isOpen: true };
      const node = this.nodes.find(({ host }) => url.includes(`/${host}:`));
      const kind = node === undefined || node.state === "stopped" ? "refused" : "silent";
      return { isOpen: false, failure: { kind, text: kind } };
    },
    httpGet: async (url) => {
      const node = this.#at(url);
      return node === undefined ? { ok: false, error: "connection refused" } : this.#page(node, url);
    },
  };

  #at(url: string): Node | undefined {
    return this.nodes.find(
      ({ host, state }) => url.includes(`/${host}:`) && (state === "up" || state === "stalled"),
    );
  }

  /** A member of another cluster is that cluster's only member. */
  #view(node: Node): { members: readonly ClusterMember[]; leader: bigint; history: History } {
    const history = node.history ?? this.history;
    if (node.clusterId !== CLUSTER_ID) return { members: [entryOf(node)], leader: node.id, history };
    return { members: this.members, leader: (this.entry(node) && this.leader?.id) ?? 0n, history };
  }

  #page(node: Node, url: string): HttpAnswer {
    const { members, leader } = this.#view(node);
    let body = `{"etcdcluster":"3.${this.minor}.0"}`;
    if (url.endsWith("/members")) body = `[${members.map(encodeMember)}]`;
    if (url.endsWith("/metrics"))
      body = [
        `etcd_server_has_leader ${Number(leader !== 0n)}`,
        `etcd_server_is_leader ${Number(leader === node.id)}`,
        node.server === "cairn" ? "cairn_up 1" : "",
        this.hasJournal ? "cairn_journal_info 1" : "",
        ...this.nodes
          .filter((other) => other !== node && runs(other) && other.clusterId === node.clusterId)
          .flatMap(({ id }) => [
            `etcd_network_active_peers{Local="${hexId(node.id)}",Remote="${hexId(id)}"} 1`,
            `etcd_network_peer_received_bytes_total{From="${hexId(id)}"} ${this.#heartbeats++}`,
          ]),
      ].join("\n");
    const isStalled = node.state === "stalled";
    const headers =
      isStalled && node.server === "cairn" ? { [PEER_HEADERS.conditions.name]: "diskStalled" } : {};
    const code = isStalled && url.endsWith("/downgrade/enabled") ? 500 : 200;
    return { ok: true, code, headers, body, millis: 1, date: undefined, sentAt: 0, receivedAt: 0 };
  }

  #client(endpoint: string): ServiceClient {
    const read =
      <A extends unknown[]>(respond: (node: Node, ...args: A) => object | undefined) =>
      async (...args: A) => {
        const node = this.#at(endpoint);
        if (node === undefined) throw rpcError(errors.timeout);
        const header = {
          clusterId: node.clusterId,
          memberId: node.id,
          revision: this.#view(node).history.revision,
        };
        return { header: { ...header, raftTerm: 2 }, ...respond(node, ...args) };
      };
    const write = <A extends unknown[]>(respond: (...args: A) => object | undefined) =>
      read((node, ...args: A) => {
        if (this.#view(node).leader === 0n || node.state === "stalled") throw rpcError(errors.timeout);
        return respond(...args);
      });
    const change = <A extends unknown[]>(respond: (...args: A) => object | undefined) =>
      write((...args: A) => {
        if (this.rejections.length > 0) throw this.rejections.shift();
        return respond(...args);
      });
    const viewOf = (node: Node, { serializable }: GetOptions) => {
      if (!serializable && this.#view(node).leader === 0n) throw rpcError(errors.noLeader);
      return this.#view(node);
    };
    const status = (node: Node) => ({
      ...{ leader: this.#view(node).leader, version: `3.${node.minor}.0`, dbSize: 1, raftIndex: 100 },
      isLearner: this.entry(node)?.isLearner ?? false,
      errors: [...this.corrupt].map((id) => `memberID:${id} alarm:CORRUPT`),
    });
    const hashKv = (node: Node, revision: number) => {
      const events = this.#view(node).history.between(1, revision);
      return { hash: crc32c(Buffer.concat(events.map(({ kv }) => kv!.key))), compactRevision: -1 };
    };
    return {
      close: () => {},
      kv: {
        get: read((node, _: unknown, options: GetOptions) => viewOf(node, options).history.range(options)),
      },
      auth: { status: read(() => ({ enabled: this.hasUsers, authRevision: 1 })) },
      lease: { list: read(() => ({ leases: [] })) },
      cluster: {
        memberList: read((node, options: GetOptions) => ({ members: viewOf(node, options).members })),
        memberAdd: change((urls: string[], options: { isLearner?: boolean }) => this.#add(urls, options)),
        memberRemove: change((id: bigint) => void this.#remove(id)),
        memberPromote: change((id: bigint) => void this.#promote(id)),
        memberUpdate: change((id: bigint, peerUrls: string[]) => {
          this.edit(id, { peerUrls });
          return void this.record("update");
        }),
      },
      maintenance: {
        status: read(status),
        hashKv: read(hashKv),
        alarmList: write(() => ({
          alarms: [...this.corrupt].map((id) => ({ memberId: id, alarm: AlarmType.CORRUPT })),
        })),
        alarmDisarm: write((id: bigint) => void this.#disarm(id)),
        moveLeader: write((id: bigint) => void this.#transfer(id)),
        downgrade: write((_: unknown, version: string) => {
          assert.equal(version, `3.${--this.minor}`, "the version falls by one minor version at a time");
          return void this.record("downgrade");
        }),
      },
    } as unknown as ServiceClient;
  }

  #add(peerUrls: string[], { isLearner = false }): object {
    assert.ok(isLearner, "a new voter that has not started endangers the quorum");
    assert.ok(!this.members.some((member) => member.peerUrls[0] === peerUrls[0]), "the peer URL is taken");
    const member = { id: memberId(++this.#lastId), name: "", peerUrls, clientUrls: [], isLearner };
    this.members = [...this.members, member];
    this.record("add");
    return { member };
  }

  #remove(id: bigint): void {
    const node = this.nodes.find((each) => each.id === id && this.entry(each) !== undefined);
    assert.ok(node === undefined || !runs(node), "a running member was removed");
    assert.ok(
      this.members.some((member) => member.id === id),
      "an unknown member was removed",
    );
    this.members = this.members.filter((member) => member.id !== id);
    this.record(`remove ${hexId(id)}`);
  }

  #promote(id: bigint): void {
    assert.equal(
      this.nodes.find((node) => node.id === id)?.state,
      "up",
      "a learner that cannot write was promoted",
    );
    this.edit(id, { isLearner: false });
    this.record("promote");
  }

  #disarm(id: bigint): void {
    assert.ok(!this.members.some((member) => member.id === id), "the alarm of a current member was disarmed");
    this.corrupt.delete(id);
    this.record("disarm");
  }

  #transfer(id: bigint): void {
    const successor = this.working.find((node) => node.id === id && node !== this.leader);
    assert.ok(successor !== undefined, "the successor cannot lead");
    this.favourite = successor;
    this.record("transfer");
  }
}
