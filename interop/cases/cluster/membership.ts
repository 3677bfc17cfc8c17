// Tests the `cairn member` commands on real processes of Cairn and of etcd. No member's --initial-cluster flags are
// ever corrected, and a new member lists only itself, as on kubeadm's first node.
import { existsSync, readdirSync, rmSync } from "node:fs";
import { dirname, join } from "node:path";
import { ServiceClient } from "../../../src/client/services/service-client.ts";
import { orProblem } from "../../../src/tools/host/cluster/ask.ts";
import { type Case, check, equal, match, type Settings, type Suite } from "../../../test/framework/case.ts";
import type { Cluster, ClusterMember, ClusterOptions } from "../../../test/framework/cluster.ts";
import { times, underLoad, withCluster } from "../../../test/framework/cluster-case.ts";
import { treeOf } from "../../../test/framework/format-fixtures.ts";
import {
  describing,
  type MemberCommands,
  withMemberCommands,
} from "../../../test/framework/member-commands.ts";
import { ROOT } from "../../../test/framework/needs.ts";
import { mustRun, runCommand } from "../../../test/framework/process/command.ts";
import { ownProgram } from "../../../test/framework/process/own-programs.ts";
import { realEtcd, type ServerCommand } from "../../../test/framework/server.ts";
import { until } from "../../../test/framework/until.ts";

const LIMIT_MILLIS = 600_000;
const DONE = /^Done\. Nothing is left to do\.$/m;

type Scene = MemberCommands & {
  readonly cluster: Cluster;
  readonly a: ClusterMember;
  readonly b: ClusterMember;
  readonly c: ClusterMember;
  /** `member join` with the address of `a`, for a member that has no data. */
  readonly joinA: string;
};

/** Runs `body` with three members that have the key "kept". */
function withThree(
  command: ServerCommand,
  body: (scene: Scene) => Promise<void>,
  options: ClusterOptions = {},
): Promise<void> {
  const run = async (cluster: Cluster): Promise<void> => {
    const [a, b, c] = cluster.members as [ClusterMember, ClusterMember, ClusterMember];
    await cluster.etcdctl(["put", "kept", "value"]);
    await cluster.equalHashes();
    const joinA = `member join --endpoints=${a.server.clientUrl}`;
    await withMemberCommands(cluster, (commands) => body({ ...commands, cluster, a, b, c, joinA }));
  };
  return withCluster(times(3, command), run, options);
}

async function wipe({ server }: ClusterMember): Promise<void> {
  await server.kill();
  rmSync(server.options.dataDir, { recursive: true });
}

/** Checks that exactly the cluster's processes are its voters, that they accept a write, and that their data is equal. */
async function isWhole(cluster: Cluster): Promise<void> {
  await cluster.etcdctl(["put", "written", "now"]);
  await cluster.equalHashes();
  equal(
    (await cluster.list()).map(({ server, learner }) => `${server} ${learner}`).sort(),
    cluster.members.map(({ server }) => `${server.peerUrl} false`).sort(),
    "the peer URLs, and whether each is a learner",
  );
  equal(await cluster.etcdctl(["get", "kept", "--print-value-only"]), "value\n", "the first key");
}

async function runsCairn({ server }: ClusterMember): Promise<boolean> {
  return /^cairn_/m.test(await server.httpText("/metrics"));
}

