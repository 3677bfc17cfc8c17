// Sends timed requests to one member while its metrics are read. They only read, and never a value.

import { setImmediate as nextTurn } from "node:timers/promises";
import { ZERO_BYTE } from "../../../../base/key-range.ts";
import type { ServiceClient } from "../../../../client/services/service-client.ts";
import type { CallOptions } from "../../../../client/transport/rpc.ts";
import { DOCTOR_KEY } from "../../facts/logs/log-view.ts";
import type { MemberView, RequestFailure, Timed } from "../../model/observation.ts";
import { type Connection, clientAt } from "./connection.ts";
import type { Deadline } from "./deadline.ts";
import { known } from "./known.ts";
import { CALL_MILLIS } from "./member-calls.ts";
import { ownClock } from "./own-delay.ts";
import { causeOf } from "./why.ts";

/** No key has this name. A linearizable read of it still needs the leader. */
const ABSENT_KEY = `\0${DOCTOR_KEY}`;
/** Needs several full packets. It sorts before the keys of clients, so the response has some of their names. */
const LARGE_KEY = ABSENT_KEY.padEnd(4096, "-");
const LARGE_KEYS_MAX = 100;
const ATTEMPTS = { min: 3, max: 40 };
const FAILURES_MAX = 2;
/** The pauses are random, so that they cannot synchronize with a CPU limit's period of 100 ms. */
const PAUSE_MILLIS_MAX = 300;
/** With less time, a timeout would prove nothing. */
const TIMEOUT_MILLIS_MIN = 1000;

type Reads = Pick<MemberView, "requests" | "readMillis" | "localReadMillis" | "readError" | "wantsUser">;
type Request = (options: CallOptions) => Promise<unknown>;

/** Repeats the small requests until `until` resolves. */
export async function timedRequests(
  endpoint: string,
  { tls }: Connection,
  deadline: Deadline,
  until: Promise<unknown> | undefined,
): Promise<Reads> {
  // A large request that gets stuck would hold up all others on its connection.
  const connect = () => clientAt(endpoint, { tls, auth: {} });
  const [client, second] = [connect(), connect()];
  const timer = new RequestTimer(deadline, until);
  const list =
    (to: ServiceClient): Request =>
    (options) =>
      to.cluster.memberList({ ...options, serializable: true });
  const get =
    (serializable: boolean): Request =>
    (options) =>
      client.kv.get(ABSENT_KEY, { ...options, serializable });
  const range = { rangeEnd: ZERO_BYTE, limit: LARGE_KEYS_MAX, keysOnly: true, serializable: true };
  // The first request of a connection would include its handshake.
  const [opened, secondOpened] = [client, second].map((one) => timer.repeat(list(one), 1));
  const [ping, serializable, linearizable, large] = await Promise.all([
    ...[list(client), get(true), get(false)].map((request) =>
      opened!.then(() => timer.repeat(request, ATTEMPTS.max)),
    ),
    secondOpened!.then(() =>
      timer.repeat((options) => second.kv.get(LARGE_KEY, { ...options, ...range }), 1),
    ),
  ]);
  client.close();
  second.close();
  return known<Reads>({
    requests: {
      ping: ping!,
      serializable: serializable!,
      linearizable: linearizable!,
      large: large!,
    },
    readMillis: timer.fastest.get(linearizable!),
    localReadMillis: timer.fastest.get(serializable!),
    readError: linearizable!.failure?.text,
    wantsUser: timer.fastest.get(linearizable!) === undefined ? undefined : timer.wantsUser,
  });
}

class RequestTimer {
  /** A request was refused because it had no authenticated user. */
  wantsUser = false;
  /** The fastest attempt of each request. It shows the network latency, because a busy CPU delays only some attempts. */
  readonly fastest = new Map<Timed, number>();
  readonly #deadline: Deadline;
  #isOver: boolean;

  constructor(deadline: Deadline, until: Promise<unknown> | undefined) {
    this.#deadline = deadline;
    this.#isOver = until === undefined;
    void until?.then(() => {
      this.#isOver = true;
    });
  }

  async repeat(request: Request, attemptsMax: number): Promise<Timed> {
    const millis: number[] = [];
    const realMillis: number[] = [];
    const failures: RequestFailure[] = [];
    while (millis.length < attemptsMax && failures.length < FAILURES_MAX) {
      if (this.#isOver && (millis.length >= ATTEMPTS.min || failures.length > 0)) break;
      if (millis.length > 0) await ownClock.pause(Math.random() * PAUSE_MILLIS_MAX);
      const timeoutMillis = this.#deadline.left(CALL_MILLIS);
      if (timeoutMillis < TIMEOUT_MILLIS_MIN && millis.length > 0) break;
      const [elapsed, began] = [ownClock.stopwatch(), performance.now()];
      let pending = (): number => 0;
      // HTTP/2 has written the request by the end of the next turn.
      void nextTurn()
        .then(() => nextTurn())
        .then(() => {
          pending = ownClock.pendingStopwatch(2);
        });
      await ownClock
        .retryIfStalled(Math.max(timeoutMillis, TIMEOUT_MILLIS_MIN), (limit) =>
          request({ timeoutMillis: limit }),
        )
        .catch((error: unknown) => {
          // A member contacts the leader before it refuses a linearizable read, so the duration of a refused read is
          // valid too.
          const { kind, text } = causeOf(error);
          if (kind === "login") this.wantsUser = true;
          else
            failures.push({
              kind: kind === "reset" ? "refused" : kind === "refused" || kind === "silent" ? kind : "error",
              text,
            });
        });
      millis.push(tenths(Math.max(elapsed(), pending())));
      realMillis.push(performance.now() - began);
    }
    const timed = known<Timed>({ millis, failed: failures.length || undefined, failure: failures.at(-1) });
    // The minimum of `millis` is not used, because it would be the attempt from which the longest stall was subtracted.
    const median = millis.toSorted((a, b) => a - b)[(millis.length - 1) >> 1]!;
    if (millis.length > failures.length) this.fastest.set(timed, Math.round(Math.min(median, ...realMillis)));
    return timed;
  }
}

function tenths(millis: number): number {
  return Math.round(millis * 10) / 10;
}
