// Two watch workloads with our own generator: a thousand watchers of one key, and the time from a put to its
// event.

import { callOn, openAll } from "../test/framework/load/closed-loop.ts";
import { Connection, type Target } from "../test/framework/load/connection.ts";
import { Histogram } from "../test/framework/load/histogram.ts";
import { countField } from "../test/framework/load/protobuf.ts";
import { keyOf, paths, put, watchCreate } from "../test/framework/load/requests.ts";
import { cpuMs, memoryMb } from "../test/framework/process/process-usage.ts";
import { until } from "../test/framework/until.ts";
import type { Measures, Session } from "./session.ts";

const connectionsOfWatchers = 20;
const watchers = 1000;
/** Concurrent puts: enough to keep the server busy, and few enough that the watchers keep up. */
const writers = 4;
const [fieldCreated, fieldEvents] = [3, 11];

const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

/**
 * Runs a thousand watchers of one key, fifty per stream. A few writers update the key as fast as the watchers receive
 * the events.
 */
export async function fanOut(session: Session): Promise<Measures> {
  const connections = await openAll(session.targets, connectionsOfWatchers + 1);
  const writer = connections.pop()!;
  const state = { created: 0, events: 0, puts: 0, replies: 0, writing: false, stopped: false, failure: "" };
  const request = put(keyOf(1), Buffer.alloc(256, "v"));
  // The next put waits until an earlier one has completed and all of its events have arrived, so that events do not
  // queue up.
  const putMore = (): void => {
    while (state.writing && !state.stopped) {
      const finished = Math.min(state.replies, Math.floor(state.events / watchers));
      if (state.puts - finished >= writers) return;
      state.puts++;
      writer.unary(paths.put, request, {
        onMessage: () => {},
        onEnd: () => {
          state.replies++;
          putMore();
        },
      });
    }
  };
  try {
    for (const connection of connections) {
      const send = connection.stream(paths.watch, {
        onMessage: (body) => {
          if (state.created < watchers) state.created += countField(body, fieldCreated);
          state.events += countField(body, fieldEvents);
          putMore();
        },
        onEnd: (why) => {
          if (!state.stopped) state.failure ||= why ?? "stream ended";
        },
      });
      for (let i = 0; i < watchers / connectionsOfWatchers; i++) send(watchCreate(keyOf(1)));
    }
    await until(
      () => state.created === watchers || state.failure !== "",
      "the creation of watchers",
      20_000,
      5,
    );
    state.writing = true;
    putMore();
    await sleep(session.quick ? 500 : 1_500);
    const [eventsBefore, cpuBefore, began] = [state.events, cpuMs(session.server.pid), performance.now()];
    await sleep(session.quick ? 1_000 : 4_000);
    const seconds = (performance.now() - began) / 1000;
    const events = state.events - eventsBefore;
    const cpu = cpuMs(session.server.pid) - cpuBefore;
    state.stopped = true;
    if (state.failure !== "" || events === 0) throw new Error(`watchers got no events: ${state.failure}`);
    return { rate: events / seconds, cpu: (cpu * 1000) / events, rss: memoryMb(session.server.pid, "VmHWM") };
  } finally {
    state.stopped = true;
    for (const connection of [...connections, writer]) connection.close();
  }
}

export async function watchLatency({ target, quick }: Session): Promise<Measures> {
  const { events } = await watchedPuts(
    target,
    quick ? { warmMs: 100, runMs: 500 } : { warmMs: 2_000, runMs: 4_000 },
  );
  return { p50: events.quantile(0.5), p99: events.quantile(0.99) };
}

/** One watcher, one writer, one change at a time. Both latencies count from when the put is sent. */
export async function watchedPuts(
  target: Target,
  { warmMs, runMs }: Record<"warmMs" | "runMs", number>,
): Promise<Record<"writes" | "events", Histogram>> {
  const [watching, writing] = [await Connection.open(target), await Connection.open(target)];
  const [writes, events] = [new Histogram(), new Histogram()];
  const state = { created: false, arrived: (_now: number): void => {}, failure: "" };
  try {
    const send = watching.stream(paths.watch, {
      onMessage: (body) => {
        if (countField(body, fieldCreated) === 1) state.created = true;
        if (countField(body, fieldEvents) > 0) state.arrived(performance.now());
      },
      onEnd: (why) => {
        state.failure ||= why ?? "stream ended";
      },
    });
    send(watchCreate(keyOf(1)));
    await until(() => state.created || state.failure !== "", "the creation of the watcher", 10_000, 5);
    const request = put(keyOf(1), Buffer.alloc(256, "v"));
    const warmAt = performance.now() + warmMs;
    while (performance.now() < warmAt + runMs) {
      const sentAt = performance.now();
      const event = new Promise<number>((resolve) => {
        state.arrived = resolve;
      });
      const reply = callOn(writing, paths.put, request).then(() => performance.now());
      const limit = setTimeout(() => state.arrived(Number.NaN), 10_000);
      const [arrivedAt, repliedAt] = await Promise.all([event, reply]).finally(() => clearTimeout(limit));
      if (Number.isNaN(arrivedAt)) throw new Error(`no event within 10 s: ${state.failure}`);
      if (sentAt < warmAt) continue;
      writes.record(repliedAt - sentAt);
      events.record(arrivedAt - sentAt);
    }
    return { writes, events };
  } finally {
    watching.close();
    writing.close();
  }
}