function growsUnderLoad(command: ServerCommand, { quick }: Settings): Promise<void> {
  return withCluster([command], (cluster) =>
    withMemberCommands(cluster, async ({ apply }) => {
      await cluster.etcdctl(["put", "kept", "value"]);
      await underLoad(cluster, ["--clients=4", "--think=20ms"], async (load) => {
        let before = await load.mark();
        const report = async (what: string): Promise<void> => {
          const { puts, retries, longestGapMillis } = await load.setEndpoints(cluster.endpoints);
          check(puts > before.puts, `no write was acknowledged while ${what}`);
          console.log(
            `        ${command.label}, ${what}: ${puts - before.puts} puts, ${retries - before.retries} retries, at most ${longestGapMillis} ms without a write`,
          );
          before = await load.mark();
        };
        const add = async (): Promise<void> => {
          const { clientUrl } = cluster.members[0]!.server;
          const member = await cluster.plan(command);
          const next = cluster.members.length === 2 ? /^Next, on a third node: cairn member join/m : DONE;
          match(await apply(member, `member join --endpoints=${clientUrl}`), next, "the join");
        };
        await add();
        await add();
        await report("growing to three members");
        const healthy = await apply(cluster.members[1]!, "member join");
        match(healthy, /is a voter of this cluster, and has its data/, "the join of a busy, healthy member");

        const first = await cluster.leader();
        match(await apply(first, "member stop"), /Transfer the leadership/, "the leader's stop");
        cluster.members.splice(cluster.members.indexOf(first), 1);
        await apply(cluster.members[0]!, `member remove ${first.name}`);
        await add();
        await report("replacing the leader");

        for (const member of quick ? [await cluster.leader()] : cluster.members) {
          const { pid } = member.server;
          match(await apply(member, "member restart"), DONE, "the restart");
          check(member.server.running && member.server.pid !== pid, `${member.name} has a new process`);
        }
        await report("restarting");
      });
      await isWhole(cluster);
    }),
  );
}

/** Two members lose their disks and form an empty cluster with the same ids. The third has the only copy. */
function keepsOnlyCopy(command: ServerCommand): Promise<void> {
  return withThree(command, async ({ cluster, a, b, c, apply, refuses }) => {
    for (let n = 0; n < 5; n++) await cluster.etcdctl(["put", `precious${n}`, "value"]);
    await cluster.equalHashes();
    await Promise.all([a.server.kill(), wipe(b), wipe(c)]);
    await Promise.all([b.server.restart(), c.server.restart()]);
    await cluster.etcdctl(["put", "fresh", "value"], a.name);
    const { dataDir } = a.server.options;
    const before = treeOf(dataDir);
    const keeps = async (words: string): Promise<void> => {
      const text = await refuses(a, words, /needs --accept-loss/);
      match(text, /^Lost: .*"(kept|precious\d)"/m, "the loss");
      match(text, /cairn restore --from-member/, "the way to keep the data");
      equal(treeOf(dataDir), before, "the only copy");
    };
    await keeps("member join");
    // More writes do not make the other history contain this one.
    for (let n = 0; n < 8; n++) await cluster.etcdctl(["put", "fresh", `${n}`], a.name);
    await keeps("member join");
    await refuses(a, "member start", /has data that the running members lack/);
    equal(treeOf(dataDir), before, "the only copy, after a start");

    await apply(a, "member join --accept-loss");
    await cluster.equalHashes();
    check(
      readdirSync(dataDir).some((name) => name.startsWith("member.healed-")),
      "the old data is kept",
    );
  });
}

/** As when a playbook runs the restore on all nodes. Whichever is faster, not both may report success. */
function restoresTwiceAtOnce(command: ServerCommand): Promise<void> {
  return withThree(command, async ({ a, b, c, run }) => {
    await Promise.all([a, b, c].map(({ server }) => server.stop()));
    const results = await Promise.all([a, b].map((member) => run(member, "restore --from-member --apply")));
    const texts = results.map(({ text }) => text).join("\n");
    check(
      results.some(({ code }) => code === 1),
      `one of the restores fails:\n${texts}`,
    );
    match(texts, /serves another cluster|must be stopped before a restore/, "the reason");
  });
}

/** As etcd's own guide teaches. Without a supervisor, no command sees the others after their start. */
function restoresEverywhereByHand(command: ServerCommand): Promise<void> {
  return withThree(command, async ({ a, b, c }) => {
    await Promise.all([a, b, c].map(({ server }) => server.stop()));
    const restore = ({ server }: ClusterMember, ...more: string[]) =>
      runCommand([
        ownProgram("cairn"),
        "restore",
        "--from-member",
        "--apply",
        ...describing(server),
        ...more,
      ]);
    const results = [await restore(a), await restore(b), await restore(c)];
    equal(
      results.map(({ code }) => code),
      [0, 1, 1],
      "the exit codes",
    );
    check(!results[0]!.stdout.includes("Nothing will be lost"), "the stopped members were not compared");
    match(results[1]!.stdout, /^Next, on m2: cairn restore .*--only-here$/m, "the way on");
    equal((await restore(b, "--only-here")).code, 0, "the confirmed restore");
  });
}

