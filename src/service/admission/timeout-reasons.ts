// Gives clients the cause of a timeout instead of "context deadline exceeded". If this member has no leader, or its
// disk is full or stalled, waiting requests fail with that reason shortly before their deadline. A healthy member does
// not track its requests here.
import { errors } from "../../base/errors.ts";
import { stalledMillis, timeoutReason } from "../../member/health/problems.ts";
import type { Replica } from "../../member/replica.ts";
import type { ServerCall } from "../../ports/call.ts";
import { traitsOf } from "../../wire/rpcs.ts";
import type { Check, Stage } from "../pipeline.ts";
import type { Rpc } from "../request.ts";

/** A request with a very short deadline still gets this long to succeed. */
const WAIT_MILLIS_MIN = 100;
/** How long before its deadline a request is failed, so that the response arrives while the client is still waiting. */
const MARGIN_MILLIS = 400;

type Host = Pick<
  Replica,
  "applyContext" | "clock" | "conditions" | "engine" | "localId" | "options" | "stopped"
>;

export class TimeoutReasons implements Stage {
  readonly #replica: Host;
  /** A request that was held or repeated comes here more than once. */
  readonly #watched = new WeakSet<ServerCall>();

  constructor(replica: Host) {
    this.#replica = replica;
  }

  checkFor({ path, kind }: Rpc): Check | undefined {
    if (kind !== "unary") return undefined;
    const isRead = traitsOf(path).retry === "read";
    return ({ call }) => {
      // A slow write may become a stall while the request waits.
      if (timeoutReason(this.#replica) !== undefined || stalledMillis(this.#replica) > 0)
        this.#watch(call, isRead);
      return undefined;
    };
  }

  #watch(call: ServerCall, isRead: boolean): void {
    if (this.#watched.has(call) || call.deadline === Number.POSITIVE_INFINITY) return;
    this.#watched.add(call);
    const { clock } = this.#replica;
    const delayMillis = Math.max(WAIT_MILLIS_MIN, call.deadline - MARGIN_MILLIS - clock.now());
    const timer = clock.after(delayMillis, () => this.#explain(call, isRead));
    call.cancellation.listen(() => timer.cancel());
  }

  #explain(call: ServerCall, isRead: boolean): void {
    const reason = this.#replica.stopped ? undefined : timeoutReason(this.#replica);
    // Clients take "no leader" as proof that a write was not applied, but a leader may have received it meanwhile.
    if (reason === undefined || (reason === errors.noLeader && !isRead)) return;
    // A response that has started is not interrupted.
    if (!call.done && call.bufferedBytes === 0) call.fail(reason);
  }
}
