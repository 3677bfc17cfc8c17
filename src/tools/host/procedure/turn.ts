// Lets the commands that stop or add a member take turns, so that each relies on a survey which no other can overtake.
// The lock is a lease with a fixed id: etcd has it too, it writes no key, and it expires when its holder dies. It must
// never prevent a repair, so a command goes on without it if the cluster cannot grant a lease.
import { errors } from "../../../base/errors.ts";
import { sleep, systemClock } from "../../../client/clock.ts";
import { RpcError } from "../../../client/errors.ts";
import type { ServiceClient } from "../../../client/services/service-client.ts";
import { type Access, networkOf, orProblem } from "../cluster/ask.ts";
import { nameOf, type Peer, sharesUrl } from "../cluster/peer.ts";
import { type Cluster, clusterOf, countingVoters, votersOf } from "../cluster/rules.ts";
import { nameLease, TAKES_TURNS, TURN_LEASE } from "../cluster/turn-lease.ts";
import { type Caller, isLocal } from "./caller.ts";
import { type Print, Refusal, waitUntil } from "./plan.ts";

/** Outlasts an election, and a holder that is busy reading its data. */
const TTL_SECONDS = 20;
/** Each of the four other members of a large cluster may take half an hour to start. */
const WAIT_SECONDS = 7200;
/** A cluster that serves, and still fails to respond this often, is in need of the repair. */
const ATTEMPTS_MAX = 2;
/** Longer than a command takes from its survey to the stop of its member. */
const STAGGER_MILLIS = 10_000;
/** The lock may pass to a third command during the wait. */
const NAME_MILLIS = 2000;

/** Says who has the lock. The holder has no name if it runs on a node that is not a member yet. */
async function holderOf(
  client: ServiceClient,
  { members }: Cluster,
  { timeoutMillis }: Access,
): Promise<string> {
  const names = await Promise.all(
    members.flatMap((member) =>
      TAKES_TURNS.map(async (verb) => {
        const seen = await orProblem(
          client.lease.timeToLive(nameLease(verb, member.peerUrls), { timeoutMillis }),
        );
        return seen instanceof RpcError || seen.ttl < 0
          ? []
          : [`"cairn member ${verb}" on ${nameOf(member)}`];
      }),
    ),
  );
  return `${names.flat().join(" or ") || "another command"} is stopping or adding a member, and holds lease ${TURN_LEASE.toString(16)}`;
}

export class Turn {
  readonly #caller: Pick<Caller, "local" | "endpoints">;
  readonly #access: Access;
  readonly #print: Print;
  readonly #name: bigint;
  readonly #released = new AbortController();
  #attempts = 0;
  /** `expires` is the earliest time at which another command can get the lease. */
  #held: { readonly client: ServiceClient; expires: number } | undefined;

  constructor(caller: Pick<Caller, "local" | "endpoints">, access: Access, print: Print, verb = "") {
    this.#name = nameLease(verb, caller.local.peerUrls);
    this.#caller = caller;
    this.#access = access;
    this.#print = print;
  }

