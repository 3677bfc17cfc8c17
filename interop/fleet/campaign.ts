// `npm run campaign -- procedures`: an operator carries out drawn procedures on a real site, while clients write. It fails
// on a lost write that no plan has named, a lost quorum that nobody accepted, a `Next` line that does not run, a refusal
// of sound input, and a file that stays behind.

import { SeededRandom } from "../../src/sim/random.ts";
import { readCampaignLine, runCampaign } from "../../test/framework/campaign.ts";
import { refuse } from "../../test/framework/command-line.ts";
import { findCommit, programsOf } from "../../test/framework/commit-build.ts";
import { requireNeeds } from "../../test/framework/needs.ts";
import { peer } from "../../test/framework/peers/go-programs.ts";
import { executableDir } from "../../test/framework/process/own-programs.ts";
import { until } from "../../test/framework/until.ts";
import { CLUSTER_EPISODES, create, HOSTS } from "./cluster-episodes.ts";
import { EPISODES, pick, type Stage } from "./episodes.ts";
import { ownExecutable } from "./executable.ts";
import { LOGINS, Operator } from "./operator.ts";
import { DATA, NAMES, requireAllRun, type Server, SITE, Site } from "./site.ts";
import { Witness } from "./witness.ts";

const { values, settings, usage, count } = readCampaignLine(
  "procedures",
  `[options]

  --episodes N  the number of procedures on each site (4)
  --against C   runs the programs of this commit instead
  --show        prints every command with its output`,
  {
    options: {
      episodes: { type: "string", default: "4" },
      against: { type: "string" },
      show: { type: "boolean" },
    },
    seeds: 1000,
    minutes: 30,
    jobs: 1,
  },
);

type Trial = {
  readonly seed: number;
  readonly name: string;
  /** Without one, the hosts are bare, and the first procedure creates the cluster. */
  readonly server: Server | undefined;
  readonly hasLogins: boolean;
  readonly episodes: readonly string[];
};

function trialOf(seed: number): Trial {
  const random = new SeededRandom(seed);
  if (seed % 3 === 0 && values.against === undefined) {
    const episodes = Array.from({ length: count("episodes") - 1 }, () =>
      pick({ random }, Object.keys(CLUSTER_EPISODES)),
    );
    return {
      seed,
      server: undefined,
      hasLogins: false,
      episodes,
      name: `bare hosts: create, ${episodes.join(", ")}`,
    };
  }
  const [server, hasLogins] = [seed % 2 === 0 ? "etcd" : "cairn", seed % 4 < 2] as const;
  // A restore has the most ways to go wrong.
  const episodes = Array.from({ length: count("episodes") }, () =>
    pick({ random }, ["restore", ...Object.keys(EPISODES)]),
  );
  return {
    seed,
    server,
    hasLogins,
    episodes,
    name: `${server}${hasLogins ? " with logins" : ""}: ${episodes.join(", ")}`,
  };
}

async function programs(): Promise<string | undefined> {
  if (values.against === undefined) return undefined;
  return await programsOf(
    (await findCommit(values.against)) ?? refuse(usage, `${values.against} is not a commit.`),
  );
}

async function play(site: Site, { seed, episodes, ...trial }: Trial): Promise<void> {
  let server = trial.server ?? "cairn";
  const random = new SeededRandom(seed).fork();
  const operator = new Operator(site, pick({ random }, LOGINS));
  if (trial.server === undefined)
    await create({
      site,
      operator,
      random: random.fork(),
      server,
      note: (text) => console.log(`        create; ${text}`),
    });
  for (const name of episodes) {
    const [notes, witness, began] = [[name], new Witness(site), performance.now()];
    const stage: Stage = {
      site,
      operator,
      witness,
      random: random.fork(),
      server,
      note: (text) => notes.push(text),
    };
    try {
      await (EPISODES[name] ?? CLUSTER_EPISODES[name])!(stage);
      await requireAllRun(site, stage.server);
      await witness.stop();
      await witness.judge();
      for (const { machine } of site.nodes) {
        const isClean = async () =>
          (await machine.shell("ls -d /var/lib/cairn-ssh/* /run/cairn-ssh-* 2>/dev/null || true")) === "";
        await until(isClean, `the removal of what was lent to ${machine.name}`, 30_000, 500);
        await machine.shell(`rm -rf ${DATA}/member.*`);
      }
    } finally {
      await witness.stop();
      operator.onTyped = () => {};
      if (values.show)
        for (const { command, output } of site.jobs.splice(0)) console.log(`$ ${command}\n${output}`);
      console.log(`        ${notes.join("; ")} (${Math.round((performance.now() - began) / 1000)} s)`);
    }
    server = stage.server;
  }
}

await runCampaign(settings, {
  trialOf,
  trialMinutesMax: 3 * count("episodes"),
  needsPrivateNetwork: true,
  async prepare() {
    await requireNeeds(SITE);
    for (const name of ["etcd", "etcdctl", "etcdutl"] as const) await peer(name);
    await programs();
    await executableDir();
  },
  async run(trial) {
    const bare = trial.server === undefined && {
      executable: ownExecutable(),
      spares: HOSTS.length - NAMES.length,
    };
    await Site.with({ ...trial, ...bare, programs: await programs() }, (site) => play(site, trial));
    return {};
  },
  summarize: (results) =>
    console.log(`${results.length * count("episodes")} procedures passed on ${results.length} sites.`),
});
