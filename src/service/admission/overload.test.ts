// Goal: each condition of the rule in docs/limits.md is needed for a rejection. Method: the stage alone, with gauges that
// the test sets, and calls that it serves or lets time out. The twin run judges the rule as a whole.
import assert from "node:assert/strict";
import { test } from "node:test";
import { errors } from "../../base/errors.ts";
import { CALL_BYTES } from "../../base/held-memory.ts";
import type { ServerCall, Ticket, UnaryMethod } from "../../ports/call.ts";
import { rangeRequest } from "../../sim/client.ts";
import { ManualClock } from "../../sim/manual-clock.ts";
import { encodeRangeRequest } from "../../wire/generated/etcdserverpb.ts";
import { LocalCall } from "../local-call.ts";
import { pipelineOf } from "../testing/requests.ts";
import { Overload } from "./overload.ts";

const STEP_MILLIS = 20;
const EVENT = "/registry/events/default/a";
const NO_DEADLINE = Number.POSITIVE_INFINITY;

type Sending = {
  readonly method?: "Put" | "Range";
  readonly key?: string;
  readonly host?: string;
  readonly timeoutMillis?: number;
  /** How long the message arrives after its headers. */
  readonly ageMillis?: number;
};
type Load = Sending & {
  readonly perStep?: number;
  /** When the n-th call is answered. By default it never is. */
  readonly latencyMillis?: (n: number) => number;
  /** When the client cancels a call. By default it does so at the deadline. */
  readonly cancelMillis?: number;
};

const SATURATED = {
  busyShare: 1,
  hasQueue: true,
  logFill: 0,
  applies: true,
  unapplied: 0,
  term: 1,
  coldCalls: 0,
  heldBytesMax: 1 << 30,
};

const isRejected = ({ error }: LocalCall): boolean => error === errors.tooManyRequests;

class Member {
  readonly clock = new ManualClock(10_000);
  readonly state: typeof SATURATED;
  readonly shed: string[] = [];
  readonly unread: [ageMillis: number, leftMillis: number][] = [];
  /** The calls that have passed the stage. */
  readonly begun = new Set<ServerCall>();
  readonly #pipeline;
  #open: { readonly at: number; readonly end: () => void }[] = [];
  #busyMillis = 0;
  #appliedIndex = 0;

  constructor(changes: Partial<typeof SATURATED> = {}) {
    const state = { ...SATURATED, ...changes };
    this.state = state;
    const overload = new Overload({
      clock: this.clock,
      heldBytesMax: () => state.heldBytesMax,
      coldCalls: state.coldCalls,
      gauges: {
        busyMillis: () => this.#busyMillis,
        hasQueue: () => state.hasQueue,
        logFill: () => state.logFill,
        appliedIndex: () => this.#appliedIndex,
        unapplied: () => state.unapplied,
        term: () => state.term,
      },
      onLimit: (_limit, _address, whose) => this.shed.push(`${whose!.client} ${whose!.flow}`),
    });
    this.#pipeline = pipelineOf({ overload }, { clock: this.clock });
  }

  send({
    method = "Put",
    key = EVENT,
    host = "api",
    timeoutMillis = 1000,
    ageMillis = 0,
  }: Sending = {}): LocalCall {
    const { time } = this.clock;
    const started = time - ageMillis;
    const relay = { via: "gateway", address: `${host}:1`, commonName: undefined, userAgent: "" } as const;
    const call = Object.assign(new LocalCall({ started, deadline: started + timeoutMillis, relay }), {
      rejectUnread: (before: number, deadline: number) => {
        this.unread.push([Math.round(time - before), Math.round(deadline - time)]);
        return 2;
      },
    });
    const handler = this.#pipeline.method(`/etcdserverpb.KV/${method}`, {
      kind: "unary",
      handle: (request) => void this.begun.add(request.call),
    });
    // A put has its key in the same field.
    (handler as UnaryMethod).handle(call, encodeRangeRequest(rangeRequest(key)));
    return call;
  }

  pass(millis: number): void {
    this.#busyMillis += this.state.busyShare * millis;
    if (this.state.applies) this.#appliedIndex++;
    this.clock.time += millis;
    for (const { at, end } of this.#open) if (at <= this.clock.time) end();
    this.#open = this.#open.filter(({ at }) => at > this.clock.time);
    this.clock.advance(0);
    this.clock.settle();
  }

  /** Returns the number of rejected calls of each load. */
  offer(millis: number, ...loads: Load[]): number[] {
    const sent = loads.map((): LocalCall[] => []);
    for (let step = 0; step < millis / STEP_MILLIS; step++) {
      for (const [at, load] of loads.entries())
        for (let left = load.perStep ?? 1; left > 0; left--) sent[at]!.push(this.#offer(load, step));
      this.pass(STEP_MILLIS);
    }
    return sent.map((calls) => calls.filter(isRejected).length);
  }

  #offer(load: Load, n: number): LocalCall {
    const call = this.send(load);
    const answered = load.latencyMillis?.(n) ?? NO_DEADLINE;
    const canceled = load.cancelMillis ?? call.deadline - this.clock.time;
    const end = (): void => (answered <= canceled ? call.end() : call.cancel());
    if (!call.done) this.#open.push({ at: this.clock.time + Math.min(answered, canceled), end });
    return call;
  }
}

