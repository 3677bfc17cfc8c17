// A real member with its services on a simulated disk and clock, for the services' tests. Calls use no
// network, and time only passes when the test advances it, so a test can check every intermediate state.
import assert from "node:assert/strict";
import { setImmediate as turn } from "node:timers/promises";
import type { EtcdError } from "../../base/errors.ts";
import { HeldMemory } from "../../base/held-memory.ts";
import type { MemberOptions } from "../../member/options.ts";
import { nodeDigest } from "../../node/digest.ts";
import type { RequestStream } from "../../ports/call.ts";
import type { Digest } from "../../ports/digest.ts";
import type { LocalCall, LocalCallOptions } from "../../service/local-call.ts";
import { decodePutResponse, encodePutRequest } from "../../wire/generated/etcdserverpb.ts";
import { putRequest } from "../client.ts";
import { SimClock } from "../clock.ts";
import { Machine, type MachineOptions, SIM_MEMBER_OPTIONS } from "../machine.ts";
import { SeededRandom } from "../random.ts";
import { Stepper } from "../stepper.ts";

export class Serving {
  readonly clock = new SimClock();
  readonly machine: Machine;
  /** What the current process holds for its clients. */
  clientMemory: HeldMemory = new HeldMemory();
  readonly #stepper = new Stepper(this.clock, turn);

  constructor(
    options: Partial<MemberOptions> = {},
    digest: Digest = nodeDigest(),
    machine: Partial<MachineOptions> = {},
  ) {
    this.machine = new Machine({
      ...machine,
      clock: this.clock,
      random: new SeededRandom(1),
      digest,
      member: { ...SIM_MEMBER_OPTIONS, ...options },
      newClientMemory: () => {
        this.clientMemory = new HeldMemory();
        return this.clientMemory;
      },
    });
  }

  static async start(options: Partial<MemberOptions> = {}, digest?: Digest): Promise<Serving> {
    const serving = new Serving(options, digest);
    await serving.boot();
    return serving;
  }

  async boot(): Promise<void> {
    await this.until(this.machine.start());
  }

  /** Runs the simulation until the promise is settled. */
  until<T>(promise: Promise<T>): Promise<T> {
    return this.#stepper.finish("a call", promise, 3_600_000);
  }

  /** Advances the clock by `millis`. */
  pass(millis: number): Promise<void> {
    return this.#stepper.pass(millis);
  }

  /** Starts a call without waiting for it. With `reading: false`, the client does not read yet. */
  begin(method: string, message: Uint8Array, options: LocalCallOptions = {}): LocalCall {
    const call = this.machine.call(pathOf(method), message, () => {}, options);
    assert.ok(call !== undefined);
    return call;
  }

  /** Returns the response of a unary call, or its error. */
  async call<T>(
    method: string,
    message: Uint8Array,
    decode: (bytes: Uint8Array) => T,
  ): Promise<T | EtcdError> {
    const call = this.begin(method, message);
    await this.until(call.ended);
    return call.error ?? decode(call.messages[0]!);
  }

  async fails(method: string, message: Uint8Array): Promise<string> {
    const call = this.begin(method, message);
    await this.until(call.ended);
    return `${call.error?.code} ${call.error?.message}`;
  }

  async put(key: string, value: string): Promise<number> {
    const request = encodePutRequest(putRequest(key, value));
    const response = await this.call("KV/Put", request, decodePutResponse);
    assert.ok("header" in response, "the put is accepted");
    return response.header!.revision;
  }

  open(method: string, options: LocalCallOptions = {}): { call: LocalCall; requests: RequestStream } {
    const opened = this.machine.open(pathOf(method), options, () => {});
    assert.ok(opened !== undefined);
    return opened;
  }
}

function pathOf(method: string): string {
  return method.startsWith("/") ? method : `/etcdserverpb.${method}`;
}
