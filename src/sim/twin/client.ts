// A client of a twin run. It sends what its plan says, gives up at its own deadline, and counts the outcomes as it sees
// them. It must know nothing of the member's queues.
import { errors } from "../../base/errors.ts";
import { Fifo } from "../../base/fifo.ts";
import type { LocalCall } from "../../service/local-call.ts";
import { encodePutRequest, encodeRangeRequest, encodeTxnRequest } from "../../wire/generated/etcdserverpb.ts";
import { op, putRequest, rangeRequest } from "../client.ts";
import type { Host } from "./host.ts";
import { CALL_MILLIS, type ClientPlan } from "./plan.ts";
import type { Utilization } from "./utilization.ts";

export type Outcomes = {
  sent: number;
  inTime: number;
  rejected: number;
  /** The rejections that came within a quarter of the timeout. */
  atOnce: number;
  /** The rejections while no resource of the call was saturated. */
  needless: number;
  /** The rejections before the client had sent more than a small load. */
  whileSmall: number;
};

/** A small share of what a member's thread can serve. */
const SMALL_LOAD = 0.1;

type Sent = { readonly at: number; readonly host: Host; call: LocalCall | undefined; isOver: boolean };
type Transfer = { readonly arrives: number; readonly arrived: () => void };

export class TwinClient {
  readonly outcomes: Outcomes = { sent: 0, inTime: 0, rejected: 0, atOnce: 0, needless: 0, whileSmall: 0 };
  readonly #plan: ClientPlan;
  readonly #hosts: readonly Host[];
  readonly #request: readonly [path: string, message: Uint8Array];
  /** Oldest first. It may hold calls that are over. */
  readonly #sent = new Fifo<Sent>();
  readonly #link = new Fifo<Transfer>();
  #linkFreeAt = 0;
  /** The open calls whose responses take the slow link. */
  readonly #unread = new Set<LocalCall>();
  /** When the workers that have no open call send their next one. */
  readonly #wakeUps = new Fifo<number>();
  /** A thread's time runs ahead of the steps, so its rejections are judged when the samples have caught up. */
  readonly #unjudged = new Fifo<{ readonly at: number; readonly resources: readonly Utilization[] }>();
  #offered = 0;
  #now = 0;

  constructor(plan: ClientPlan, hosts: readonly Host[]) {
    this.#plan = plan;
    this.#hosts = hosts;
    this.#request = requestOf(plan);
    if (plan.pattern.kind === "workers") for (let n = 0; n < plan.pattern.workers; n++) this.#wakeUps.push(0);
  }

  get isWaiting(): boolean {
    return this.#sent.length + this.#unjudged.length > 0;
  }

