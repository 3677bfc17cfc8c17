// Runs the commands of the doctor's recovery plans as printed, on etcd and on Cairn. Afterwards every member must be a
// voter, and serve every key that any intact copy contained.
import { existsSync, rmSync } from "node:fs";
import { join } from "node:path";
import { recoverySteps } from "../../../src/tools/doctor/advice/planner/recovery-steps.ts";
import {
  type NodeView,
  OBSERVATION_FORMAT,
  type Observation,
} from "../../../src/tools/doctor/model/observation.ts";
import { Deadline } from "../../../src/tools/doctor/observe/collect/deadline.ts";
import { directoryView } from "../../../src/tools/doctor/observe/collect/directory.ts";
import { collectMembers } from "../../../src/tools/doctor/observe/collect/members.ts";
import { searchCopies } from "../../../src/tools/host/copies/inventory.ts";
import type { SnapshotFile } from "../../../src/tools/host/copies/search.ts";
import { followLines } from "../../../src/tools/lab/follower.ts";
import { type Case, check, equal, match, type Suite } from "../../../test/framework/case.ts";
import { doctor, type Finding } from "../../../test/framework/doctor.ts";
import { LIMIT_MS, type Machine, USERS } from "../../../test/framework/machines/machine.ts";
import { injectFault, PLANS, statesOf } from "../../../test/framework/machines/plans.ts";
import {
  bePatient,
  caughtUp,
  dataOf,
  initialCluster,
  type Site,
  succeed,
  withSite,
  write,
} from "../../../test/framework/machines/site.ts";
import { mustRun } from "../../../test/framework/process/command.ts";
import { until } from "../../../test/framework/until.ts";
import { nextSteps } from "../../operator-errors/page.ts";

const QUICK = ["etcd: wiped +backup", "Cairn: wiped +backup"];

async function nodeOf({ name, home, peerUrl, url }: Machine, site: Site): Promise<NodeView> {
  const wal = join(home, "wal");
  const directories = { dataDirectory: join(home, "data"), walDirectory: existsSync(wal) ? wal : "" };
  return {
    hostname: name,
    memberName: name,
    dataDirectory: directories.dataDirectory,
    flags: {
      "initial-advertise-peer-urls": peerUrl,
      "advertise-client-urls": url,
      "initial-cluster": site.machines.map((one) => `${one.name}=${one.peerUrl}`).join(),
    },
    settings: { form: "unit", path: "etcd.service" },
    directory: await directoryView(directories, directories),
    certificates: [],
    snapshots: (await searchCopies({ member: directories, directories: [home], root: home })).copies.filter(
      (one): one is SnapshotFile => !one.isDirectory,
    ),
  };
}

async function observe(site: Site, machines: readonly Machine[]): Promise<Observation> {
  const endpoints = site.machines.map(({ url }) => url);
  const connection = { endpoints, tls: undefined, auth: {}, metricsUrls: [] };
  const { members, survey } = await collectMembers(connection, new Deadline(15_000));
  const [node, ...otherNodes] = await Promise.all(machines.map((machine) => nodeOf(machine, site)));
  const supervisor = { kind: "systemd", logs: "" } as const;
  const target = { kind: "etcd", foundBy: "flags", endpoints, etcdctlFlags: [], supervisor } as const;
  return {
    format: OBSERVATION_FORMAT,
    takenAt: new Date().toISOString(),
    target,
    members,
    survey,
    node: node!,
    otherNodes,
    gaps: [],
  };
}

async function serves({ machines }: Site): Promise<boolean> {
  return (await Promise.all(machines.map((machine) => machine.view()))).every((view) => view !== undefined);
}

/** Where the members have agreed on the best copy, the plan ends with a dry run, and each command names the next. */
async function followNextLines(site: Site, first: string, states: readonly string[]): Promise<true> {
  const ending = await followLines(nextSteps(first), {
    type({ on, command }) {
      check(
        !command.includes("--accept-loss") || states[on]!.includes("damaged"),
        `a needless loss: ${command}`,
      );
      return site.machines[on]!.run({ command });
    },
    read: ({ output }) => nextSteps(output),
  });
  check(ending === "done" || ending === "refused", `the Next lines lead to ${ending}`);
  return true;
}