  /** Waits for the lock of the cluster that `peers` serve. Returns true if `peers` are now out of date. */
  async take(peers: readonly Peer[]): Promise<boolean> {
    if (this.#held !== undefined || this.#attempts >= ATTEMPTS_MAX) return false;
    const { local, endpoints: named } = this.#caller;
    const cluster =
      clusterOf(peers.filter(({ endpoints = [] }) => sharesUrl(endpoints, named))) ??
      clusterOf(peers.filter((peer) => !isLocal(peer, local))) ??
      clusterOf(peers);
    if (cluster === undefined || cluster.members.every((member) => isLocal(member, local))) return false;
    const endpoints = countingVoters(peers, cluster).map(({ endpoint }) => endpoint!);
    if (endpoints.length === 0) return false;
    const client = networkOf(this.#access).connect({ ...this.#access.options, endpoints });
    const failure = await this.#acquire(client, cluster).finally(() => this.#held ?? client.close());
    if (failure === undefined) return true;
    this.#attempts = failure.temporary ? this.#attempts + 1 : ATTEMPTS_MAX;
    this.#print(
      `Warning: the cluster's lock cannot be taken (${failure.message}). Run this command on one node at a time.`,
      "warning",
    );
    if (failure.is(errors.noSpace)) await this.#stagger(cluster);
    return true;
  }

  async #acquire(client: ServiceClient, cluster: Cluster): Promise<RpcError | undefined> {
    const options = { timeoutMillis: this.#access.timeoutMillis };
    let failure: RpcError | undefined;
    let [isTaken, respondedMillis] = [false, 0];
    let named = { text: "", millis: -Infinity };
    const held = async (millis: number): Promise<string> => {
      if (millis - named.millis > NAME_MILLIS)
        named = { text: await holderOf(client, cluster, this.#access), millis };
      return named.text;
    };
    const obstacle = async (waitedMillis: number): Promise<string | undefined> => {
      // A grant that fails is still written to the log, and a query is not.
      const seen = isTaken ? await orProblem(client.lease.timeToLive(TURN_LEASE, options)) : undefined;
      if (seen !== undefined && !(seen instanceof RpcError) && seen.ttl >= 0) {
        respondedMillis = waitedMillis;
        return await held(waitedMillis);
      }
      const sent = systemClock.now();
      const granted = await orProblem(client.lease.grant(TTL_SECONDS, { ...options, id: TURN_LEASE }));
      if (!(granted instanceof RpcError)) {
        await orProblem(client.lease.grant(TTL_SECONDS, { ...options, id: this.#name }));
        return void this.#hold(client, sent + TTL_SECONDS * 1000);
      }
      if (granted.is(errors.leaseExist)) {
        if (!isTaken) this.#print(`Waiting, because ${await held(waitedMillis)}.`, "waiting");
        [isTaken, respondedMillis] = [true, waitedMillis];
        return await held(waitedMillis);
      }
      // The holder's own stop can cause an election.
      if (isTaken && waitedMillis - respondedMillis < TTL_SECONDS * 1000) return await held(waitedMillis);
      failure = granted;
      return undefined;
    };
    await waitUntil(obstacle, WAIT_SECONDS, this.#print);
    return failure;
  }

  #hold(client: ServiceClient, expires: number): void {
    const held = { client, expires };
    this.#held = held;
    const renew = async (): Promise<void> => {
      for await (const renewal of client.lease.keepAlive(TURN_LEASE, {
        signal: this.#released.signal,
        expires,
      }))
        held.expires = renewal.expires;
    };
    const renewName = async (): Promise<void> => {
      for await (const _ of client.lease.keepAlive(this.#name, { signal: this.#released.signal, expires }));
    };
    void orProblem(renewName());
    void orProblem(renew()).then(() => {
      held.expires = 0;
    });
  }

  /** At a full quota all members are restarted, perhaps at once. A later command then sees the earlier one's stop. */
  async #stagger({ members }: Cluster): Promise<void> {
    const ordered = votersOf(members).toSorted((a, b) => (a.id < b.id ? -1 : 1));
    const millis = STAGGER_MILLIS * ordered.findIndex((member) => isLocal(member, this.#caller.local));
    if (millis <= 0) return;
    this.#print(`Waiting ${millis / 1000} s, in case it runs on another node too.`, "waiting");
    await sleep(millis);
  }

  /** Throws a Refusal if the lock was taken, and another command may have it by now. */
  requireHeld(): void {
    if (this.#held !== undefined && systemClock.now() >= this.#held.expires)
      throw new Refusal("the cluster's lock has expired, so another member may be stopping now");
  }

  /** Never rejects: a lease that cannot be revoked expires. */
  async release(): Promise<void> {
    if (this.#held === undefined) return;
    const { client, expires } = this.#held;
    this.#released.abort();
    // After its expiry, the same id may be another command's.
    if (systemClock.now() < expires)
      await Promise.all(
        [this.#name, TURN_LEASE].map((id) =>
          orProblem(client.lease.revoke(id, { timeoutMillis: this.#access.timeoutMillis })),
        ),
      );
    client.close();
  }
}
