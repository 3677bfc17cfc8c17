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

const INTERVAL_MILLIS = 100;
/** How long before its deadline a request is failed, so that the response arrives while the client is still waiting. */
const MARGIN_MILLIS = 400;

type Host = Pick<
  Replica,
  "applyContext" | "clock" | "conditions" | "engine" | "localId" | "options" | "stopped"
>;

export class TimeoutReasons implements Stage {
  readonly #replica: Host;
  /** Whether each call only reads. */
  readonly #waiting = new Map<ServerCall, boolean>();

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
    if (this.#waiting.has(call) || call.deadline === Number.POSITIVE_INFINITY) return;
    this.#waiting.set(call, isRead);
    if (this.#waiting.size === 1) this.#scheduleCheck();
  }

  #scheduleCheck(): void {
    this.#replica.clock.after(INTERVAL_MILLIS, () => {
      if (this.#replica.stopped) return;
      this.#check();
      if (this.#waiting.size > 0) this.#scheduleCheck();
    });
  }

  #check(): void {
    const reason = timeoutReason(this.#replica);
    const due = this.#replica.clock.now() + MARGIN_MILLIS;
    for (const [call, isRead] of this.#waiting) {
      if (!call.done && call.deadline > due) continue;
      this.#waiting.delete(call);
      // Clients take "no leader" as proof that a write was not applied, but a leader may have received it meanwhile.
      if (reason === errors.noLeader && !isRead) continue;
      // A response that has started is not interrupted.
      if (!call.done && call.bufferedBytes === 0 && reason !== undefined) call.fail(reason);
    }
  }
}