/** Follows the plan for what the doctor sees on these machines. Returns false if it asks for the files of more nodes. */
async function follow(site: Site, seen: readonly Machine[], states: readonly string[]): Promise<boolean> {
  const plan = async () => recoverySteps(await observe(site, seen), { kind: "quorum" });
  let steps = await plan();
  if (steps.some(({ waitSeconds }) => waitSeconds)) {
    await Promise.all(site.machines.map((machine) => machine.start()));
    if (await until(() => serves(site), "a repair", 60_000, 1000).catch(() => false)) return true;
    steps = (await plan()).filter(({ waitSeconds }) => !waitSeconds);
  }
  for (const [index, { text, command, on, verb, isDryRun, askAgainWith }] of steps.entries()) {
    if (askAgainWith?.flag === "--from") return false;
    check(command !== undefined, `a step without a command: ${text}`);
    check(!command!.includes("--accept-loss"), `the doctor accepts a loss: ${command}`);
    const at = site.machines.findIndex(({ name }) => name === on);
    const { code, output } = await site.machines[at]!.run({ command: command! });
    if (isDryRun && index === steps.length - 1) return await followNextLines(site, output, states);
    // Nobody can tell what a damaged copy held, so the operator has to accept its loss.
    const asks = code === 0 ? isDryRun : output.includes("needs --accept-loss");
    if (asks && states[at]!.includes("damaged")) await succeed(site, at, nextSteps(output)[0]!.command);
    else if (code !== 0 && /^\?(wiped|damaged)/.test(states[at]!) && verb === "start") return false;
    else equal(code, 0, text);
  }
  return true;
}

function recover(plan: string, beginsOnEtcd: boolean, hasWal: boolean): Promise<void> {
  const states = statesOf(plan);
  const wanted = /well|stopped/.test(plan) ? "abc" : plan.includes("behind") ? "ab" : "a";
  return withSite({ size: states.length, hasWal, beginsOnEtcd, hasKubeadmFlags: false }, async (site) => {
    const { machines } = site;
    // etcd without a quorum does not respond, so every command would wait for the whole timeout, several times.
    if (!beginsOnEtcd) bePatient(site);
    await injectFault(site, plan);
    const reachable = machines.filter((_, at) => !states[at]!.startsWith("?"));
    check(
      (await follow(site, reachable, states)) ||
        (await serves(site)) ||
        (await follow(site, machines, states)),
      "the cluster was not recovered after two plans",
    );
    for (const machine of machines) {
      const { keys } = await until(() => machine.view(), `a read on ${machine.name}`, LIMIT_MS);
      // A salvage may get further than the backup, depending on the pages that the damage has hit.
      equal(plan === "damaged +backup" ? keys.slice(0, 1) : keys, wanted, machine.name);
    }
    const { output } = await machines[0]!.run({
      command: `etcdctl --endpoints ${machines[0]!.url} member list`,
    });
    equal(output.match(/, started, .*, false$/gm)?.length, states.length, "voters");
  });
}

/** Restores a node's snapshot as etcd's documentation says, as a member of `cluster`. */
async function restoreByHand(site: Site, at: number, cluster: readonly Machine[], flags = ""): Promise<void> {
  const { name, home, peerUrl, dataPaths } = site.machines[at]!;
  const wal = existsSync(join(home, "wal")) ? ` --wal-dir ${join(home, "wal")}` : "";
  for (const path of dataPaths) rmSync(path, { recursive: true, force: true });
  await succeed(
    site,
    at,
    `etcdutl snapshot restore own.db --name ${name} --data-dir ${join(home, "data")}${wal} --initial-cluster ${initialCluster(cluster)} --initial-advertise-peer-urls ${peerUrl} --initial-cluster-token restored${flags}`,
  );
  if (site.hasUsers)
    await mustRun(["chown", "-R", `${USERS.member}:${USERS.member}`, ...dataOf(site.machines[at]!)]);
}