/** The start command adds a flag that no file of settings shows, so only the result can reveal it. */
function checksResult(command: ServerCommand): Promise<void> {
  return withThree(command, async ({ a, b, c, run, apply }) => {
    await Promise.all([a, b, c].map(({ server }) => server.stop()));
    match(await apply(a, "member start"), /Kept \S+member\.before-start-/, "a start without a witness");
    await apply(b, "member start");
    const text = await apply(c, "member start");
    check(!text.includes("Keep a copy"), `the cluster has the data of m3:\n${text}`);
    a.server.more = ["--force-new-cluster"];
    const restart = await run(a, "member restart --apply");
    match(restart.text, /^Error: (the result is not as planned|m1 exits after its start)/m, "the restart");
    equal(restart.code, 1, "its exit code");
  });
}

/** Each member is restored with only --data-dir, so all get the same default ids. */
function noticesTwins(command: ServerCommand): Promise<void> {
  return withThree(command, async ({ cluster, a, b, c, run }) => {
    const file = `${a.server.options.dataDir}.db`;
    await cluster.etcdctlAt(a, ["snapshot", "save", file]);
    await Promise.all([a, b, c].map(({ server }) => server.stop()));
    for (const { server } of [a, b, c]) {
      rmSync(server.options.dataDir, { recursive: true });
      await mustRun([
        ownProgram("etcdutl"),
        "snapshot",
        "restore",
        file,
        `--data-dir=${server.options.dataDir}`,
      ]);
      await server.restart();
    }
    const endpoints = `--endpoints=${[a, b, c].map(({ server }) => server.clientUrl).join(",")}`;
    const doctor = await runCommand([ownProgram("cairn"), "doctor", endpoints, "--output=json"]);
    match(JSON.parse(doctor.stdout).verdict, /are separate clusters/, "the doctor's verdict");
    const { code, text } = await run(a, `member list ${endpoints}`);
    match(text, /serve different clusters/, "the list");
    equal([doctor.code, code], [1, 1], "the exit codes");
  });
}

function continuesJoin(command: ServerCommand): Promise<void> {
  return withThree(command, async ({ cluster, c, run, apply, joinA }) => {
    for (let step = 1, steps = 1; step <= steps; step++) {
      await wipe(c);
      const abort = new AbortController();
      const { text } = await run(c, `${joinA} --apply`, {
        signal: abort.signal,
        killSignal: "SIGKILL",
        onLine: (line) => (line.startsWith(`[${step}/`) ? abort.abort() : undefined),
      });
      steps = Number(match(text, new RegExp(`^\\[${step}/(\\d+)\\]`, "m"), "the interrupted step")[1]);
      match(await apply(c, joinA), DONE, `the join after an interruption in step ${step}`);
      await isWhole(cluster);
    }
    const id = await cluster.idOf(c.name);
    match(await apply(c, "member join"), /is a voter of this cluster, and has its data/, "a further join");
    equal(await cluster.idOf(c.name), id, "the id of a healthy member");
  });
}

