// Proposes only a few costly writes at a time. Entries are applied in the order of the log, so once many of them are in
// it, every other write and every linearizable read waits for them all (decision 046). Cheap writes never wait here.

import { errors } from "../../base/errors.ts";
import { Lanes, type Work } from "../../base/lanes.ts";
import type { Proposer } from "../../member/proposer.ts";
import type { Callers } from "../../member/requests/callers.ts";
import type { Proposals, Waiter } from "../../member/requests/proposals.ts";
import type { RequestField } from "../../member/requests/request.ts";
import type { ServerCall } from "../../ports/call.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Request } from "../request.ts";

/** Thousands of cheaper writes are applied within a tenth of a second, and the fair queue limits their number. */
const COSTLY_STEPS_MIN = 512;
/** About 30 ms of CPU time, which keeps a member busy during the fsync and the round trip of the next writes. */
const LANE_BUDGET = 1 << 19;

export type Write = {
  readonly field: RequestField;
  /** The canonical encoding: either the request's own bytes, or bytes that never change. */
  readonly body: Uint8Array;
  readonly waiter: Waiter;
};

/** It does not refer to the request, so that the decoded message is freed while the write waits. */
type Costly = Write & Work & { readonly call: ServerCall };
type Host = {
  readonly proposer: Pick<Proposer, "propose">;
  readonly clock: Pick<Clock, "now" | "endOfTurn">;
  readonly proposals: Pick<Proposals, "wereStranded">;
};

export class CostlyWrites {
  readonly #replica: Host;
  readonly #callers: Pick<Callers, "of">;
  readonly #lanes = new Lanes<Costly>({ budget: LANE_BUDGET, factor: 8 });
  /** The writes that have a place in a lane. */
  readonly #running = new Set<Costly>();

  constructor(replica: Host, callers: Pick<Callers, "of">) {
    this.#replica = replica;
    this.#callers = callers;
    // A write that was lost with its leader would otherwise block its lane until it times out.
    replica.proposals.wereStranded.add(() => {
      for (const write of this.#running) this.#leave(write);
    });
  }

  get hasQueue(): boolean {
    return this.#lanes.hasQueue;
  }

  /** Proposes with the request's caller and observer. `steps` is the estimated cost of applying the write. */
  propose(request: Request, write: Write, steps = 0): void {
    const { call } = request;
    const { field, body, waiter } = write;
    const replica = this.#replica;
    if (steps < COSTLY_STEPS_MIN) {
      replica.proposer.propose(field, body, waiter, this.#callers.of(call), call);
      return;
    }
    const costly = { ...write, call, size: steps, sender: call.peer };
    if (this.#lanes.enter(costly)) this.#begin(costly);
    else {
      if (body === request.bytes) costly.body = request.retain().bytes;
      call.cancellation.listen(() => this.#lanes.withdraw(costly));
    }
  }

  #begin(write: Costly): void {
    const { call, field, body, waiter } = write;
    this.#running.add(write);
    const leaving: Waiter = {
      applied: (result) => {
        this.#leave(write);
        waiter.applied(result);
      },
      failed: (error) => {
        this.#leave(write);
        waiter.failed(error);
      },
    };
    if (call.done || call.ticket?.isLate(this.#replica.clock.now())) leaving.failed(errors.tooManyRequests);
    else this.#replica.proposer.propose(field, body, leaving, this.#callers.of(call), call);
  }

  #leave(write: Costly): void {
    if (!this.#running.delete(write)) return;
    // The requests that have arrived while this write was applied are read before the next one is proposed.
    this.#replica.clock.endOfTurn(() => {
      for (const next of this.#lanes.leave(write)) this.#begin(next);
    });
  }
}
