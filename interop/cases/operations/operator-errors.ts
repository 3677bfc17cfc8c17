// Runs the commands of docs/recovery.md as printed, and again with a fixed set of operator errors. `npm run
// operator-errors` runs hundreds of random errors.
import { type Case, check, equal, match, type Suite } from "../../../test/framework/case.ts";
import { ACCIDENTS, type Accident } from "../../../test/framework/machines/accidents.ts";
import { procedures } from "../../operator-errors/page.ts";
import { LAST_SECTION, runAsPrinted, runTrial, trialOf } from "../../operator-errors/trial.ts";

/** Trials are selected by name, because editing docs/recovery.md changes which trial each seed produces. */
const MISTAKES = [
  /^snapshot \(3 × Cairn.*kubeadm.*attentive.*member stop, left out/,
  /^snapshot \(3 × etcd.*attentive.*restore, followed by the return/,
  /^backup \(3 .*attentive.*restore, killed/,
  /^wiped majority.*attentive.*member join, killed/,
];
const SEEDS_MAX = 50_000;
/** Each run has up to four processes, and spends most of its time waiting for elections. */
const JOBS = 4;
const LIMIT_MILLIS = 900_000;

async function asPrinted(server: "etcd" | "cairn", quick: boolean): Promise<void> {
  const titles = new Set([...ACCIDENTS.map(({ title }) => title), LAST_SECTION]);
  equal([...procedures(3).keys()].sort(), [...titles].sort(), "the sections with commands");
  const run = async (accident: Accident, at: number): Promise<void> => {
    const layout = { beginsOnEtcd: server === "etcd", hasWal: at % 3 === 1, hasKubeadmFlags: at % 2 === 0 };
    for (const size of [...new Set(accident.sizes)].slice(0, quick ? 1 : undefined))
      await runAsPrinted(accident, { ...layout, size });
  };
  const queue = ACCIDENTS.filter(({ from = server }) => from === server).entries();
  const work = async (): Promise<void> => {
    for (const [at, accident] of queue) await run(accident, at);
  };
  await Promise.all(Array.from({ length: JOBS }, work));
}

function firstSeed(pattern: RegExp): number {
  let seed = 1;
  while (!pattern.test(trialOf(seed).name)) check(++seed < SEEDS_MAX, `no seed gives ${pattern}`);
  return seed;
}

async function recovers(pattern: RegExp): Promise<void> {
  const seed = firstSeed(pattern);
  match((await runTrial({ ...trialOf(seed), isPatient: true })).ending, /^recovered/, `seed ${seed}`);
}

export const suite: Suite = {
  schedule: "weekly/procedures",
  covers: [
    "src/tools/host/",
    "src/tools/member/",
    "src/tools/restore/",
    "src/tools/restore-keys/",
    "docs/recovery.md",
    "docs/add-member.md",
    "docs/change-address.md",
    "docs/migration.md",
    "docs/quorum-loss.md",
    "docs/remove-member.md",
    "docs/restart.md",
    "docs/restore.md",
    "docs/restore-keys.md",
  ],
};
export const cases: readonly Case[] = [
  {
    name: "operator errors: the commands of docs/recovery.md work as printed on Cairn",
    longOnly: true,
    limitMs: LIMIT_MILLIS,
    run: ({ quick }) => asPrinted("cairn", quick),
  },
  {
    name: "operator errors: the commands of docs/recovery.md work as printed on etcd",
    longOnly: true,
    limitMs: LIMIT_MILLIS,
    run: ({ quick }) => asPrinted("etcd", quick),
  },
  {
    name: "operator errors: after a mistake, the Next lines lead to the right data",
    limitMs: LIMIT_MILLIS,
    async run({ quick }) {
      await Promise.all(MISTAKES.slice(0, quick ? 1 : undefined).map(recovers));
    },
  },
  {
    name: "operator errors: starting etcd's old members instead of a restore does not leave two histories in service",
    longOnly: true,
    limitMs: LIMIT_MILLIS,
    async run() {
      // A trial throws as soon as linearizable reads differ. Most of these did, depending on the terms of the elections.
      const trial = trialOf(firstSeed(/^rolled-back majority \(3 × etcd.*restore, left out/));
      await Promise.all(Array.from({ length: JOBS }, () => runTrial(trial)));
    },
  },
];
