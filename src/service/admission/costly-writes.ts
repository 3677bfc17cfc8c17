// Proposes only a few costly writes at a time. Entries are applied in the order of the log, so once many of them are in
// it, every other write and every linearizable read waits for them all (decision 046). Cheap writes never wait here.
import { copyBytes } from "../../base/bytes.ts";
import { errors } from "../../base/errors.ts";
import { Lanes, type Work } from "../../base/lanes.ts";
import type { Callers } from "../../member/callers.ts";
import { requestTimeoutMillis } from "../../member/options.ts";
import type { Waiter } from "../../member/proposals.ts";
import type { Replica } from "../../member/replica.ts";
import type { RequestField } from "../../member/request.ts";
import type { ServerCall } from "../../ports/call.ts";

/** Thousands of cheaper writes are applied within a tenth of a second, and the fair queue limits their number. */
const COSTLY_STEPS_MIN = 512;
/** About 30 ms of CPU time, which keeps a member busy during the fsync and the round trip of the next writes. */
const LANE_BUDGET = 1 << 19;

export type Write = {
  readonly call: ServerCall;
  readonly field: RequestField;
  /** Valid only during the call of `propose`. */
  readonly body: Uint8Array;
  readonly waiter: Waiter;
};

type Costly = Write & Work & { readonly deadline: number };
type Proposer = Pick<Replica, "propose" | "clock" | "options">;

export class CostlyWrites {
  readonly #replica: Proposer;
  readonly #callers: Pick<Callers, "of">;
  readonly #lanes = new Lanes<Costly>(LANE_BUDGET);

  constructor(replica: Proposer, callers: Pick<Callers, "of">) {
    this.#replica = replica;
    this.#callers = callers;
  }

  /** `steps` is the estimated cost of applying the write. */
  propose(write: Write, steps: number): void {
    const { call, field, body, waiter } = write;
    const replica = this.#replica;
    if (steps < COSTLY_STEPS_MIN) {
      replica.propose(field, body, waiter, this.#callers.of(call), call);
      return;
    }
    const deadline = replica.clock.now() + requestTimeoutMillis(replica.options);
    const costly = { ...write, size: steps, owner: call.peer, deadline };
    if (this.#lanes.enter(costly)) this.#begin(costly);
    else {
      costly.body = copyBytes(body);
      call.onCancel = () => this.#lanes.withdraw(costly);
    }
  }

  #begin(write: Costly): void {
    const { call, field, body, waiter, deadline } = write;
    const { clock } = this.#replica;
    call.onCancel = undefined;
    // The requests that have arrived while this write was applied are read before the next one is proposed.
    const leave = (): void =>
      clock.endOfTurn(() => {
        for (const next of this.#lanes.leave(write)) this.#begin(next);
      });
    const leaving: Waiter = {
      applied: (result) => {
        leave();
        waiter.applied(result);
      },
      failed: (error) => {
        leave();
        waiter.failed(error);
      },
    };
    if (call.done || clock.now() > deadline) leaving.failed(errors.timeout);
    else this.#replica.propose(field, body, leaving, this.#callers.of(call), call);
  }
}
