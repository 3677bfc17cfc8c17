// Runs Cairn's checks on a sound directory, inside this process. Every doubt about the files is a false alarm, and every
// way to read them must give the keys and the revision that their writer served. It never changes the sample.
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { errorText } from "../../src/base/error-text.ts";
import { importEtcdDirectory } from "../../src/member/snapshot/import-etcd.ts";
import { createLogger } from "../../src/node/logger/logger.ts";
import { MetricsRegistry } from "../../src/node/metrics/registry.ts";
import { embed, StartError } from "../../src/server/embed/embed.ts";
import { configOf } from "../../src/server/embed/flags.ts";
import { memberOptions } from "../../src/server/embed/networked-member.ts";
import { nodeWorld } from "../../src/server/embed/world.ts";
import { logDirectory } from "../../src/storage/log/files/paths.ts";
import { exportSnapshot } from "../../src/tools/datafile/export.ts";
import { readCairn } from "../../src/tools/host/data-directory/cairn-contents.ts";
import type { DirectoryFacts } from "../../src/tools/host/data-directory/facts.ts";
import { inspectDirectory } from "../../src/tools/host/data-directory/inspect.ts";
import { withSalvaged } from "../../src/tools/host/data-directory/salvage.ts";
import { check } from "../../test/framework/case.ts";
import { makeRunDir, removeRunDir } from "../../test/framework/paths.ts";
import { mustRun } from "../../test/framework/process/command.ts";
import { ownProgram } from "../../test/framework/process/own-programs.ts";
import { until } from "../../test/framework/until.ts";
import { copySparse, isFullSize, readSample, type Sample } from "./corpus.ts";
import { expectState, type State, snapshotState, storeState } from "./state.ts";

export const CHECKS = ["inspect", "export", "salvage", "start", "commands"] as const;
export type Check = (typeof CHECKS)[number];
export type Failure = { readonly check: Check; readonly problem: string };

/** `data` is the sample's directory, and `scratch` an empty one. */
type Trial = { readonly sample: Sample; readonly data: string; readonly scratch: string };

/** Other warnings concern the settings, stopped peers, the speed of the machine, or requests that the history got refused. */
const ALARM =
  /"level":"(error|fatal)"|"level":"warn".*"msg":"[^"]*(damage|lost(?! TCP)|shorter|unreadable|scrub|were deleted|skipped)/;

/** Throws if a log of Cairn doubts the member's files. */
export function expectNoAlarm(log: string): void {
  const line = log.split("\n").find((each) => ALARM.test(each));
  check(line === undefined, `a member logs ${line}`);
}

export async function judge(folder: string, checks: readonly Check[] = CHECKS): Promise<Failure[]> {
  const trial = { sample: readSample(folder), data: join(folder, "data"), scratch: makeRunDir("judged") };
  const failures: Failure[] = [];
  for (const name of checks) {
    try {
      await RUN[name](trial);
    } catch (error) {
      failures.push({ check: name, problem: errorText(error) });
    }
  }
  removeRunDir(trial.scratch);
  return failures;
}

