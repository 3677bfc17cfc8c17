// Judges a procedure as the cluster's clients see it. It writes to every member all the time, and watches their ports. It
// never uses the commands' own checks.
import { connect } from "node:net";
import { setTimeout as delay } from "node:timers/promises";
import { utf8FromBytes } from "../../src/base/bytes.ts";
import { check, equal } from "../../test/framework/case.ts";
import type { Node, Site } from "./site.ts";

const [WRITE_MILLIS, LOOK_MILLIS] = [200, 100];

export type Write = { readonly key: string; readonly clusterId: bigint; readonly time: number };

export class Witness {
  /** The acknowledged writes that must outlast the procedure. */
  writes: Write[] = [];
  /** While this is set, the operator has accepted that the cluster does not serve. */
  isOutageAccepted = false;
  readonly #site: Site;
  readonly #prefix = `load/${Date.now()}/`;
  readonly #outages = new Set<string>();
  readonly #loops: Promise<unknown>;
  #isOver = false;

  constructor(site: Site) {
    this.#site = site;
    this.#loops = Promise.all([this.#watch(), ...site.nodes.map((node) => this.#write(node))]);
  }

  /** The operator has accepted the loss of these writes. */
  giveUp(isGivenUp: (write: Write) => boolean): void {
    this.writes = this.writes.filter((write) => !isGivenUp(write));
  }

  async stop(): Promise<void> {
    this.#isOver = true;
    await this.#loops;
  }

  /** Throws if the quorum has ended, or if a member lacks a write. */
  async judge(): Promise<void> {
    equal(
      [...this.#outages],
      [],
      "a quorum was lost that nobody had accepted. The members that were down together",
    );
    for (const { name, client } of this.#site.nodes) {
      const expected = this.writes.map(({ key }) => key);
      const { kvs } = await client.kv.get(this.#prefix, {
        prefix: true,
        keysOnly: true,
        timeoutMillis: 20_000,
      });
      const stored = new Set(kvs.map(({ key }) => utf8FromBytes(key)));
      const lost = expected.filter((key) => !stored.has(key));
      check(
        lost.length === 0,
        `writes were lost that no plan has named: ${name} lacks ${lost.length}, from ${lost[0]} on`,
      );
    }
  }

  async #write(node: Node): Promise<void> {
    for (let count = 0; !this.#isOver; await delay(WRITE_MILLIS)) {
      const key = `${this.#prefix}${node.name}/${count++}`;
      const done = await node.client.kv.put(key, "", { timeoutMillis: 2000 }).catch(() => undefined);
      if (done !== undefined)
        this.writes.push({ key, clusterId: done.header!.clusterId, time: performance.now() });
    }
  }

  async #watch(): Promise<void> {
    for (; !this.#isOver; await delay(LOOK_MILLIS)) {
      const nodes = [...this.#site.nodes];
      const wasAccepted = this.isOutageAccepted;
      const refusing = await Promise.all(
        nodes.map(({ machine }) => machine.isOff || refuses(machine.address)),
      );
      const down = nodes.filter((_, at) => refusing[at]).map(({ name }) => name);
      if (2 * down.length >= nodes.length && !wasAccepted && !this.isOutageAccepted)
        this.#outages.add(down.join(" and "));
    }
  }
}

/** Whether nothing listens at the peer port. */
function refuses(host: string): Promise<boolean> {
  const socket = connect({ host, port: 2380, timeout: 1000 });
  return new Promise<boolean>((resolve) => {
    socket.on("connect", () => resolve(false)).on("timeout", () => resolve(false));
    socket.on("error", ({ code }: NodeJS.ErrnoException) => resolve(code === "ECONNREFUSED"));
  }).finally(() => socket.destroy());
}

/** For a procedure that must keep the cluster serving. Returns a sentence with the figures. Nodes that are no members yet may be down. */
export async function underLoad(
  site: Site,
  body: () => Promise<unknown>,
  { areAllMembers = true } = {},
): Promise<string> {
  const witness = new Witness(site);
  witness.isOutageAccepted = !areAllMembers;
  await body().finally(() => witness.stop());
  await witness.judge();
  const times = witness.writes.map(({ time }) => time);
  check(times.length > 0, "no write was acknowledged");
  const longest = Math.max(0, ...times.slice(1).map((time, at) => time - times[at]!));
  return `none of ${times.length} writes lost, longest pause ${(longest / 1000).toFixed(1)} s`;
}
