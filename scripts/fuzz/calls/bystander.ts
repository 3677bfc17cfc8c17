// An ordinary client that runs alongside the hostile ones. It writes and reads one key alternately, one call at a time
// with a short pause after each, and measures each call. It runs in its own thread, so that the fuzzer's work does not
// delay it. It responds to each message from the main thread with the results since the previous message.
import { parentPort, workerData } from "node:worker_threads";
import { Connection } from "../../../test/framework/load/connection.ts";
import { Histogram } from "../../../test/framework/load/histogram.ts";
import { paths, put, range } from "../../../test/framework/load/requests.ts";

export type Measured = {
  readonly calls: number;
  readonly p99Millis: number;
  readonly maxMillis: number;
  /** The first failed call, if any. */
  readonly failure: string | undefined;
};

const PAUSE_MILLIS = 2;
const KEY = Buffer.from("bystander");
const PUT = put(KEY, Buffer.alloc(100, 1));
const RANGE = range(KEY);

let latency = new Histogram();
let failure: string | undefined;

function measured(): Measured {
  const { total: calls, maxMs: maxMillis } = latency;
  const report = { calls, p99Millis: latency.quantile(0.99), maxMillis, failure };
  latency = new Histogram();
  return report;
}

const port = parentPort!;
const connection = await Connection.open({ host: "127.0.0.1", port: workerData as number });
let sent = 0;
function next(): void {
  const began = performance.now();
  const writes = sent++ % 2 === 0;
  connection.unary(writes ? paths.put : paths.range, writes ? PUT : RANGE, {
    onMessage() {},
    onEnd(failed) {
      failure ??= failed;
      latency.record(performance.now() - began);
      if (failure === undefined) setTimeout(next, PAUSE_MILLIS);
    },
  });
}
next();
port.on("message", () => port.postMessage(measured()));
port.postMessage(measured());
