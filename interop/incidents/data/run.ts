// `npm run campaign -- accidents`: follows the doctor's repairs after each accident of data or membership, on etcd and
// on Cairn, and counts the outcomes.
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { errorText } from "../../../src/base/error-text.ts";
import { readCommandLine } from "../../../test/framework/command-line.ts";
import { PRIVATE_NETWORK, runInPrivateNetwork } from "../../../test/framework/namespaces.ts";
import { realPeer } from "../../../test/framework/peers/go-programs.ts";
import { runProgram } from "../../../test/framework/process/run-program.ts";
import { type Repair, tally } from "../repair/outcome.ts";
import { DATA_FAULTS } from "./faults.ts";
import { runDataIncident } from "./incident.ts";

const USAGE = `npm run campaign -- accidents [options]   runs each accident once on etcd and once on Cairn

  --match TEXT  runs only those whose line in --list matches this regular expression
  --jobs N      the number of concurrent runs (4)
  --out DIR     keeps what the operator has read and typed
  --list        prints the accidents

It needs root, iproute2 and openssl. CAIRN_PROGRAMS=DIR tests the programs of another build's bin/.`;

const { values } = readCommandLine(USAGE, {
  options: {
    match: { type: "string", default: "" },
    jobs: { type: "string", default: "4" },
    out: { type: "string" },
    list: { type: "boolean", default: false },
  },
});

await runProgram(async () => {
  const incidents = DATA_FAULTS.flatMap((fault) =>
    ["etcd", "cairn"].map((server) => ({ fault, server, title: `${fault.name} on ${server}` })),
  ).filter(({ title }) => new RegExp(values.match).test(title));
  if (values.list) return console.log(incidents.map(({ title }) => title).join("\n"));
  for (const name of ["etcd", "etcdctl", "etcdutl"] as const) await realPeer(name);
  if (process.env[PRIVATE_NETWORK] === undefined) return await runInPrivateNetwork();
  if (values.out !== undefined) mkdirSync(values.out, { recursive: true });
  const repairs: Repair[] = [];
  const queue = incidents.values();
  const work = async (): Promise<void> => {
    for (const { fault, server, title } of queue) {
      const start = performance.now();
      try {
        const repair = await runDataIncident(fault, server);
        repairs.push(repair);
        console.log(`${title} | ${repair.summary}, ${((performance.now() - start) / 1000).toFixed(0)} s`);
        if (values.out !== undefined)
          writeFileSync(join(values.out, `${title.replace(/\W/g, "-")}.log`), repair.transcript);
      } catch (error) {
        console.log(`FAIL (setup) ${title}\n${errorText(error).replace(/^/gm, "    ")}`);
      }
    }
  };
  await Promise.all(Array.from({ length: Number(values.jobs) }, work));
  const { text, isMet } = tally(repairs);
  console.log(text);
  process.exitCode = isMet && repairs.length === incidents.length ? 0 : 1;
});
