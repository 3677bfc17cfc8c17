// A fake replica for testing one background job. Time is simulated, proposals are recorded and succeed, and the test
// provides any other components. Accessing a missing component throws.

import { setImmediate as turn } from "node:timers/promises";
import { type MemberId, memberId } from "../../base/brand.ts";
import { silentLogger } from "../../ports/logger.ts";
import { silentMetrics } from "../../ports/metrics.ts";
import { SimClock } from "../../sim/clock.ts";
import { SIM_MEMBER_OPTIONS } from "../../sim/machine.ts";
import { Stepper } from "../../sim/stepper.ts";
import { Conditions } from "../health/conditions.ts";
import { Counters } from "../observe/counters.ts";
import { Timings } from "../observe/timings.ts";
import type { Replica } from "../replica.ts";
import type { Waiter } from "../requests/proposals.ts";
import type { RequestField } from "../requests/request.ts";

/** Each part may have only the properties that the test needs. */
export type FakeParts = { readonly [Name in keyof Replica]?: Partial<Replica[Name]> };

export const LOCAL_ID: MemberId = memberId(1n);

export class FakeReplica {
  readonly clock = new SimClock();
  readonly logger = silentLogger;
  readonly options = SIM_MEMBER_OPTIONS;
  readonly counters = new Counters();
  readonly timings = new Timings(silentMetrics);
  readonly localId = LOCAL_ID;
  readonly conditions = new Conditions();
  readonly stopped = false;
  readonly proposed: { readonly field: RequestField; readonly body: Uint8Array }[] = [];
  readonly proposer = {
    propose: (field: RequestField, body: Uint8Array, waiter: Waiter): void => {
      this.proposed.push({ field, body });
      waiter.applied({ id: 0n, op: "", response: undefined, error: undefined });
    },
  };

  fatal(error: unknown): void {
    throw error;
  }
}

export function fakeReplica(parts: FakeParts): Replica & FakeReplica {
  const fake = Object.defineProperties(new FakeReplica(), Object.getOwnPropertyDescriptors(parts));
  fake.conditions.set("starting", false);
  return new Proxy(fake, {
    get(target, name) {
      if (!(name in target)) throw new Error(`the fake replica has no ${String(name)}`);
      return Reflect.get(target, name);
    },
  }) as Replica & FakeReplica;
}

/** Runs everything that is due within the next `millis` milliseconds. */
export function pass(clock: SimClock, millis: number): Promise<void> {
  return new Stepper(clock, turn).pass(millis);
}