  /** `now` is the time since the history began. */
  step(now: number, isSending: boolean): void {
    const millis = now - this.#now;
    this.#now = now;
    while ((this.#unjudged.first?.at ?? now) < now) {
      const { at, resources } = this.#unjudged.shift()!;
      if (!resources.some((resource) => resource.isSaturated(at))) this.outcomes.needless++;
    }
    // A status is only a few bytes, which do not wait for the link.
    for (const call of this.#unread) if (call.done || call.error !== undefined) this.#readStatus(call);
    if (isSending) for (let due = this.#due(millis); due > 0; due--) this.#send();
    while (this.#link.length > 0 && this.#link.first!.arrives <= now) this.#link.shift()!.arrived();
    for (let sent = this.#sent.first; sent !== undefined; sent = this.#sent.first) {
      if (!sent.isOver && now - sent.at <= this.#plan.timeoutMillis) break;
      this.#giveUp(this.#sent.shift()!);
    }
  }

  #readStatus(call: LocalCall): void {
    this.#unread.delete(call);
    if (!call.done) call.read();
  }

  #giveUp(sent: Sent): void {
    if (this.#end(sent)) sent.host.deliver(() => sent.call?.cancel());
  }

  #due(millis: number): number {
    const [{ pattern }, now] = [this.#plan, this.#now];
    if (pattern.kind === "burst") this.#offered = now >= pattern.at ? pattern.calls : 0;
    else if (pattern.kind === "steady") {
      const { load } = now >= pattern.peak.from && now < pattern.peak.to ? pattern.peak : pattern;
      this.#offered += (load * millis) / CALL_MILLIS;
    } else for (; (this.#wakeUps.first ?? now + 1) <= now; this.#offered++) this.#wakeUps.shift();
    return Math.floor(this.#offered) - this.outcomes.sent;
  }

  #send(): void {
    const { member, calls } = this.#plan;
    const host = this.#hosts[member ?? this.outcomes.sent % this.#hosts.length]!;
    const sent: Sent = { at: this.#now, host, call: undefined, isOver: false };
    this.outcomes.sent++;
    this.#sent.push(sent);
    const isRead = calls === "get" || calls === "list";
    const arrived = (): void => {
      const linkMillis = this.#now - sent.at;
      if (!sent.isOver && !host.deliver(() => this.#call(sent, linkMillis, isRead))) this.#end(sent);
    };
    if (isRead) arrived();
    else this.#transfer(arrived);
  }

  /** Runs on the member's thread. The member has had the headers for `linkMillis`. */
  #call(sent: Sent, linkMillis: number, isRead: boolean): void {
    const { host: address, timeoutMillis } = this.#plan;
    const isSlow = isRead && this.#plan.linkMillis > 0;
    const onEnd = (call: LocalCall): void => {
      if (!this.#end(sent)) return;
      if (call.error === errors.tooManyRequests) this.#rejected(sent, isRead);
      else if (call.error === undefined && sent.host.now - sent.at <= timeoutMillis) this.outcomes.inTime++;
    };
    sent.call = sent.host.call(...this.#request, {
      address: `${address}:${timeoutMillis}`,
      ageMillis: linkMillis,
      timeoutMillis,
      isRead,
      transfer: isSlow ? (arrived) => this.#transfer(arrived) : undefined,
      onEnd,
      lost: () => this.#end(sent),
    });
    if (isSlow) this.#unread.add(sent.call);
  }

  #rejected({ host, at }: Sent, isRead: boolean): void {
    // A write waits for the log, which is as slow as the members that commit it.
    const resources = isRead
      ? [host.thread]
      : this.#hosts.flatMap(({ thread, disk, log }) => [thread, disk, log]);
    this.outcomes.rejected++;
    if (4 * (host.now - at) <= this.#plan.timeoutMillis) this.outcomes.atOnce++;
    this.#unjudged.push({ at: host.now, resources });
    if (this.#isSmall) this.outcomes.whileSmall++;
  }

  get #isSmall(): boolean {
    const { pattern } = this.#plan;
    if (pattern.kind !== "steady") return pattern.kind === "workers" && pattern.workers === 1;
    return Math.max(pattern.load, this.#now < pattern.peak.from ? 0 : pattern.peak.load) <= SMALL_LOAD;
  }

  #transfer(arrived: () => void): void {
    this.#linkFreeAt = Math.max(this.#linkFreeAt, this.#now) + this.#plan.linkMillis;
    this.#link.push({ arrives: this.#linkFreeAt, arrived });
  }

  /** Returns false if the call was already over. */
  #end(sent: Sent): boolean {
    if (sent.isOver) return false;
    sent.isOver = true;
    const { pattern } = this.#plan;
    if (pattern.kind === "workers") this.#wakeUps.push(this.#now + pattern.pauseMillis);
    return true;
  }
}

function requestOf({ calls, prefix }: ClientPlan): [path: string, message: Uint8Array] {
  const key = `${prefix}a`;
  const path = (name: string): string => `/etcdserverpb.KV/${name}`;
  if (calls === "get") return [path("Range"), encodeRangeRequest(rangeRequest(key))];
  if (calls === "list") return [path("Range"), encodeRangeRequest(rangeRequest(key, `${key}z`))];
  if (calls !== "txn")
    return [path("Put"), encodePutRequest(putRequest(key, calls === "put" ? "v" : "v".repeat(8192)))];
  // Its reads make the transaction a costly write, and add no rows to the store.
  const reads = Array.from({ length: 19 }, () => op.range(rangeRequest("none")));
  const success = [op.put(putRequest(key, "v")), ...reads];
  return [path("Txn"), encodeTxnRequest({ compare: [], success, failure: [] })];
}
