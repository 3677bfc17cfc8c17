// Clients that write, watch and abandon a lease while one member of their cluster has a fault. They use the JSON gateway,
// because clientv3 would hide a broken watch by resuming it.
import { check, equal } from "../../../test/framework/case.ts";
import type { ClusterMember } from "../../../test/framework/cluster.ts";
import { noResponse, request } from "../../../test/framework/http.ts";
import { until } from "../../../test/framework/until.ts";

/** Longer than the intervals at which a faulty member proposes entries, so that a restarted TTL never runs out. */
const TTL_SECONDS = 5;
const WAIT_MILLIS = 60_000;
const WATCH_SILENCE_MILLIS = 300_000;
const PREFIX = "watched/";

type Reply = {
  readonly header: { readonly revision: string };
  readonly ID?: string;
  readonly count?: string;
};
type Event = { readonly type?: string; readonly kv: { readonly key: string; readonly mod_revision: string } };

const keyOf = (name: string): string => btoa(PREFIX + name);

/** Returns undefined if the call fails or times out. */
async function call({ server }: ClusterMember, path: string, message: object): Promise<Reply | undefined> {
  const options = { method: "POST", body: JSON.stringify(message), timeout: 5000 };
  const { status, text } = await request(`${server.clientUrl}/v3/${path}`, options).catch(noResponse);
  return status === 200 ? JSON.parse(text) : undefined;
}

/** Returns all events up to the first of the key "end", or none if the watch breaks. */
async function watch({ server }: ClusterMember): Promise<string[]> {
  const { text } = await request(`${server.clientUrl}/v3/watch`, {
    method: "POST",
    body: JSON.stringify({ create_request: { key: keyOf(""), range_end: keyOf("~"), start_revision: 1 } }),
    timeout: WATCH_SILENCE_MILLIS,
    isEnough: (sofar) => sofar.includes(keyOf("end")) && sofar.endsWith("\n"),
  }).catch(noResponse);
  const events = text
    .split("\n")
    .slice(0, -1)
    .flatMap((line): Event[] => JSON.parse(line).result?.events ?? [])
    .map(({ type = "PUT", kv }) => `${type} ${atob(kv.key).slice(PREFIX.length)} ${kv.mod_revision}`);
  return events.slice(0, events.findIndex((event) => event.startsWith("PUT end")) + 1);
}

export class Clients {
  readonly #sound: readonly ClusterMember[];
  readonly #faulty: ClusterMember;
  readonly #watches: readonly Promise<string[]>[];
  readonly #acknowledged: string[] = [];

  /** Opens a watch on each sound member, which must last until `checkEvents`. */
  constructor(sound: readonly ClusterMember[], faulty: ClusterMember) {
    this.#sound = sound;
    this.#faulty = faulty;
    this.#watches = sound.map(watch);
  }

  async checkNoWrites(): Promise<void> {
    await Promise.all([...this.#sound, this.#faulty].map((member) => this.#put(member, "without-quorum")));
    equal(this.#acknowledged, [], "the writes that were acknowledged without a quorum");
  }

  /** A write through the faulty member may fail. Others are repeated, because a change of leader can lose them. */
  async checkWritesAndExpiry(): Promise<void> {
    const abandonLease = async (member: ClusterMember): Promise<void> => {
      const { name } = member;
      const write = async () => {
        const lease = await call(member, "lease/grant", { TTL: TTL_SECONDS });
        return lease !== undefined && (await this.#put(member, name, lease.ID));
      };
      const isGone = async () => {
        const found = await call(member, "kv/range", { key: keyOf(name) });
        return found !== undefined && found.count === undefined;
      };
      await until(write, `a write through ${name}`, WAIT_MILLIS, 200);
      await until(isGone, `the expiry of a lease of ${TTL_SECONDS} s at ${name}`, WAIT_MILLIS, 200);
    };
    await Promise.all([...this.#sound.map(abandonLease), this.#put(this.#faulty, "during-fault")]);
  }

  /** Call after the repair. All members must report the same events, with every acknowledged write and expiry. */
  async checkEvents(): Promise<void> {
    const end = () => call(this.#faulty, "kv/put", { key: keyOf("end") });
    await until(end, "a write through the repaired member", WAIT_MILLIS, 200);
    const [events, ...others] = await Promise.all([watch(this.#faulty), ...this.#watches]);
    for (const event of this.#acknowledged) check(events.includes(event), `${event} is not among ${events}`);
    for (const [at, { name }] of this.#sound.entries()) {
      equal(others[at], events, `the events of ${name}`);
      check(
        events.some((event) => event.startsWith(`DELETE ${name} `)),
        `the expiry of ${name} is not among ${events}`,
      );
    }
  }

  async #put(member: ClusterMember, name: string, lease?: string): Promise<boolean> {
    const reply = await call(member, "kv/put", { key: keyOf(name), lease });
    if (reply !== undefined) this.#acknowledged.push(`PUT ${name} ${reply.header.revision}`);
    return reply !== undefined;
  }
}
