// The observations that `--record` takes, and those that the repository keeps for test/repo/runbook-grid.test.ts. Storing
// an observation must never change its report, except for the paths of the machine that recorded it.

import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { brotliCompressSync, brotliDecompressSync, constants } from "node:zlib";
import { shellWords } from "../../src/base/shell.ts";
import { diagnose } from "../../src/tools/doctor/causes/diagnose.ts";
import { viewsOf } from "../../src/tools/doctor/causes/machines.ts";
import { exitCode } from "../../src/tools/doctor/command.ts";
import type { Observation } from "../../src/tools/doctor/model/observation.ts";
import { jsonReport } from "../../src/tools/doctor/report/json.ts";
import { terminalReport } from "../../src/tools/doctor/report/terminal.ts";
import { allFindings } from "../../src/tools/doctor/rules/findings/all.ts";
import { check } from "../../test/framework/case.ts";
import type { Terminal } from "../../test/framework/literal-operator.ts";
import { cacheDir, makeRunDir, projectRoot } from "../../test/framework/paths.ts";
import type { Kind, Trial } from "./fault.ts";
import type { Reading } from "./judge.ts";
import { OWN_SESSION } from "./trial.ts";
import type { Truth } from "./truth.ts";

export type Recorded = { readonly truth: Truth; readonly observation: Observation };

const FILE = join(projectRoot, "interop/doctor/testdata/observations.json.br");

/** What `cairn doctor` would have printed into a pipe on that machine, with `--output json` and without. */
export function reportsOf(...machines: readonly Observation[]): Reading {
  const [diagnosis, observation] = [diagnose(machines, allFindings()), viewsOf(machines)[0]!];
  const { node, target } = observation;
  const look = { width: 100, colours: false, all: false, here: node?.memberName, target };
  return {
    code: exitCode(diagnosis),
    json: jsonReport(diagnosis, observation),
    text: terminalReport(diagnosis, look),
  };
}

/** Takes one observation on the machine, and replays it. */
export async function observe({ names, run }: Terminal): Promise<Reading & Pick<Recorded, "observation">> {
  const file = join(makeRunDir("observation"), "observation.json");
  const { code, output } = await run(
    `${OWN_SESSION} cairn doctor collect - --keep-text > ${shellWords([file])}`,
  );
  check(code === 0, `no observation was taken on ${names[0]}: ${output}`);
  const observation = JSON.parse(readFileSync(file, "utf8"));
  return { ...reportsOf(observation), observation };
}

/** The name of each observation of this kind begins like this. */
export function recordName({ table, server, fault, age, company }: Kind, role: string): string {
  const beside = company?.name.replace("-disk", "") ?? "alone";
  return [server, ...(table === "healthy" ? [table, fault.name] : [fault.name, age]), beside, role].join("-");
}

export function record(directory: string, trial: Trial, reports: readonly Recorded[]): void {
  mkdirSync(directory, { recursive: true });
  for (const [at, { truth, observation }] of reports.entries()) {
    const name = `${recordName(trial, trial.asked[at]!)}-${trial.seed}-of${trial.size}.json`;
    writeFileSync(join(directory, name), JSON.stringify({ truth, observation }));
  }
}

export function readStored(): Record<string, Recorded> {
  return JSON.parse(String(brotliDecompressSync(readFileSync(FILE))));
}

/** Three quarters of a member's series count the gRPC calls that nobody has made. */
const UNUSED_SERIES = /,"grpc_server_\w+\{[^{}]*\}":0(?=[,}])/g;

/** Replaces the stored observations with those that `--record` has written to `directory`. */
export function store(directory: string): string {
  const cells = readdirSync(directory)
    .sort()
    .map((file) => {
      const text = readFileSync(join(directory, file), "utf8")
        .replaceAll(projectRoot, "/opt/cairn/")
        .replaceAll(cacheDir, "/opt/etcd")
        .replaceAll(process.execPath, "/usr/bin/node");
      const [whole, trimmed]: Recorded[] = [JSON.parse(text), JSON.parse(text.replace(UNUSED_SERIES, ""))];
      check(
        reportsOf(whole!.observation).json === reportsOf(trimmed!.observation).json,
        `the report of ${file} depends on a series that is not stored`,
      );
      return [basename(file, ".json"), trimmed];
    });
  const params = {
    [constants.BROTLI_PARAM_QUALITY]: 9,
    [constants.BROTLI_PARAM_LGWIN]: constants.BROTLI_MAX_WINDOW_BITS,
  };
  const bytes = brotliCompressSync(JSON.stringify(Object.fromEntries(cells)), { params });
  mkdirSync(dirname(FILE), { recursive: true });
  writeFileSync(FILE, bytes);
  return `${FILE}: ${cells.length} observations, ${Math.ceil(bytes.length / 1024)} KiB`;
}