function refusesMistakes(command: ServerCommand): Promise<void> {
  return withThree(command, async ({ cluster, a, b, c, run, apply, refuses, joinA }) => {
    const members = await cluster.list();
    const { dataDir } = c.server.options;
    await refuses(a, "member remove m3", /m3 is serving/);
    await refuses(c, `${joinA} --data-dir=${dataDir}.other`, /is running at .* but not on/);
    await withCluster([command], async (other) => {
      const endpoints = `${a.server.clientUrl},${other.members[0]!.server.clientUrl}`;
      await refuses(c, `member join --endpoints=${endpoints}`, /serve different clusters/);
    });

    await apply(c, "member stop");
    await refuses(c, `${joinA} --data-dir=${join(dataDir, "member")}`, /--data-dir/);
    await refuses(b, "member restart", /these voters are not healthy: m3/);
    await refuses(
      c,
      `member start --data-dir=${dataDir}.other --endpoints=${a.server.clientUrl}`,
      /has no data/,
    );
    match((await run(a, "member remove m3")).text, /This was a dry run/, "without --apply");

    await apply(b, "member stop --accept-outage");
    const text = await refuses(c, "member join", /no other member serves with a quorum/);
    match(text, /^Next, on m2: cairn member start --apply --name=m2\b/m, "the way to a quorum");
    await refuses(a, "member remove m3", /only while the cluster has a quorum/);
    await apply(b, "member start");
    equal((await cluster.list()).sort(byId), members.sort(byId), "the members after all refusals");

    await apply(a, "member remove m3");
    await refuses(c, "member start", /is not a member of the cluster/);
    match(await apply(c, "member join"), DONE, "the join of a removed member");
    await isWhole(cluster);
  });
}

function byId(one: { id: string }, other: { id: string }): number {
  return one.id.localeCompare(other.id);
}

function clearsAlarm(command: ServerCommand): Promise<void> {
  return withThree(command, async ({ cluster, a, b, c, apply, refuses }) => {
    const id = await cluster.idOf(c.name);
    const body = JSON.stringify({ action: "ACTIVATE", alarm: "CORRUPT", memberID: `${BigInt(`0x${id}`)}` });
    const response = await fetch(`${a.server.clientUrl}/v3/maintenance/alarm`, { method: "POST", body });
    match(await response.text(), /CORRUPT/, "the alarm");
    await refuses(b, "member restart", /these voters are not healthy: m3/);
    match(await apply(c, "member join"), DONE, "the join");
    equal((await cluster.etcdctl(["alarm", "list"])).trim(), "", "the alarms");
    check((await cluster.idOf(c.name)) !== id, "the member has a new id");
    await isWhole(cluster);
  });
}

function joinsWithWalAndAuth(command: ServerCommand): Promise<void> {
  return withThree(
    command,
    async ({ cluster, a, c, apply, refuses, joinA }) => {
      const wal = join(dirname(c.server.options.dataDir), "wal");
      const user = "--user=root:secret";
      await cluster.etcdctl(["user", "add", "root:secret"]);
      await cluster.etcdctl(["user", "grant-role", "root", "root"]);
      await cluster.etcdctl(["auth", "enable"]);
      await wipe(c);
      c.server.more = ["--wal-dir", wal];
      await refuses(c, joinA, /has authentication enabled/);
      match(await apply(c, `${joinA} ${user}`), DONE, "the join with an empty --wal-dir");
      match(await apply(c, `member restart ${user}`), DONE, "the restart");

      await apply(c, `member stop ${user}`);
      await apply(a, `member remove m3 ${user}`);
      const text = await apply(c, `member join ${user}`);
      match(text, /Nothing will be lost.*^Done/ms, "the join with a log in the --wal-dir");
      check(!text.includes("secret"), "the password is not printed");
      check(
        readdirSync(wal).some((name) => name.includes(".healed-")),
        "the old log is kept",
      );
      await cluster.etcdctl([user, "auth", "disable"]);
      await isWhole(cluster);
    },
    { extra: ["--bcrypt-cost=4"] },
  );
}

/** An operator has only changed the image back. etcd must exit, and must leave Cairn's data usable. */
async function startEtcdByMistake({ server }: ClusterMember, etcd: ServerCommand): Promise<void> {
  await server.stop();
  const { dataDir } = server.options;
  const before = treeOf(dataDir);
  server.command = etcd;
  server.spawn();
  check((await server.ended()) !== 0, "etcd fails on Cairn's directory");
  equal(treeOf(dataDir), before, "the directory after etcd has failed on it");
}

