// Kills, freezes or cuts off the leader of three members about once a minute while tests run, and moves the members from
// etcd to Cairn in between. The next fault waits until all members are healthy, so that a quorum always remains.
import { appendFileSync, copyFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import {
  ETCDCTL,
  MEMBER_CONTAINER,
  MEMBER_PID,
  requireEqualHashes,
} from "../../test/framework/nodes/kubeadm.ts";
import type { NodeName } from "../../test/framework/nodes/layout.ts";
import type { Nodes } from "../../test/framework/nodes/nodes.ts";
import { CAIRN_REPOSITORY, CAIRN_TAG } from "../../test/framework/nodes/software.ts";
import { realPeer } from "../../test/framework/peers/go-programs.ts";
import { programOn, requireStore, type Store } from "./cluster.ts";

/** The real etcdctl. The one on the nodes is Cairn's. */
const JUDGE = `/shared/${ETCDCTL}`;
const PERIOD_MILLIS = 60_000;
/** Several election timeouts, but less than the 10 s after which the controller manager and the scheduler exit. */
const FAULT_SECONDS = 6;

/** The script of each fault, for the leader's node. */
const FAULTS = {
  // Without the dead container, the kubelet does not back off before it starts the next one.
  killed: `container=$(${MEMBER_CONTAINER}); kill -KILL $(${MEMBER_PID}); sleep 1; crictl rm --force $container || true`,
  frozen: `pid=$(${MEMBER_PID}); kill -STOP $pid; sleep ${FAULT_SECONDS}; kill -CONT $pid`,
  // The API servers still reach the member, so it gets the chance to serve stale data.
  "cut off": `nft 'table inet cut {
      chain input { type filter hook input priority 0; tcp dport 2380 drop; tcp sport 2380 drop; }
      chain output { type filter hook output priority 0; tcp dport 2380 drop; tcp sport 2380 drop; }
    }'; sleep ${FAULT_SECONDS}; nft delete table inet cut`,
};
type Fault = keyof typeof FAULTS;
const KINDS = Object.keys(FAULTS) as Fault[];

class Injector {
  readonly #nodes: Nodes;
  readonly #logFile: string;
  readonly #etcdctl: string;
  /** Such as "cairn frozen". */
  readonly #injected: string[] = [];

  constructor(nodes: Nodes, logFile: string) {
    this.#nodes = nodes;
    this.#logFile = logFile;
    this.#etcdctl = `${JUDGE} --endpoints=${nodes.names.map((node) => `${nodes.address(node)}:2379`)}`;
  }

  async injectNext(): Promise<void> {
    const fault = KINDS[this.#injected.length % KINDS.length]!;
    const leader = await this.#leader();
    const program = await programOn(this.#nodes, leader);
    this.#log(`the leader on ${leader} (${program}) is ${fault}`);
    await this.#nodes.on(leader, FAULTS[fault]);
    this.#injected.push(`${program} ${fault}`);
    await this.#nodes.until("cp1", `${this.#etcdctl} endpoint health`);
  }

  /** Uses the command of docs/migration.md. */
  async moveToCairn(node: NodeName): Promise<void> {
    this.#log(`${node} moves to Cairn`);
    await this.#nodes.on(
      node,
      `cairn member switch cairn --image ${CAIRN_REPOSITORY}/etcd:${CAIRN_TAG} --apply`,
    );
    await requireStore(this.#nodes, node, "cairn");
    await this.#compareHashes();
  }

  async finish(): Promise<void> {
    const kinds = [...new Set(this.#injected)].sort();
    const counts = kinds.map((kind) => `${kind} ${this.#injected.filter((one) => one === kind).length}`);
    this.#log(`${this.#injected.length} faults of the leader: ${counts.join(", ")}`);
    await this.#compareHashes();
  }

  async #compareHashes(): Promise<void> {
    const { hash, revision } = await requireEqualHashes(this.#nodes, JUDGE);
    this.#log(`all members have the hash ${hash} at revision ${revision}`);
  }

  async #leader(): Promise<NodeName> {
    // A member that has just returned may not know the leader yet.
    const script = `${this.#etcdctl} endpoint status -w fields | awk '
      /"MemberID"/ { id = $3 } /"Leader"/ { leader = $3 } /"Endpoint"/ && id "" == leader "" { print $3; found++ }
      END { exit found != 1 }'`;
    const address = (await this.#nodes.until("cp1", script)).split(/[":]/)[1];
    return this.#nodes.names.find((node) => this.#nodes.address(node) === address)!;
  }

  /** The time lets a reader match a fault with a test's output. */
  #log(text: string): void {
    const line = `${new Date().toISOString()} ${text}`;
    console.log(line);
    appendFileSync(this.#logFile, `${line}\n`);
  }
}

/**
 * Runs `tests` on three members of etcd under faults, which are recorded in `logFile`. If `store` is Cairn, one member
 * moves to it after each of the first three faults, even if the tests end sooner. Throws if the members do not recover,
 * or if their hashes differ after a move or at the end.
 */
export async function underFaults(
  nodes: Nodes,
  store: Store,
  logFile: string,
  tests: () => Promise<void>,
): Promise<void> {
  copyFileSync(await realPeer("etcdctl"), join(nodes.shared, "etcdctl"));
  const injector = new Injector(nodes, logFile);
  const ended = new AbortController();
  const pause = (millis: number) => delay(millis, undefined, { signal: ended.signal }).catch(() => {});
  const inject = async (): Promise<void> => {
    const toMove = store === "cairn" ? nodes.names : [];
    // A short repetition on etcd must meet a fault too.
    await pause(PERIOD_MILLIS / 4);
    do {
      const period = pause(PERIOD_MILLIS);
      await injector.injectNext();
      if (toMove.length > 0) await injector.moveToCairn(toMove.shift()!);
      await period;
    } while (!ended.signal.aborted || toMove.length > 0);
  };
  await Promise.all([tests().finally(() => ended.abort()), inject()]);
  await injector.finish();
}
