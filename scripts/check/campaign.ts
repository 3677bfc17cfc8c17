// `npm run campaign`: starts one of the random or exhaustive checks that have a runner of their own.
import { fileURLToPath } from "node:url";
import { readCommandLine, refuse } from "../../test/framework/command-line.ts";

const CAMPAIGNS: readonly (readonly [name: string, module: string, about: string])[] = [
  ["calls", "scripts/fuzz/calls", "random calls and frames, sent to real members"],
  ["cost", "scripts/fuzz/cost", "CPU time and memory as an input grows"],
  ["edge", "scripts/fuzz/edge", "random connections to the network code"],
  ["elections", "scripts/check/elections", "failovers of the raft core, beside etcd's rules"],
  ["model", "scripts/check/model", "the model of raft"],
  ["planted", "scripts/check/planted", "planted bugs, which the tests must find"],
  ["power-cuts", "interop/disks/run", "power cuts on real file systems"],
  ["sound-directories", "interop/sound-directories/run", "the checks for damage, on undamaged data"],
  ["networks", "interop/networks/run", "slow and lossy networks, beside etcd"],
  ["grid", "bench/grid/run", "degraded members, beside etcd"],
  ["recovery", "bench/recovery/run", "the recovery from outages under a crowd of clients, beside etcd"],
  ["floods", "bench/floods/run", "the calls that are answered in time in floods and imports, beside etcd"],
  ["operator-errors", "interop/operator-errors/run", "the recovery page, with mistakes"],
  [
    "procedures",
    "interop/fleet/campaign",
    "an operator on real systemd, sshd and TLS, with errors and interruptions",
  ],
  ["doctor", "interop/doctor/run", "the doctor's reports and repairs, on injected faults"],
  ["kubernetes", "interop/kubernetes-conformance/run", "Kubernetes' conformance suite, on real workers"],
];
const USAGE = `npm run campaign -- NAME [options]   runs one campaign; NAME --help lists its options

${CAMPAIGNS.map(([name, , about]) => `  ${name.padEnd(19)}${about}`).join("\n")}`;

const [, path] = CAMPAIGNS.find(([name]) => name === process.argv[2]) ?? [];
if (path === undefined) {
  readCommandLine(USAGE, { strict: false });
  refuse(USAGE, "Name one of the campaigns.");
}
const runner = new URL(`../../${path}.js`, import.meta.url);
// A runner may start itself again with these arguments.
process.argv.splice(1, 2, fileURLToPath(runner));
await import(runner.href);