/** A member whose flow of puts has just become a flood, and has had about 50 calls a second served. */
function overloaded(timeoutMillis: number): Member {
  const member = new Member();
  member.offer(10_000, { timeoutMillis, latencyMillis: () => 200 });
  for (let millis = 0; member.shed.length === 0; millis += STEP_MILLIS) {
    assert.ok(millis < 10_000, "no call is rejected");
    member.offer(STEP_MILLIS, { timeoutMillis, perStep: timeoutMillis < 1000 ? 10 : 2 });
  }
  return member;
}

/** A member whose flow has lost a few calls without growing. Three calls are running, and there is no room for another. */
function losing(): { member: Member; running: LocalCall[] } {
  const member = new Member();
  const send = (): LocalCall => member.send({ timeoutMillis: 5000 });
  // A slow call makes the member count, and ends a period.
  const endPeriod = (): void => {
    member.pass(200);
    member.send({ host: "other", ageMillis: 200 }).end();
  };
  endPeriod();
  const calls = Array.from({ length: 6 }, send);
  for (let left = 5000; left > 0; left -= 200) endPeriod();
  for (const call of calls.splice(0, 3)) {
    call.cancel();
    endPeriod();
  }
  return { member, running: calls };
}

const IDLE = { busyShare: 0.1, hasQueue: false };
/** Twice the load that is served. No call times out within eight seconds. */
const growing = (perStep: number): Load => ({
  perStep,
  timeoutMillis: 5000,
  latencyMillis: (n) => STEP_MILLIS * n,
});

for (const [what, state, load, rejects] of [
  ["a busy thread with a queue", {}, {}, true],
  ["a busy thread with a queue, for reads", {}, { method: "Range" }, true],
  ["a thread that sleeps for a fifth of the time", { busyShare: 0.8 }, {}, false],
  ["a busy thread without a queue", { hasQueue: false }, {}, false],
  ["a busy thread with half of the proposals pending", { hasQueue: false, logFill: 0.5 }, {}, true],
  ["a slow disk or link on an idle member", { ...IDLE, logFill: 0.9 }, {}, false],
  ["a log for which writes wait", { ...IDLE, logFill: 1 }, {}, true],
  ["a log for which writes wait, for reads", { ...IDLE, logFill: 1 }, { method: "Range" }, false],
  ["a log that commits nothing", { ...IDLE, logFill: 1, applies: false }, {}, false],
  ["a member without a leader", { term: 0, logFill: 1 }, {}, false],
  ["a queue that answers just in time", {}, { latencyMillis: () => 1000 }, false],
  ["a queue that loses one call in ten", {}, { latencyMillis: (n: number) => (n % 10 ? 900 : 2000) }, false],
  ["a queue that loses one call in three", {}, { latencyMillis: (n: number) => (n % 3 ? 900 : 2000) }, true],
  ["a client that waits as long as it takes", {}, { timeoutMillis: NO_DEADLINE }, false],
  ["a client that gives up without a deadline", {}, { timeoutMillis: NO_DEADLINE, cancelMillis: 3000 }, true],
  ["a client that cancels its calls early", {}, { timeoutMillis: 60_000, cancelMillis: 500 }, true],
  [
    "a client that cancels its calls early on an idle member",
    IDLE,
    { timeoutMillis: 60_000, cancelMillis: 500 },
    false,
  ],
  ["a queue that grows towards the timeout", {}, growing(8), true],
  ["a queue that grows towards the timeout on an idle member", IDLE, growing(8), false],
  [
    "a queue of few calls that grows towards the timeout",
    {},
    { ...growing(1), latencyMillis: (n: number) => 4 * n },
    false,
  ],
  ["a queue that grows far from the timeout", {}, { ...growing(8), timeoutMillis: 60_000 }, false],
  ["a small flow behind the entries of other members", { unapplied: 200 }, {}, false],
  ["a readiness probe", {}, { method: "Range", key: "/registry/health" }, false],
] as const)
  test(`${what} gets ${rejects ? "calls" : "no call"} rejected`, () => {
    const member = new Member(state);
    assert.equal(member.offer(8000, load)[0]! > 0, rejects);
  });

