// Goal: a lasting overload is answered at the server's capacity and in time, and nothing else is ever rejected. Method:
// the stage in front of a model server that works off a queue at a fixed rate, in steps of a manual clock, and single
// calls on each side of the thresholds in docs/limits.md.
import assert from "node:assert/strict";
import { test } from "node:test";
import { errors } from "../../base/errors.ts";
import { Fifo } from "../../base/fifo.ts";
import type { UnaryMethod } from "../../ports/call.ts";
import { putRequest, rangeRequest } from "../../sim/client.ts";
import { ManualClock } from "../../sim/manual-clock.ts";
import { forEachSeed } from "../../sim/testing/seeds.ts";
import { encodePutRequest, encodeRangeRequest } from "../../wire/generated/etcdserverpb.ts";
import { LocalCall } from "../local-call.ts";
import { pipelineOf } from "../testing/requests.ts";
import { FlowLoad } from "./flow-load.ts";
import { Overload } from "./overload.ts";

const STEP_MILLIS = 20;
/** Calls per second. */
const CAPACITY = 100;
const EVENT = "/registry/events/default/a";

type Call = LocalCall & { started: number; millis?: number };
type Load = {
  /** A multiple of the capacity. */
  readonly load: number;
  readonly timeoutMillis?: number;
  readonly key?: (n: number) => string;
  readonly host?: (n: number) => string;
  readonly isRead?: boolean;
  /** How long a message arrives after its headers. */
  readonly ageMillis?: number;
  readonly everyMillis?: number;
};

class Server {
  readonly clock = new ManualClock();
  readonly shed = new Set<string>();
  isDown = false;
  term = 1;
  /** The time from the end of a call's work to its response, as on a slow disk. */
  delayMillis = 0;
  readonly #queue = new Fifo<Call>();
  readonly #worked = new Fifo<[call: Call, at: number]>();
  readonly #open = new Set<Call>();
  readonly #methods: UnaryMethod[];
  #progress = 0;