async function switchesWithQuorum({ subject }: Settings): Promise<void> {
  const etcd = await realEtcd();
  await withThree(etcd, async ({ cluster, a, b, c, apply }) => {
    const switchAll = async (server: string, command: ServerCommand): Promise<void> => {
      for (const member of [a, b, c]) {
        member.server.command = command;
        const text = await apply(member, `member switch ${server}`);
        match(
          text,
          member === c
            ? /^Done\. Old files .*cairn member clean/m
            : new RegExp(`^Next, on m\\d: cairn member switch ${server}`, "m"),
          server,
        );
        equal(await runsCairn(member), server === "cairn", `whether ${member.name} runs Cairn`);
      }
    };
    await underLoad(cluster, ["--clients=4", "--think=20ms"], async () => {
      await switchAll("cairn", subject);
      await startEtcdByMistake(a, etcd);
      a.server.command = subject;
      await apply(a, "member start");
      await startEtcdByMistake(a, etcd);
      await switchAll("etcd", etcd);
    });
    await isWhole(cluster);
  });
}

/** All members are down, because etcd was started on Cairn's directories. */
async function switchesWithoutQuorum({ subject }: Settings): Promise<void> {
  const etcd = await realEtcd();
  await withThree(subject, async ({ cluster, a, b, c, apply, joinA }) => {
    for (const member of [a, b, c]) await startEtcdByMistake(member, etcd);
    for (const member of [c, b, a])
      match(
        await apply(member, "member switch etcd"),
        /^Next, on m\d: cairn restore --from-member/m,
        "to etcd",
      );
    await apply(a, "restore --from-member");
    for (const member of [b, c]) await apply(member, joinA);
    for (const member of [a, b, c]) check(!(await runsCairn(member)), `${member.name} runs etcd`);
    await isWhole(cluster);

    await Promise.all([a, b, c].map(({ server }) => server.kill()));
    for (const member of [a, b, c]) {
      member.server.command = subject;
      await apply(member, "member switch cairn");
    }
    for (const member of [a, b, c]) {
      await until(() => runsCairn(member), `${member.name} to run Cairn`);
      check(existsSync(join(member.server.options.dataDir, "member/cairn")), "the data is imported");
    }
    await isWhole(cluster);
  });
}

/** The files of k3s exist only in a mount namespace of the command. */
async function defersToK3s(): Promise<void> {
  const etcd = "/var/lib/rancher/k3s/server/db/etcd";
  const script = `mount -t tmpfs none /var/lib && mkdir -p ${etcd} && cat > ${etcd}/config && exec "$@"`;
  for (const [words, theirs] of [
    ["member join", /move \S+\/server\/db away/],
    ["member remove other", /kubectl delete node/],
    ["member restart", /systemctl restart k3s/],
    ["restore --from-member", /k3s server --cluster-reset/],
  ] as const) {
    const command = [ownProgram("cairn"), ...words.split(" "), "--name=k3s-server", "--apply"];
    const { code, stdout, stderr } = await runCommand(
      ["unshare", "--mount", "sh", "-c", script, "sh", ...command],
      {
        input: `name: k3s-server\ndata-dir: ${etcd}\n`,
      },
    );
    match(stderr, /k3s manages etcd itself/, words);
    match(stdout, theirs, words);
    equal(code, 1, words);
  }
}

/** Overwrites and compacts keys while `body` runs, so that etcd keeps reusing the pages of its database. */
async function whileRewriting(endpoint: string, body: (rounds: () => Promise<void>) => Promise<void>) {
  const client = new ServiceClient({ endpoints: [endpoint] });
  const [value, options] = ["v".repeat(1000), { timeoutMillis: 20_000 }];
  let [isWanted, done] = [true, 0];
  const round = async (): Promise<void> => {
    const keys = Array.from({ length: 20 }, (_, at) => `busy/${(done * 20 + at) % 200}`);
    const puts = await Promise.all(keys.map((key) => client.kv.put(key, value, options)));
    await client.kv.compact(puts[0]!.header!.revision, options);
    done++;
  };
  // Calls fail while a command has stopped the member.
  const writer = until(
    () => orProblem(round()).then(() => !isWanted),
    "the end of the writes",
    LIMIT_MILLIS,
    20,
  );
  const rounds = async (): Promise<void> => {
    const goal = done + 10;
    await until(async () => done >= goal, "writes to every key", 120_000);
  };
  try {
    await rounds();
    await body(rounds);
  } finally {
    isWanted = false;
    await writer.finally(() => client.close());
  }
}

