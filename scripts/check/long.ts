// `npm run long`: runs the long form of every check, one after the other, which takes hours. A failed step must
// not keep the others from running. The last line is `N passed, N failed`, counted in steps.
import { spawnSync } from "node:child_process";
import { randomInt } from "node:crypto";
import { readCommandLine, refuse } from "../../interop/lib/command-line.ts";
import { projectRoot } from "../../interop/lib/paths.ts";

const STEPS = [
  "node dist/scripts/check/test.js --all",
  "node dist/scripts/fuzz/seeded.js --minutes 10",
  "FUZZ_RUNS=500 node dist/scripts/check/test.js rolled-back-majority",
  "FUZZ_SEED=1 node dist/scripts/check/test.js src/member/damage/salvage",
  "FUZZ_RUNS=all node dist/scripts/check/test.js src/storage/log/damage.test.ts",
  `node dist/scripts/check/sim.js --journal --minutes 10 --seed ${randomInt(1, 1e9)}`,
  `node dist/scripts/check/sim.js --minutes 20 --seed ${randomInt(1, 1e9)}`,
  "node dist/scripts/check/sim.js --damage --seeds 2000",
  "node dist/scripts/check/sim.js --damage --together --seeds 200",
  "node dist/scripts/check/sim.js --degraded --seeds 200",
  "node dist/scripts/check/sim.js --liveness --seeds 3000",
  "node dist/scripts/check/model.js --large",
  "node dist/scripts/check/planted.js",
  "node dist/scripts/fuzz/edge.js --minutes 10",
  "node dist/scripts/fuzz/calls.js --minutes 10",
  "node dist/scripts/fuzz/calls.js --minutes 10 --members 3",
  `node dist/scripts/fuzz/cost.js --minutes 60 --seed ${randomInt(1, 1e9)}`,
  "node dist/interop/peers.js && node dist/interop/run.js",
  "node dist/interop/run.js replacement: --rounds 100",
  `node dist/interop/disks/run.js --seed ${randomInt(1, 1e9)}`,
  `node dist/interop/disks/run.js --ignored-millis 0 --single 30 --triple 15 --seed ${randomInt(1, 1e9)}`,
  `node dist/interop/sound-directories/run.js --seed ${randomInt(1, 1e8)}`,
  `node dist/interop/networks/run.js scenarios --seed ${randomInt(1, 1e9)}`,
  "node dist/interop/networks/run.js kubernetes",
  "node dist/interop/networks/run.js partition",
  "node dist/interop/networks/run.js bench",
  "node dist/interop/ctl-compare/run.js",
  `node dist/interop/operator-errors/run.js --loopback --seed ${randomInt(1, 1e9)}`,
  `node dist/interop/operator-errors/run.js --seed ${randomInt(1, 1e9)}`,
  `node dist/interop/incidents/run.js --first ${randomInt(1, 1e9)}`,
  `node dist/interop/incidents/path/run.js --first ${randomInt(1, 1e6)}`,
  "npm run conformance",
  "bin/cairn lab run --all",
  "node dist/bench/run.js",
  "node dist/bench/grid/run.js",
  "node dist/bench/budget/run.js --planted",
];
const USAGE = `npm run long -- [WORD...]   runs the steps that contain one of the words, or all

  ${STEPS.join("\n  ")}

Nothing may be skipped: ".ci/tools long" installs what the steps need.`;

const filters = readCommandLine(USAGE, { allowPositionals: true }).positionals;
const chosen = STEPS.filter((step) => filters.length === 0 || filters.some((word) => step.includes(word)));
if (chosen.length === 0) refuse(USAGE, "No step contains one of these words.");
const env = { ...process.env, CI: "true" };
const failed: string[] = [];
for (const step of chosen) {
  console.log(`\n== ${step} (${Math.round(process.uptime() / 60)} min so far)`);
  if (spawnSync(step, { shell: true, stdio: "inherit", cwd: projectRoot, env }).status !== 0)
    failed.push(step);
}
for (const step of failed) console.log(`FAILED: ${step}`);
console.log(`${chosen.length - failed.length} passed, ${failed.length} failed`);
process.exitCode = failed.length > 0 ? 1 : 0;