const RUN: Record<Check, (trial: Trial) => Promise<void>> = {
  inspect: ({ sample, data }) => inspect(data, sample.expected),

  async export({ sample, data, scratch }) {
    const file = join(scratch, "export.db");
    await exportSnapshot({ dataDirectory: data, walDirectory: "" }, file);
    expectState(snapshotState(file), sample.expected);
  },

  async salvage({ sample, data }) {
    const source: DirectoryFacts = {
      ...{ dataDirectory: data, walDirectory: "", condition: "whole", isLogMissing: false, owner: undefined },
      // A restore by Cairn writes the files of etcd.
      ...(existsSync(logDirectory(data, ""))
        ? { format: "cairn", logDirectory: logDirectory(data, "") }
        : { format: "etcd", logDirectory: join(data, "member/wal") }),
      use: { state: "free", pids: [] },
    };
    const { loss } = await withSalvaged(source, async ({ store, reader }, { loss: { revision } }) =>
      expectState({ ...storeState(store, reader), revision }, sample.expected),
    );
    check(loss.damage.length === 0, `it reports damage: ${loss.damage[0]}`);
    const lost = [...loss.unreadableKeys, ...loss.laterKeys];
    check(lost.length === 0, `it reports ${lost.length} lost keys, such as ${JSON.stringify(lost[0])}`);
  },

  async start(trial) {
    const { sample } = trial;
    // Without its peer a member never becomes ready. The history itself has started Cairn on its directories.
    if (sample.hasPeers && sample.writer === "cairn") return;
    const copy = join(trial.scratch, "data");
    await copySparse(trial.data, copy);
    const started = sample.hasPeers ? importOnly(trial, copy) : serve(trial, copy);
    if (sample.writer !== "3.4") return await started;
    const refusal = await started.then(() => "it was imported", errorText);
    // Until etcd has stored its version, the database does not show that it is of 3.4.
    if (refusal === "it was imported" && !sample.events.includes("clean stop")) return;
    check(
      /oldest supported version is 3\.5.*Upgrade etcd/.test(refusal),
      `expected the refusal of 3.4: ${refusal}`,
    );
  },

  async commands({ sample, data, scratch }) {
    if (!isFullSize(sample)) return;
    const file = join(scratch, "command.db");
    await mustRun([ownProgram("cairn"), "inspect", data]);
    await mustRun([ownProgram("cairn"), "export", "--data-dir", data, file]);
    expectState(snapshotState(file), sample.expected);
  },
};

async function inspect(dataDirectory: string, expected: State): Promise<void> {
  let state: State = { revision: 0, keys: [] };
  const { condition, problem } = await inspectDirectory(
    { dataDirectory, walDirectory: "" },
    ({ store, values }) => {
      state = storeState(store, values!);
    },
  );
  check(condition === "whole" && problem === undefined, `${condition}: ${problem}`);
  expectState(state, expected);
}

function flagsOf({ sample, scratch }: Trial, dataDirectory: string): string[] {
  return [
    ...[
      `--name=${sample.memberName}`,
      `--data-dir=${dataDirectory}`,
      `--log-outputs=${join(scratch, "start.log")}`,
    ],
    ...["listen-client", "advertise-client", "listen-peer"].map(
      (urls) => `--${urls}-urls=http://127.0.0.1:0`,
    ),
    ...["--heartbeat-interval=10", "--election-timeout=50", "--scrub-interval=20ms", "--unsafe-no-fsync"],
  ];
}

/** Starts Cairn, which imports a directory of etcd, and lets its scrubber read everything once. */
async function serve(trial: Trial, dataDirectory: string): Promise<void> {
  const log = (): string => readFileSync(join(trial.scratch, "start.log"), "utf8");
  const server = await embed(flagsOf(trial, dataDirectory)).catch((error: unknown) => {
    throw error instanceof StartError
      ? new Error(`${error.message}: ${JSON.stringify(error.fields)}`)
      : error;
  });
  try {
    const { store, reader } = server.member.replica;
    expectState(storeState(store, reader), trial.sample.expected);
    await until(() => log().includes("finished scrubbing"), "a pass of the scrubber", 60_000);
  } finally {
    await server.close();
  }
  expectNoAlarm(log());
  await inspect(dataDirectory, trial.sample.expected);
}

async function importOnly(trial: Trial, dataDirectory: string): Promise<void> {
  const config = configOf(["etcd", ...flagsOf(trial, dataDirectory)]);
  const logger = createLogger(config.logging, "sound-directories/judge.ts");
  const target = logDirectory(dataDirectory, "");
  try {
    await importEtcdDirectory(
      target,
      memberOptions(config, undefined),
      nodeWorld(config, logger, new MetricsRegistry(), undefined),
    );
  } finally {
    logger.close();
  }
  const reading = { dataDirectory, walDirectory: "", learnersMax: 1, note: () => {} };
  const found = await readCairn(target, reading, ({ store, reader }) =>
    expectState(storeState(store, reader), trial.sample.expected),
  );
  check(found === "whole", `the imported log is ${found}`);
}