async function readsBusyEtcd(): Promise<void> {
  await withCluster([await realEtcd()], (cluster) =>
    withMemberCommands(cluster, async ({ run, apply }) => {
      const only = cluster.members[0]!;
      const { dataDir } = only.server.options;
      const file = join(dirname(dataDir), "early.db");
      await cluster.etcdctl(["put", "kept", "value"]);
      await cluster.etcdctl(["snapshot", "save", file]);
      await whileRewriting(only.server.clientUrl, async (rounds) => {
        const { stdout } = await runCommand([ownProgram("cairn"), "inspect", dataDir]);
        console.log(
          `        cairn inspect: ${match(stdout, /^condition +(whole|busy)$/m, "cairn inspect")[1]}`,
        );
        const plan = await run(only, `restore ${file}`);
        equal(plan.code, 0, plan.text);
        match(plan.text, /^Lost: Member \S+ .*(is ahead of|different histories)/m, "the plan of a restore");
        const move = await run(only, "member set-address 127.0.0.1");
        equal(move.code, 0, move.text);
        await apply(only, "restore --from-member");
        await rounds();
        const repeated = await run(only, "restore --from-member --apply");
        match(repeated.text, /was already restored .* Nothing was changed/, "the repeated restore");
      });
      await isWhole(cluster);
    }),
  );
}

type Scenario = (command: ServerCommand, settings: Settings) => Promise<void>;

/** Returns a case for Cairn and one for etcd. `--quick` runs only those named in `quickly`. */
function onBoth(name: string, scenario: Scenario, ...quickly: readonly string[]): Case[] {
  return ["Cairn", "etcd"].map((server) => ({
    name: `membership: on ${server}, ${name}`,
    limitMs: LIMIT_MILLIS,
    longOnly: !quickly.includes(server),
    run: async (settings) => scenario(server === "etcd" ? await realEtcd() : settings.subject, settings),
  }));
}

export const suite: Suite = {
  schedule: "weekly/procedures",
  covers: ["src/tools/host/", "src/tools/member/", "src/tools/restore/", "src/member/membership/"],
};
export const cases: readonly Case[] = [
  ...onBoth("growing, replacing and restarting under load fail no write", growsUnderLoad, "Cairn"),
  ...onBoth("a join does not give up the only copy without --accept-loss", keepsOnlyCopy, "Cairn"),
  ...onBoth("a join that is killed in any step can be repeated", continuesJoin),
  ...onBoth("commands that would lose the quorum or split the cluster are refused", refusesMistakes),
  ...onBoth("restores on two nodes at once do not both succeed", restoresTwiceAtOnce),
  ...onBoth("a restore on every node, started by hand, succeeds on one", restoresEverywhereByHand, "etcd"),
  ...onBoth("a start keeps a copy of unseen data, and a wrong result is an error", checksResult),
  ...onBoth("members that were restored separately do not pass as one cluster", noticesTwins),
  ...onBoth("a join replaces a corrupt member and clears its alarm", clearsAlarm),
  ...onBoth("a member with a --wal-dir joins a cluster with authentication", joinsWithWalAndAuth),
  {
    name: "membership: a busy etcd is not taken for a damaged one by inspect, restore or set-address",
    limitMs: LIMIT_MILLIS,
    longOnly: true,
    run: readsBusyEtcd,
  },
  {
    name: "membership: a cluster under load switches to Cairn and back to etcd",
    limitMs: LIMIT_MILLIS,
    longOnly: true,
    run: switchesWithQuorum,
  },
  {
    name: "membership: a cluster without a quorum switches to etcd and back to Cairn",
    limitMs: LIMIT_MILLIS,
    longOnly: true,
    run: switchesWithoutQuorum,
  },
  {
    name: "membership: under k3s, the commands print its own procedure",
    limitMs: LIMIT_MILLIS,
    needs: [ROOT],
    run: defersToK3s,
  },
];