test("a queue stands after two seconds, which neither a pause nor the time under another leader shortens", () => {
  const load = { timeoutMillis: 200 };
  for (const interrupt of [() => {}, (member: Member) => member.state.term++]) {
    const member = new Member();
    member.offer(1500, load);
    interrupt(member);
    assert.deepEqual(member.offer(member.state.term === 1 ? 700 : 2200, load), [0]);
    assert.ok(member.offer(500, load)[0]! > 0);
  }
  const paused = new Member();
  paused.offer(400, load);
  paused.pass(5000);
  assert.deepEqual(paused.offer(1000, load), [0]);
});

test("a client that exits and starts again is not rejected", () => {
  const member = new Member();
  const load = { timeoutMillis: 60_000, latencyMillis: () => 30_000 };
  member.offer(200, load);
  const calls = Array.from({ length: 1000 }, () => member.send(load));
  member.offer(4000, load);
  for (const call of calls) call.cancel();
  assert.deepEqual(member.offer(4000, load), [0]);
});

test("only the flow that loses calls is rejected, and only if it is a long one", () => {
  const member = new Member();
  const served = { perStep: 8, latencyMillis: () => 900 };
  const [flood, ...others] = member.offer(
    6000,
    { perStep: 8 },
    { ...served, host: "other" },
    { ...served, key: "/registry/pods/a" },
    { ...served, method: "Range" },
    { ...served, timeoutMillis: 5000 },
    { host: "light" },
  );
  assert.ok(flood! > 0);
  assert.deepEqual(others, [0, 0, 0, 0, 0]);
  assert.deepEqual([...new Set(member.shed)], ["api write /registry/events"]);
});

test("a flood over many prefixes is one flow, and a lease on its connection is not part of it", () => {
  const member = new Member();
  const loads = Array.from({ length: 100 }, (_, n) => ({ key: `/registry/${n}/a` }));
  member.offer(200, ...loads);
  const lease = { key: "/registry/leases/kube-node-lease/n", latencyMillis: () => 200 };
  assert.equal(member.offer(3000, ...loads, lease).at(-1), 0);
  assert.ok(member.shed.includes("api other"));
});

test("an overloaded flow is limited only while its resource is busy", () => {
  const member = overloaded(5000);
  const load = { timeoutMillis: 5000, perStep: 2 };
  member.offer(5000, { ...load, latencyMillis: () => 1500 });
  assert.ok(member.offer(1000, { ...load, latencyMillis: () => 1500 })[0]! > 50);
  Object.assign(member.state, IDLE);
  member.offer(700, { ...load, latencyMillis: () => 1500 });
  assert.deepEqual(member.offer(1000, { ...load, latencyMillis: () => 1500 }), [0]);
});

test("a queued call of a flood is late after a second, or half of its timeout", () => {
  for (const [timeoutMillis, lateMillis] of [
    [5000, 1000],
    [400, 200],
  ] as const) {
    const member = overloaded(timeoutMillis);
    let ticket: Ticket | undefined;
    for (; ticket === undefined; member.pass(STEP_MILLIS)) ({ ticket } = member.send({ timeoutMillis }));
    const other = member.send({ timeoutMillis, host: "other" }).ticket!;
    const load = { timeoutMillis, perStep: 10 };
    member.offer(lateMillis - 2 * STEP_MILLIS, load);
    assert.equal(ticket.isLate(member.clock.time), false);
    member.offer(2 * STEP_MILLIS, load);
    assert.deepEqual([ticket.isLate(member.clock.time), other.isLate(member.clock.time)], [true, false]);
    Object.assign(member.state, IDLE);
    member.pass(3000);
    assert.equal(ticket.isLate(member.clock.time), false, "a pause is no saturation");
  }
});

test("a relapse is limited at once, and a later burst is served whole", () => {
  for (const [calmMillis, rejects] of [
    [8000, true],
    [12_000, false],
  ] as const) {
    const member = overloaded(5000);
    member.offer(6000, { timeoutMillis: 5000, latencyMillis: () => 20 });
    member.offer(calmMillis, { timeoutMillis: 5000, latencyMillis: () => 120 });
    assert.equal(member.offer(STEP_MILLIS, { timeoutMillis: 5000, perStep: 1000 })[0]! > 0, rejects);
  }
});