  constructor() {
    const { clock } = this;
    const overload = new Overload({
      clock,
      progress: () => this.#progress,
      term: () => this.term,
      onLimit: (_limit, _address, whose) => this.shed.add(whose!.flow),
    });
    const pipeline = pipelineOf({ overload }, { clock });
    this.#methods = ["Put", "Range"].map(
      (name) =>
        pipeline.method(`/etcdserverpb.KV/${name}`, {
          kind: "unary",
          handle: ({ call }) => this.#queue.push(call as Call),
        }) as UnaryMethod,
    );
  }

  send(
    { timeoutMillis = Number.POSITIVE_INFINITY, key, host, isRead, ageMillis = 0 }: Omit<Load, "load">,
    n = 0,
  ): Call {
    const started = this.clock.time - ageMillis;
    const relay = {
      via: "gateway",
      address: `${host?.(n) ?? "api"}:1`,
      commonName: undefined,
      userAgent: "",
    } as const;
    const onEnd = (): void => {
      call.millis = this.clock.time - started;
      this.#open.delete(call);
    };
    const call: Call = Object.assign(new LocalCall({ deadline: started + timeoutMillis, onEnd, relay }), {
      started,
    });
    const name = key?.(n) ?? EVENT;
    this.#open.add(call);
    if (isRead) this.#methods[1]!.handle(call, encodeRangeRequest(rangeRequest(name)));
    else this.#methods[0]!.handle(call, encodePutRequest(putRequest(name, "v")));
    return call;
  }

  /** The queued calls are never answered, as if they had been forwarded to the old leader. */
  replaceLeader(): void {
    while (this.#queue.length > 0) this.#queue.shift();
    this.term++;
  }

  /** Like the real queues, it skips the calls that have ended, and rejects those that are late. */
  step(): void {
    this.clock.time += STEP_MILLIS;
    const now = this.clock.time;
    for (const call of this.#open) if (call.deadline < now) call.cancel();
    if (this.isDown) return;
    for (let left = (CAPACITY * STEP_MILLIS) / 1000; left > 0 && this.#queue.length > 0; ) {
      const call = this.#queue.shift()!;
      if (call.ticket?.isLate(now)) call.fail(errors.tooManyRequests);
      if (call.done) continue;
      this.#worked.push([call, now]);
      this.#progress++;
      left--;
    }
    while (this.#worked.length > 0 && this.#worked.first![1] + this.delayMillis <= now)
      this.#worked.shift()![0].end();
  }

  /** Returns the calls of each load. */
  offer(seconds: number, ...loads: Load[]): Call[][] {
    const sent = loads.map((): Call[] => []);
    for (let millis = 0; millis < 1000 * seconds; millis += STEP_MILLIS) {
      for (const [at, each] of loads.entries()) {
        const every = each.everyMillis ?? STEP_MILLIS;
        const due = (each.load * CAPACITY * (millis + every)) / 1000;
        const calls = sent[at]!;
        if (millis % every === 0) while (calls.length < due) calls.push(this.send(each, calls.length));
      }
      this.step();
    }
    return sent;
  }
}

const answered = (calls: Call[]): Call[] => calls.filter(({ done, error }) => done && error === undefined);
const slowest = (calls: Call[]): number => Math.max(...answered(calls).map(({ millis }) => millis!));

/** The share of the capacity that is answered under these loads, once they have lasted for a while. */
function goodput(
  server: Server,
  settleSeconds: number,
  ...loads: Load[]
): { share: number; calls: Call[][] } {
  server.offer(settleSeconds, ...loads);
  const calls = server.offer(5, ...loads);
  server.offer(3);
  return { share: answered(calls.flat()).length / (5 * CAPACITY), calls };
}

test("under a lasting overload the capacity is answered soon, and the other calls are rejected at once", () =>
  forEachSeed({ short: 6, long: 100 }, (random) => {
    const server = new Server();
    const timeoutMillis = random.pick([1000, 5000, 60_000, Number.POSITIVE_INFINITY]);
    const { share, calls } = goodput(server, 25, { load: random.pick([1.5, 2, 5]), timeoutMillis });
    assert.ok(share > 0.9, `${share} of the capacity`);
    assert.ok(slowest(calls[0]!) < 1800, `${slowest(calls[0]!)} ms`);
    const failed = calls[0]!.filter(({ error }) => error !== undefined);
    assert.ok(failed.every(({ error }) => error === errors.tooManyRequests));
    assert.ok(
      failed.filter(({ millis }) => millis! > 0).length < failed.length / 5,
      "most are rejected on arrival",
    );
    assert.deepEqual([...server.shed], ["write /registry/events"]);
  }));

for (const [what, load, delayMillis] of [
  ["in bursts", { load: 3, timeoutMillis: 5000, everyMillis: 500 }, 0],
  ["over many prefixes", { load: 3, timeoutMillis: 5000, key: (n: number) => `/registry/${n}/a` }, 0],
  ["from many hosts", { load: 3, timeoutMillis: 5000, host: (n: number) => `host${n % 300}` }, 0],
  ["on a disk that is slower than the permitted wait", { load: 2, timeoutMillis: 5000 }, 1000],
] as const)
  test(`an overload ${what} is answered at nearly the capacity`, () => {
    const server = new Server();
    server.delayMillis = delayMillis;
    const { share } = goodput(server, 12, load);
    assert.ok(share > 0.8, `${share} of the capacity`);
  });

test("an overloaded flow is not starved when the disk becomes slow", () => {
  const server = new Server();
  const load = { load: 2, timeoutMillis: 5000 };
  server.offer(6, load);
  server.delayMillis = 1500;
  assert.ok(goodput(server, 40, load).share > 0.5);
});

test("soon after an overload, calls are fast, and a later burst is served whole", () =>
  forEachSeed({ short: 3, long: 30 }, (random) => {
    const server = new Server();
    server.offer(random.between(8, 20), { load: random.between(2, 5), timeoutMillis: 5000 });
    server.offer(2, { load: 0.5, timeoutMillis: 5000 });
    const millis = slowest(server.offer(3, { load: 0.5, timeoutMillis: 5000 })[0]!);
    assert.ok(millis <= 500, `${millis} ms after two seconds`);
    const burst = Array.from({ length: 4 * CAPACITY }, () => server.send({ timeoutMillis: 5000 }));
    server.offer(5);
    assert.equal(answered(burst).length, burst.length);
  }));

test("when a flood has ended, the pauses of a member no longer get calls rejected", () => {
  const server = new Server();
  const calm = { load: 0.6, timeoutMillis: 5000 };
  server.offer(8, { ...calm, load: 2 });
  server.offer(1, calm);
  server.shed.clear();
  for (let pauses = 0; pauses < 4; pauses++) {
    server.isDown = true;
    server.offer(0.5, calm);
    server.isDown = false;
    server.offer(1, calm);
  }
  assert.equal(server.shed.size, 0);
});

test("leases, short flows and other clients are answered during a flood, and a readiness probe is never rejected", () => {
  const server = new Server();
  const others = ["/registry/leases/kube-node-lease/n", "/registry/pods/default/p"];
  const { calls } = goodput(
    server,
    12,
    { load: 3, timeoutMillis: 5000 },
    ...others.map((key, at) => ({ load: [0.4, 0.05][at]!, timeoutMillis: 5000, key: () => key })),
    { load: 0.05, timeoutMillis: 5000, host: () => "quiet" },
  );
  for (const each of calls.slice(1)) assert.equal(answered(each).length, each.length);
  for (const key of ["health", "/registry/health"]) {
    const probed = new Server();
    probed.offer(5, { load: 2, timeoutMillis: 2000, isRead: true, key: () => key });
    assert.equal(probed.shed.size, 0);
  }
});

test("the time that a message has waited to be read counts as its wait", () => {
  const server = new Server();
  const load = { load: 0.9, timeoutMillis: 5000, ageMillis: 4900 };
  server.offer(4, load);
  assert.ok(server.offer(1, load)[0]!.every(({ error }) => error === errors.tooManyRequests));
});

test("workers that each wait for their answer are never rejected, however long they wait", () =>
  forEachSeed({ short: 4, long: 50 }, (random) => {
    const server = new Server();
    const timeoutMillis = random.pick([5000, 60_000, Number.POSITIVE_INFINITY]);
    const count = random.between(20, timeoutMillis === 5000 ? 400 : 1200);
    server.delayMillis = random.pick([0, 300]);
    const workers: Call[] = [];
    for (let step = 0; step < 25_000 / STEP_MILLIS; step++) {
      // They begin within 400 ms.
      for (let at = 0; at < Math.min(1, (step + 1) / 20) * count; at++)
        if (workers[at]?.done !== false) workers[at] = server.send({ timeoutMillis });
      server.step();
    }
    assert.equal(server.shed.size, 0);
  }));

/** Runs workers that pause after each call, beside the `others`. Returns the workers' calls that were rejected. */
function work(
  server: Server,
  workers: Call[],
  pauseMillis: number,
  seconds: number,
  ...others: Load[]
): number {
  let rejected = 0;
  for (let step = 0; step < (1000 * seconds) / STEP_MILLIS; step++) {
    for (const [at, call] of workers.entries()) {
      if (!call.done || server.clock.time < call.started + call.millis! + pauseMillis) continue;
      if (call.error !== undefined) rejected++;
      workers[at] = server.send({ timeoutMillis: 30_000 });
    }
    for (const load of others) for (let n = 0; n < Math.ceil(2 * load.load); n++) server.send(load);
    server.step();
  }
  return rejected;
}

for (const pauseMillis of [0, 100, 500])
  test(`workers that pause for ${pauseMillis} ms are no longer rejected some seconds after a flood`, () => {
    const server = new Server();
    const workers = Array.from({ length: 2.5 * CAPACITY }, () => server.send({ timeoutMillis: 30_000 }));
    assert.equal(work(server, workers, pauseMillis, 5), 0);
    assert.ok(work(server, workers, pauseMillis, 5, { load: 2, timeoutMillis: 30_000 }) > 0);
    work(server, workers, pauseMillis, 10);
    assert.equal(work(server, workers, pauseMillis, 5), 0);
  });

test("calls with a short deadline do not get patient workers rejected", () => {
  const server = new Server();
  const workers: Call[] = [];
  let rejected = 0;
  for (let tenths = 0; tenths < 100; tenths++) {
    if (tenths < 25) for (let n = 0; n < 6; n++) workers.push(server.send({ timeoutMillis: 30_000 }));
    server.send({ timeoutMillis: 500 });
    rejected += work(server, workers, 0, 0.1);
  }
  assert.deepEqual([rejected, server.shed.size], [0, 1]);
});

test("an outage rejects nothing, and its backlog is served however old it is, also beside new calls", () =>
  forEachSeed({ short: 6, long: 100 }, (random) => {
    const server = new Server();
    const load = {
      load: random.between(1, 7) / 10,
      timeoutMillis: random.pick([1000, Number.POSITIVE_INFINITY]),
    };
    server.offer(1, load);
    server.isDown = true;
    server.offer(random.between(1, 12), load);
    // Calls with a short deadline could not wait behind such a burst.
    for (let left = load.timeoutMillis > 1000 ? random.below(500) : 0; left > 0; left--) server.send(load);
    server.isDown = false;
    server.offer(15, load);
    assert.equal(server.shed.size, 0);
  }));

test("the rejections of a flood end with the leader, and begin again under the next one", () => {
  const server = new Server();
  const load = { load: 2, timeoutMillis: 5000 };
  server.offer(6, load);
  assert.equal(server.shed.size, 1);
  server.shed.clear();
  [server.isDown, server.term] = [true, 0];
  server.offer(3, load);
  assert.equal(server.shed.size, 0);
  [server.isDown, server.term] = [false, 2];
  assert.ok(goodput(server, 12, load).share > 0.9);
});

test("the calls that were lost with a leader get no call rejected under the next one", () => {
  const server = new Server();
  const loads = [300, 5000].map((timeoutMillis) => ({ load: 0.4, timeoutMillis }));
  // Only a member with slow calls counts them.
  server.delayMillis = 120;
  server.offer(2, ...loads);
  server.isDown = true;
  server.offer(1.2, ...loads);
  server.replaceLeader();
  server.isDown = false;
  server.offer(6, ...loads);
  assert.equal(server.shed.size, 0);
});

test("a member that keeps up counts no call", () => {
  assert.ok(new Server().offer(5, { load: 1 })[0]!.every(({ ticket }) => ticket === undefined));
});

/** The stage alone. Each call is counted, because it has waited for at least 100 ms to be read. */
function counting() {
  const clock = new ManualClock(10_000);
  const seen = { limits: 0, unread: [] as number[] };
  const overload = new Overload({ clock, progress: () => 0, term: () => 1, onLimit: () => seen.limits++ });
  const pipeline = pipelineOf({ overload }, { clock });
  const send = (name: string, key: string, ageMillis = 100, timeoutMillis = 1000, host = "a"): LocalCall => {
    const started = clock.time - ageMillis;
    const rejectUnread = (time: number): number => {
      seen.unread.push(clock.time - time);
      return 2;
    };
    const relay = { via: "gateway", address: `${host}:1`, commonName: undefined, userAgent: "" } as const;
    const call = Object.assign(new LocalCall({ deadline: started + timeoutMillis, relay }), {
      started,
      rejectUnread,
    });
    const method = pipeline.method(`/etcdserverpb.KV/${name}`, { kind: "unary", handle: () => {} });
    (method as UnaryMethod).handle(call, encodeRangeRequest(rangeRequest(key)));
    return call;
  };
  return { clock, seen, send };
}

test("only a write that has waited for 0.5 s takes the unread ones with it, at most every 100 ms, and never a lease", (t) => {
  t.mock.method(FlowLoad.prototype, "admits", () => false);
  const { clock, seen, send } = counting();
  for (const [pauseMillis, name, key, ageMillis, takesUnread] of [
    [0, "Range", EVENT, 501, false],
    [0, "Put", "/registry/leases/kube-node-lease/n", 501, false],
    [0, "Put", EVENT, 500, false],
    [0, "Put", EVENT, 501, true],
    [99, "Put", EVENT, 501, false],
    [1, "Put", EVENT, 900, true],
  ] as const) {
    clock.time += pauseMillis;
    Object.assign(seen, { limits: 0, unread: [] });
    assert.equal(send(name, key, ageMillis).error, errors.tooManyRequests);
    assert.deepEqual(seen, takesUnread ? { limits: 3, unread: [500] } : { limits: 1, unread: [] });
  }
});

test("a call counts as served unless it was lost, rejected or nearly too late, and is late after half of its timeout", (t) => {
  const { mock } = t.mock.method(FlowLoad.prototype, "ended");
  const { clock, send } = counting();
  for (const [error, millis, isServed] of [
    [undefined, 800, true],
    [undefined, 801, false],
    [errors.keyNotFound, 5, true],
    [errors.tooManyRequests, 5, false],
    [errors.canceled, 5, false],
    [errors.timeout, 5, false],
  ] as const) {
    const call = send("Put", EVENT);
    clock.time += millis;
    call.ticket!.ended(error);
    assert.deepEqual(mock.calls.at(-1)!.arguments.slice(0, 3), [clock.time, millis, isServed]);
  }
  const tickets = [1000, Number.POSITIVE_INFINITY].map((timeout) => send("Put", EVENT, 100, timeout).ticket!);
  const late = () =>
    [400, 401, 6900, 6901].map(
      (millis) => tickets.filter(({ isLate }) => isLate(clock.time + millis)).length,
    );
  assert.deepEqual(late(), [0, 0, 0, 0]);
  t.mock.method(FlowLoad.prototype, "isOverloadedFor", () => true);
  assert.deepEqual(late(), [0, 1, 1, 2]);
});

test("a client is spared while it has less than a quarter of the open calls of the busiest one", (t) => {
  const { send } = counting();
  const busy = Array.from({ length: 9 }, () => send("Put", EVENT));
  t.mock.method(FlowLoad.prototype, "admits", () => false);
  const other = (host: string) => send("Put", EVENT, 100, 1000, host).error;
  assert.deepEqual([other("b"), other("b"), other("b")], [undefined, undefined, errors.tooManyRequests]);
  for (const call of busy.slice(4)) call.end();
  assert.equal(other("c"), errors.tooManyRequests);
});

/** A flow that has 100 calls a second served, and gets `arrivals` every 200 ms. */
function grown(periods: number, arrivals: number): { load: FlowLoad; now: number } {
  const load = new FlowLoad(0, 0);
  for (let now = 0; now <= 200 * periods; now += 200) {
    for (let n = 0; n < arrivals; n++) {
      load.arrived(now, now, 1);
      load.opened();
    }
    for (let n = 0; n < 20; n++) load.ended(now, 100, true, false);
  }
  return { load, now: 200 * periods };
}

test("a flow is overloaded after growing by 16 calls for a third of the timeout, but for 0.6 to 2.5 s", () => {
  const rejects = (periods: number, arrivals: number, timeoutMillis: number): boolean => {
    const { load, now } = grown(periods, arrivals);
    return !load.admits(now, timeoutMillis, timeoutMillis, true);
  };
  for (const [periods, arrivals, timeoutMillis] of [
    [3, 40, 300],
    [5, 40, 3000],
    [13, 40, 14_000],
    [6, 24, 300],
  ] as const)
    assert.deepEqual(
      [periods - 1, periods].map((count) => rejects(count, arrivals, timeoutMillis)),
      [false, true],
      `${periods} periods`,
    );
  assert.equal(rejects(30, 20, 300), false);
});

test("an overloaded flow admits a call that takes 0.5 s, or half of its timeout if the flow is not the cause", () => {
  const { load, now } = grown(10, 40);
  assert.equal(load.isOverloadedFor(3000), false);
  load.admits(now, 3000, 3000, true);
  assert.deepEqual(
    [5999, 6000].map((timeout) => load.isOverloadedFor(timeout)),
    [true, false],
  );
  for (let left = load.open - 3; left > 0; left--) load.ended(now, 100, false, false);
  assert.equal(load.open, 3);
  // The fastest call has taken 100 ms, which does not count as waiting.
  for (const [mostMillis, timeoutMillis, isCause] of [
    [500, 3000, true],
    [400, 1000, true],
    [1550, 3000, false],
  ] as const)
    assert.deepEqual(
      [mostMillis, mostMillis + 1].map((age) => load.admits(now, age, timeoutMillis, isCause)),
      [true, false],
    );
  assert.equal(load.isOver(now + 9000), false);
  for (let left = 3; left > 0; left--) load.ended(now, 100, false, false);
  assert.deepEqual([load.isOver(now + 2000), load.isOver(now + 2001)], [false, true]);
});
