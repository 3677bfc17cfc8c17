// A machine of a twin run. It runs a real member, and charges its thread for each request that is read, each read that is
// answered and each write that is applied. Where calls queue is left to the member.
import { HeldMemory } from "../../base/held-memory.ts";
import type { LocalCall } from "../../service/local-call.ts";
import type { ProcessClock } from "../clock.ts";
import { Machine, type MachineOptions } from "../machine.ts";
import { CALL_MILLIS, COLD_CALLS } from "./plan.ts";
import { Utilization } from "./utilization.ts";

/** Reading a request costs this share of serving it, also if it is then rejected. */
const READ_SHARE = 0.05;
/** The coldest code takes this many times longer. It reads slowly enough that a burst arrives like a flood. */
const [COLD_READ_FACTOR, COLD_SERVE_FACTOR] = [16, 2];
/** A slow log takes 200 large puts at a time. */
const LOG_BYTES = 200 * 8192;

export type CallOptions = {
  readonly address: string;
  /** The time since the headers arrived. */
  readonly ageMillis: number;
  readonly timeoutMillis: number;
  readonly isRead: boolean;
  /** Sends the response over a slow link. */
  readonly transfer: ((arrived: () => void) => void) | undefined;
  readonly onEnd: (call: LocalCall) => void;
  readonly lost: () => void;
};

export class Host {
  readonly machine: Machine;
  /** How many times slower than usual the thread runs. */
  slowdown = 1;
  /** The time at which the history began. */
  began = 0;
  readonly thread = new Utilization();
  /** Only the time for bytes counts. The rest of an fsync is shared by any number of writes. */
  readonly disk = new Utilization();
  /** In use while half of the bytes are pending that the log takes for one fsync. A slow fsync then limits large puts. */
  readonly log = new Utilization();
  #coldness = 0;
  /** The calls that this process has read, and those that it has served or applied. */
  #reads = 0;
  #serves = 0;
  #sampledAt = 0;
  #appendedBytes = 0;
  #memory = new HeldMemory();
  #socket: (() => void)[] = [];

  constructor(options: MachineOptions) {
    this.machine = new Machine({ ...options, newClientMemory: () => this.#memory });
  }

  /** The time since the history began, including what the thread has spent in this turn. */
  get now(): number {
    return this.#clock.now() - this.began;
  }

  get #clock(): ProcessClock {
    return this.machine.member.replica.clock as ProcessClock;
  }

  /** See Plan for `coldness`. */
  async start(coldness: number): Promise<void> {
    [this.#coldness, this.#reads, this.#serves] = [coldness, 0, 0];
    this.machine.memberOptions = { ...this.machine.memberOptions, coldCalls: coldness > 0 ? COLD_CALLS : 0 };
    this.#memory = new HeldMemory();
    if (!(await this.machine.start())) return;
    this.#socket = [];
    const { spend } = this.#clock;
    this.#clock.spend = (millis) => {
      this.thread.add(this.now, millis);
      spend(millis);
    };
    const { hub } = this.machine.member.replica;
    const notify = hub.notify.bind(hub);
    hub.notify = (slots) => {
      this.#serve();
      notify(slots);
    };
  }

  /** Runs `read` as soon as the thread is free. Returns false if no member listens. */
  deliver(read: () => void): boolean {
    if (this.machine.memberIfAny === undefined) return false;
    if (this.#socket.push(read) === 1)
      this.#clock.after(0, () => {
        for (const each of this.#socket.splice(0)) each();
      });
    return true;
  }

  call(path: string, message: Uint8Array, options: CallOptions): LocalCall {
    const { address, ageMillis, timeoutMillis, isRead, transfer } = options;
    this.#spend(READ_SHARE, COLD_READ_FACTOR, this.#reads++);
    const started = this.#clock.now() - ageMillis;
    const memory = this.#memory;
    let call: LocalCall | undefined;
    let unreadBytes = 0;
    const queued = (bytes: number): void => {
      memory.responses += bytes - unreadBytes;
      if (unreadBytes === 0 && bytes > 0) {
        this.#serve();
        transfer!(() => this.deliver(() => call!.read()));
      }
      unreadBytes = bytes;
    };
    const sent = (): void => {
      if (isRead) this.#serve();
    };
    call = this.machine.call(path, message, options.lost, {
      started,
      deadline: started + timeoutMillis,
      relay: { via: "gateway", address, commonName: undefined, userAgent: "" },
      ...(transfer === undefined ? { inspect: sent } : { reading: false, onUnread: queued }),
      onEnd: () => {
        queued(0);
        if (call !== undefined) options.onEnd(call);
      },
    })!;
    if (call.done) options.onEnd(call);
    return call;
  }

  /** `now` is the time since the history began. */
  sample(now: number): void {
    const { memberIfAny, diskMillis } = this.machine;
    const bytes = memberIfAny?.replica.log.writer.appendedBytes ?? 0;
    this.disk.add(now, Math.max(0, bytes - this.#appendedBytes) * diskMillis.perByte);
    this.#appendedBytes = bytes;
    const replica = memberIfAny?.replica;
    if (replica !== undefined && replica.engine.leader !== 0n && replica.proposals.bytes >= LOG_BYTES / 2)
      this.log.add(this.#sampledAt, now - this.#sampledAt);
    this.#sampledAt = now;
    for (const resource of [this.thread, this.disk, this.log]) resource.sample(now);
  }

  #serve(): void {
    this.#spend(1 - READ_SHARE, COLD_SERVE_FACTOR, this.#serves++);
  }

  /** Code gets faster with each of its `runs`, not with time. */
  #spend(calls: number, coldFactor: number, runs: number): void {
    const cold = (coldFactor - 1) * this.#coldness * Math.max(0, 1 - runs / COLD_CALLS);
    this.#clock.spend(calls * CALL_MILLIS * this.slowdown * (1 + cold));
  }
}