test("a small flow is not rejected beside a burst that came before any call was counted", () => {
  const member = new Member();
  member.offer(STEP_MILLIS, { host: "other", perStep: 500, timeoutMillis: NO_DEADLINE });
  assert.deepEqual(member.offer(8000, {}), [0]);
});

test("a write that has waited too long to be read takes the unread ones with it, once in a period", () => {
  const member = overloaded(5000);
  const shed = member.shed.length;
  for (const ageMillis of [200, 1400, 1400])
    assert.equal(member.send({ timeoutMillis: 5000, ageMillis }).error, errors.tooManyRequests);
  assert.deepEqual(
    member.unread.map((times) => times.map((each) => Math.round(each / 100))),
    [[3, 48]],
  );
  assert.equal(member.shed.length - shed, 5);
});

test("a flood is rejected at once, but not while the code is cold", () => {
  for (const [coldCalls, rejects] of [
    [0, true],
    [1000, true],
    [5000, false],
  ] as const)
    assert.equal(new Member({ coldCalls }).offer(4500, { timeoutMillis: 5000, perStep: 8 })[0]! > 0, rejects);
});

test("workers are no flood, however close to their timeout they are served", () => {
  const member = new Member();
  // The first calls come before any is counted, so the flow grows as they are answered.
  const calls = Array.from({ length: 480 }, () => member.send({ timeoutMillis: 5000 }));
  for (let step = 0; step < 1000; step++) {
    member.pass(STEP_MILLIS);
    for (const call of calls.splice(0, 2)) {
      call.end();
      calls.push(member.send({ timeoutMillis: 5000 }));
    }
  }
  assert.deepEqual(member.shed, []);
});

test("the excess of a flow that does not grow waits for room in the order of its arrival", () => {
  const { member, running } = losing();
  const [canceled, first, second] = [0, 1, 2].map(() => member.send({ timeoutMillis: 5000 }));
  member.pass(1000);
  canceled!.cancel();
  for (const call of running) call.end();
  const last = member.send({ timeoutMillis: 5000 });
  member.pass(STEP_MILLIS);
  assert.deepEqual(
    [canceled!, first!, second!, last].map((call) => member.begun.has(call)),
    [false, true, false, false],
  );
  assert.deepEqual([first!.done, second!.done, last.done], [false, false, false]);
});

test("a held call is rejected a second before its deadline, also if no other call arrives or ends", () => {
  const { member } = losing();
  const [call, shed] = [member.send({ timeoutMillis: 5000 }), member.shed.length];
  member.offer(3900);
  assert.equal(call.done, false);
  member.offer(300);
  assert.deepEqual([isRejected(call), member.begun.has(call)], [true, false]);
  assert.deepEqual(member.shed.slice(shed), ["api write /registry/events"]);
});

test("a held call that is too old is rejected, even if nothing else runs", () => {
  const { member, running } = losing();
  const calls = [0, 1, 2].map(() => member.send({ timeoutMillis: 5000 }));
  for (const each of running) each.end();
  member.pass(4500);
  assert.deepEqual(calls.map(isRejected), [true, true, true]);
});

test("held calls begin when the member has time", () => {
  const { member } = losing();
  const calls = [0, 1, 2].map(() => member.send({ timeoutMillis: 5000 }));
  Object.assign(member.state, IDLE);
  member.offer(500);
  assert.ok(calls.every((call) => member.begun.has(call)));
});

test("held calls have a memory limit, and a canceled one frees its part", () => {
  const { member } = losing();
  member.state.heldBytesMax = 2.5 * CALL_BYTES;
  const send = (): LocalCall => member.send({ timeoutMillis: 5000 });
  const calls = [send(), send(), send()];
  calls[0]!.cancel();
  assert.deepEqual([...calls, send(), send()].map(isRejected), [false, false, true, false, true]);
});

test("a call that was read late and so times out young does not shorten the wait of the others", () => {
  const { member } = losing();
  const young = member.send({ timeoutMillis: 5000, ageMillis: 1200 });
  young.cancel();
  const call = member.send({ timeoutMillis: 5000 });
  member.offer(3000);
  assert.equal(call.done, false);
});

test("a member that keeps up counts no call", () => {
  const member = new Member();
  member.offer(3000, { latencyMillis: () => 80 });
  assert.equal(member.send().ticket, member.send().ticket);
});
