// A client that behaves like clientv3 and the programs on top of it. It repeats a call that was lost or is unavailable,
// reconnects to another member if its own is down, and logs in again when its token has expired.
import { Code, type EtcdError, errors } from "../../../src/base/errors.ts";
import { sleep } from "../../../src/ports/clock.ts";
import type { LocalCall } from "../../../src/service/local-call.ts";
import type { Machine } from "../../../src/sim/machine.ts";
import {
  decodeAuthenticateResponse,
  encodeAuthenticateRequest,
} from "../../../src/wire/generated/etcdserverpb.ts";
import type { CountedCluster } from "./cluster.ts";
import type { Source } from "./event-loop.ts";

/** What a client does when a response is late. */
export const HABITS = ["wait", "retry", "leave"] as const;
export type Habit = (typeof HABITS)[number];

export const ROOT = { name: "root", password: "secret" } as const;
const TIMEOUT_MILLIS: Readonly<Record<Habit, number | undefined>> = {
  wait: undefined,
  retry: 3000,
  leave: 1000,
};
/** clientv3's pause before it opens a keep-alive stream again. */
const RETRY_MILLIS = 500;
const NETWORK_MILLIS = 0.2;
const LOGIN = "/etcdserverpb.Auth/Authenticate";
const STREAM = /\/(LeaseKeepAlive|Watch)$/;

/** Ends the work of a client that has stopped waiting. */
export class Left extends Error {}

export type ClientOptions = {
  readonly cluster: CountedCluster;
  readonly home: Machine;
  readonly source: Source;
  readonly habit: Habit;
  readonly token?: string | undefined;
};

export type CallOptions = {
  /** An error that the caller expects, for which the call returns undefined. */
  readonly tolerates?: EtcdError;
  /** On a stream: whether this is the response that the client waits for. By default the first one is. */
  readonly isAwaited?: (response: Uint8Array) => boolean;
};

/** As in etcd, the lock service keeps the message of an error but not its code. */
const UNAVAILABLE: ReadonlySet<string> = new Set(
  Object.values(errors).flatMap(({ code, message }) => (code === Code.Unavailable ? [message] : [])),
);

/** As in etcd, `notPrimary` ends a keep-alive stream if leadership is not confirmed in time. clientv3 opens another. */
const isTransient = (error: EtcdError): boolean =>
  error === errors.deadlineExceeded ||
  error === errors.notPrimary ||
  error.code === Code.Unavailable ||
  UNAVAILABLE.has(error.message);

export class Client {
  token: string | undefined;
  readonly #options: ClientOptions;

  constructor(options: ClientOptions) {
    this.#options = options;
    this.token = options.token;
  }

  sleep(millis: number): Promise<void> {
    return sleep(this.#options.cluster.clock, millis);
  }

  async logIn(): Promise<void> {
    this.token = undefined;
    this.token = decodeAuthenticateResponse((await this.call(LOGIN, encodeAuthenticateRequest(ROOT)))!).token;
  }

  /** Rejects with an error that clientv3 would not retry. */
  async call(path: string, request: Uint8Array, options: CallOptions = {}): Promise<Uint8Array | undefined> {
    for (;;) {
      const result = await this.#attempt(path, request, options);
      if (result instanceof Uint8Array) return result;
      if (result.message === options.tolerates?.message) return undefined;
      if (result === errors.invalidAuthToken) await this.logIn();
      else if (!isTransient(result)) throw new Error(`${path} fails with "${result.message}"`);
      else if (this.#options.habit === "leave") throw new Left();
      else await this.sleep(RETRY_MILLIS);
    }
  }

  #attempt(path: string, request: Uint8Array, { isAwaited }: CallOptions): Promise<Uint8Array | EtcdError> {
    const { cluster, home, source, habit } = this.#options;
    const machine = [home, ...cluster.machines].find((each) => each.memberIfAny !== undefined);
    if (machine === undefined) return Promise.resolve(errors.stopped);
    const { loop } = cluster.processOf(machine)!;
    return new Promise((resolve) => {
      let call: LocalCall | undefined;
      let hasEnded = false;
      const end = (result: Uint8Array | EtcdError): void => {
        if (hasEnded) return;
        hasEnded = true;
        timer?.cancel();
        cluster.clock.after(NETWORK_MILLIS, () => {
          if (call?.done !== true) loop.input(source, () => call?.cancel());
          resolve(result);
        });
      };
      const timeout = TIMEOUT_MILLIS[habit];
      const timer =
        timeout === undefined ? undefined : cluster.clock.after(timeout, () => end(errors.deadlineExceeded));
      const lost = (): void => end(errors.stopped);
      void machine.whenOff().then(lost);
      const isStream = STREAM.test(path);
      const options = {
        metadata: { ...(this.token && { token: this.token }), ...(isStream && { hasleader: "true" }) },
        inspect: (response: Uint8Array) => isAwaited?.(response) === false || end(response),
        onEnd: () => queueMicrotask(() => end(call?.error ?? errors.stopped)),
      };
      loop.input(source, () => {
        const stream = isStream ? machine.open(path, options, lost) : undefined;
        call = stream?.call ?? machine.call(path, request, lost, options);
        stream?.requests.message(request);
      });
    });
  }
}
