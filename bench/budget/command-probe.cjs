// Loaded into a command with --require. When the command exits, it writes what that has allocated to descriptor 3.
const { writeSync } = require("node:fs");
const { countAllocations } = require("./probe.cjs");

// With the pool, the count would move in steps of a whole slab.
Buffer.poolSize = 0;
const allocated = countAllocations();
process.on("exit", () => writeSync(3, JSON.stringify(allocated())));
