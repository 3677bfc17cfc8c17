// Loaded into a member with --require. It stops the member's clock, blocks its main thread until the measurement gives it a
// step, and reports what each step has allocated. It uses internals of Node, so it runs only on the pinned version.
const { constants, openSync, readSync, writeSync } = require("node:fs");
const { Socket } = require("node:net");
const { GCProfiler, getHeapStatistics } = require("node:v8");

/** Replaces the time of `performance.now` and of all timers. Returns a function that advances it. */
function stopClock() {
  const timers = require("internal/test/binding").internalBinding("timers");
  const { processTimers } = require("internal/timers").getTimerCallbacks(process._tickCallback);
  let now = 1000;
  performance.now = () => now;
  timers.getLibuvNow = () => now;
  timers.scheduleTimer = () => {};
  return (millis) => {
    now += millis;
    processTimers(now);
  };
}

/** Starts to count bytes. Returns a function that ends the count, and includes what was collected meanwhile. */
function countAllocations(before) {
  const profiler = new GCProfiler();
  profiler.start();
  const from = before ?? getHeapStatistics();
  return () => {
    const to = getHeapStatistics();
    let heap = to.used_heap_size - from.used_heap_size;
    let buffers = to.external_memory - from.external_memory;
    for (const { beforeGC, afterGC } of profiler.stop().statistics) {
      heap += beforeGC.heapStatistics.usedHeapSize - afterGC.heapStatistics.usedHeapSize;
      buffers += beforeGC.heapStatistics.externalMemory - afterGC.heapStatistics.externalMemory;
    }
    return [heap, buffers];
  };
}

function obey(directory) {
  // With the pool, every few requests would be charged for a whole slab, and the others for nothing.
  Buffer.poolSize = 0;
  const advance = stopClock();
  const commands = openSync(`${directory}/commands`, "r");
  const reports = openSync(`${directory}/report`, "r+");
  const millis = new Float64Array(1);
  let steps = 0;
  let allocated = countAllocations({ used_heap_size: 0, external_memory: 0 });
  const hold = () => {
    writeSync(reports, Float64Array.from([...allocated(), ++steps]), 0, 24, 0);
    // The end of the pipe means that the measurement has exited.
    if (readSync(commands, millis) === 0) process.exit(1);
    allocated = countAllocations();
    if (millis[0] > 0) advance(millis[0]);
  };
  // While the member runs, a byte in the same pipe ends its step.
  const fd = openSync(`${directory}/commands`, constants.O_RDONLY | constants.O_NONBLOCK);
  new Socket({ fd, writable: false, onread: { buffer: Buffer.alloc(8), callback: hold } })
    .on("end", () => process.exit(1))
    .resume();
  hold();
}

const directory = process.env.BUDGET_PROBE;
// Worker threads load this file too, and must not find the variable.
delete process.env.BUDGET_PROBE;
if (directory !== undefined) {
  // The member must not see the probe's flags, because it may treat its code cache differently with unusual ones.
  process.execArgv.splice(process.execArgv.indexOf("--expose-internals"));
  obey(directory);
}

module.exports = { countAllocations };