/** Each leaves the keys a, b and c spread over the copies. `lost` are those that the copy `keep` lacks. */
const WRONG_RESTORES = {
  "one node was restored": {
    report:
      /split: cp1 .*right copy: cp2 [^;]* and cp3 [^;]*on 2 of 3 members; or cp1 [^;]*on 1 of 3 members, restored/,
    keep: "cp2",
    lost: "c",
    async strike(site: Site): Promise<void> {
      const first = site.machines[0]!;
      await write(site, "a");
      await succeed(site, 0, `etcdctl --endpoints ${first.url} snapshot save own.db`);
      await write(site, "b");
      await first.stop();
      await restoreByHand(site, 0, [first], " --bump-revision 1000000 --mark-compacted");
      await first.start();
      for (const key of ["c", "deleted"]) await write(site, key);
      await succeed(site, 0, `etcdctl --endpoints ${first.url} del deleted`);
    },
  },
  "each node was restored from its own snapshot": {
    report: /right copy: cp3 [^;]*on 1 of 3 members[^;]*; or cp2 [^;]*; or cp1 /,
    keep: "cp1",
    lost: "bc",
    async strike(site: Site, isEtcd: boolean): Promise<void> {
      const { machines } = site;
      for (const [at, { url }] of machines.entries()) {
        await write(site, "abc"[at]!);
        await succeed(site, at, `etcdctl --endpoints ${url} snapshot save own.db`);
      }
      await Promise.all(machines.map((machine) => machine.stop("SIGKILL")));
      // etcd forms one cluster from different snapshots. Cairn refuses that, and serves them only as separate clusters.
      await Promise.all(
        machines.map((machine, at) => restoreByHand(site, at, isEtcd ? machines : [machine])),
      );
      await Promise.all(machines.map((machine) => machine.start()));
      for (let count = 0; count < 3; count++) await write(site, "a");
    },
  },
};

/** Chooses a copy that lacks keys, follows each dry run, and then brings the lost keys back as printed. */
async function chooseCopy(site: Site, report: RegExp, keep: string, lost: string): Promise<void> {
  const { machines } = site;
  const ask = async (...flags: string[]): Promise<Finding> => {
    const { stdout } = await doctor([
      `--endpoints=${machines.map(({ url }) => url)}`,
      "--output=json",
      ...flags,
    ]);
    check(!stdout.includes("--accept-loss"), `the doctor accepts a loss: ${stdout}`);
    return JSON.parse(stdout).findings[0];
  };
  const run = async (at: number, command: string): Promise<string> => {
    const { code, output } = await machines[at]!.run({ command });
    equal(code, 0, command);
    return output;
  };
  match(JSON.stringify(await ask()), report, "the choice");
  const { fix } = await ask(`--keep=${keep}`);
  match(JSON.stringify(fix.at(-1)), /restore-keys --set-aside/, "the last step");
  const waysBack = new Map<number, string>();
  let listed = "";
  for (const { command, on } of fix) {
    if (command === undefined) continue;
    const at = Math.max(
      0,
      machines.findIndex(({ name }) => name === on),
    );
    const output = await run(at, command);
    if (!output.includes("This was a dry run")) continue;
    listed += output.match(/^ {2}\d+ keys? without a prefix: .*/m);
    const applied = await run(at, nextSteps(output)[0]!.command);
    waysBack.set(at, match(applied, /^ {2}(cairn restore-keys .*)/m, "the way back")[1]!);
  }
  for (const key of lost) check(listed.includes(`"${key}"`), `no dry run has listed ${key}: ${listed}`);
  const expectKeys = async (keys: string): Promise<void> => {
    for (const machine of machines)
      equal((await until(() => machine.view(), "a read", LIMIT_MS)).keys, keys, machine.name);
  };
  for (const [at, command] of waysBack) await run(at, command);
  await expectKeys("abc".replace(lost, ""));
  for (const [at, command] of waysBack) await run(at, `${command} --apply`);
  await expectKeys("abc");
}

const choiceCases: readonly Case[] = Object.entries(WRONG_RESTORES).flatMap(
  ([name, { strike, report, keep, lost }], at) =>
    ["etcd", "Cairn"].map((server) => ({
      name: `plans: a choice on ${server}: ${name}`,
      longOnly: true,
      limitMs: 600_000,
      run: () =>
        withSite(
          { size: 3, hasWal: at > 0, beginsOnEtcd: server === "etcd", hasKubeadmFlags: false },
          async (site) => {
            bePatient(site);
            await strike(site, server === "etcd");
            await caughtUp(site);
            await chooseCopy(site, report, keep, lost);
          },
        ),
    })),
);

const stateCases: readonly Case[] = PLANS.flatMap((plan, at) =>
  ["etcd", "Cairn"].map((server) => ({
    name: `plans: ${String(at + 1).padStart(2, "0")} on ${server}: ${plan}`,
    longOnly: !QUICK.includes(`${server}: ${plan}`),
    limitMs: 600_000,
    run: () => recover(plan, server === "etcd", at % 3 === 2),
  })),
);

export const suite: Suite = {
  schedule: "weekly/procedures",
  covers: ["src/tools/doctor/", "src/tools/host/", "src/tools/member/", "src/tools/restore/"],
};
export const cases: readonly Case[] = [...stateCases, ...choiceCases];
