// Puts the member m3 into each condition with a real fault, and compares what clients, probes and tools see with one table.
// Two rolling restarts then run beside it, and neither may take the quorum away. The expectations are written out, and
// must never be computed from the member's own table. The same faults also run in clusters that are mixed with etcd.
import { readdirSync, renameSync, rmSync, statfsSync, truncateSync } from "node:fs";
import { connect, createServer, type Server as Listener } from "node:net";
import { dirname, join } from "node:path";
import { pipeline } from "node:stream";
import type { ConditionName } from "../../../src/member/health/conditions.ts";
import { flipValue } from "../../../src/tools/lab/engine/data-faults.ts";
import { type Case, check, equal, match, type Settings, type Suite } from "../../../test/framework/case.ts";
import type { Cluster, ClusterMember, ClusterOptions } from "../../../test/framework/cluster.ts";
import { times, underLoad, withCluster } from "../../../test/framework/cluster-case.ts";
import { delayFsyncs, withDegradedDisk } from "../../../test/framework/degraded-disk.ts";
import { doctor, type Finding } from "../../../test/framework/doctor.ts";
import { noResponse, request } from "../../../test/framework/http.ts";
import { describing, withMemberCommands } from "../../../test/framework/member-commands.ts";
import { withMemoryLimit } from "../../../test/framework/memory-limit.ts";
import { CGROUPS, NETWORK } from "../../../test/framework/needs.ts";
import { freePort } from "../../../test/framework/ports.ts";
import { runCommand } from "../../../test/framework/process/command.ts";
import { ownProgram } from "../../../test/framework/process/own-programs.ts";
import { realEtcd, type ServerCommand } from "../../../test/framework/server.ts";
import { until } from "../../../test/framework/until.ts";
import { withVolume } from "../../../test/framework/volume.ts";
import { Clients } from "./condition-clients.ts";
import { fill, LIMIT_BYTES } from "./small-member.ts";

/** Only a single member can be `restored`, as in the case `starts:`. */
type Name = Exclude<ConditionName, "restored">;
/** The programs of m1 and m2, and that of m3. */
type Programs = readonly [others: ServerCommand, m3: ServerCommand];
type Scene = { readonly cluster: Cluster; readonly repair: () => void | Promise<void> } & Readonly<
  Record<"m1" | "m2" | "m3", ClusterMember>
>;
type Body = (scene: Scene) => Promise<void>;
type Observer = "get" | "put" | "/health" | "/readyz" | "/livez" | "endpoint health" | "member list";

type Row = {
  /** Its scene has a `repair` that ends the fault. */
  readonly setup: (programs: Programs, body: Body) => Promise<void>;
  readonly fault: Body;
  /** What succeeds at m3. Everything else must fail or time out. */
  readonly passes: readonly Observer[];
  /** The same in a cluster of etcd, if that can be in this state. */
  readonly passesOnEtcd?: readonly Observer[];
  /** Each of these fails as /readyz/NAME, and /readyz passes if they are excluded. */
  readonly checks: readonly string[];
  /** How many more members may fail, according to `cairn member list`. */
  readonly tolerance: number;
  /** The id of the doctor's first finding. */
  readonly finding: string;
  readonly allowsRestarts?: true;
};

/** Findings that other work on the machine can cause at any time. */
const BUSY_MACHINE = /^(cpu\.starved|disk\.(fsync|commit)-|net\.rtt)/;
const MIB = 2 ** 20;
const ALL: readonly Observer[] = [
  "get",
  "put",
  "/health",
  "/readyz",
  "/livez",
  "endpoint health",
  "member list",
];

const ROWS: Readonly<Record<Name, Row>> = {
  outOfMemory: {
    setup: ([others, unlimited], body) =>
      withMemoryLimit(unlimited, LIMIT_BYTES, (small) =>
        withScene([others, small], body, async ({ m3: { server } }) => {
          await server.stop();
          server.command = unlimited;
          server.spawn();
        }),
      ),
    fault: ({ m1 }) => fill(m1, 0, 2),
    passes: ["/livez"],
    checks: ["memory", "linearizable_read"],
    tolerance: 0,
    finding: "mem.out",
  },
  rebuilding: {
    setup: withoutCopies,
    fault: (scene) =>
      restartBehind(scene, (dataDir) => {
        const directory = join(dataDir, "member", "cairn");
        for (const name of readdirSync(directory))
          if (/manifest$/i.test(name)) truncateSync(join(directory, name), 100);
      }),
    passes: ["/livez"],
    checks: ["rebuild", "linearizable_read"],
    tolerance: 0,
    finding: "member.degraded",
  },
  filesLost: {
    setup: (programs, body) =>
      withScene(programs, body, ({ m3 }) => {
        const { dataDir } = m3.server.options;
        renameSync(`${dataDir}.moved`, dataDir);
      }),
    async fault({ m1, m3 }) {
      const { dataDir } = m3.server.options;
      renameSync(dataDir, `${dataDir}.moved`);
      await write(m1, 1);
    },
    passes: ["get", "put", "/livez"],
    checks: ["data_files"],
    tolerance: 0,
    finding: "data.directory-lost",
  },
  diskFull: {
    setup: (programs, body) =>
      withVolume(200, (volume) =>
        withScene(programs, body, () => removeBallast(volume), {
          dataDir: (name) => (name === "m3" ? join(volume, name) : undefined),
        }),
      ),
    async fault({ m1, m3 }) {
      const volume = dirname(m3.server.options.dataDir);
      // The member frees its reserve first.
      for (let n = 0; n < 200 && !(await has(m3, "diskFull")); n++) {
        const { bavail, bsize } = statfsSync(volume);
        await runCommand(["fallocate", "-l", `${bavail * bsize}`, join(volume, `ballast${n}`)]);
        await write(m1, 1, MIB);
      }
    },
    passes: ["get", "put", "/livez"],
    checks: ["disk_space"],
    tolerance: 0,
    finding: "disk.full",
  },
  diskStalled: {
    setup: withDelayedDisk,
    async fault({ cluster, m3 }) {
      delayFsyncs(m3.server, "stall");
      // Nothing has been written since the disk froze, so the command must find it by itself.
      equal((await memberList(cluster)).code, 1, "cairn member list in an idle cluster");
    },
    passes: ["get", "put", "/livez"],
    passesOnEtcd: ["/livez"],
    checks: ["disk_write"],
    tolerance: 0,
    finding: "disk.fsync-stall",
  },
  lagging: {
    setup: withDelayedDisk,
    async fault({ m1, m3 }) {
      delayFsyncs(m3.server, "stall");
      await write(m1, 34, MIB);
      await until(() => has(m3, "diskStalled"), "the stall", 30_000, 200);
    },
    passes: ["/livez"],
    checks: ["lag", "disk_write", "linearizable_read"],
    tolerance: 0,
    finding: "disk.fsync-stall",
  },
  applyBlocked: {
    setup: withoutCopies,
    async fault({ cluster, m1, m3 }) {
      const [key, value] = [btoa("damaged"), btoa(`${"x".repeat(8192)}marker${"x".repeat(1 << 17)}`)];
      await call(m1, "put", { key, value });
      await cluster.equalHashes();
      await m3.server.stop();
      flipValue(m3.server.options.dataDir, "marker");
      await m3.server.restart();
      await call(m1, "txn", {
        compare: [{ key, target: "VALUE", value }],
        success: [{ request_put: { key: btoa("k") } }],
      });
    },
    passes: ["/livez"],
    checks: ["apply", "linearizable_read"],
    tolerance: 0,
    finding: "data.damaged",
  },
  commitStalled: {
    setup: async ([others, m3], body) => withScene([await withDegradedDisk(others), m3], body, endDelays),
    async fault({ cluster, m1, m2, m3 }) {
      await cluster.moveLeaderTo(m3);
      for (const member of [m1, m2]) await write(member, 1);
      for (const { server } of [m1, m2]) delayFsyncs(server, "stall");
      // On a busy host the followers seem distant, and reads would wait behind a put.
      await call(m3, "lease/revoke", { ID: 1 });
    },
    passes: ["get", "/livez"],
    passesOnEtcd: ["/livez"],
    checks: ["commit"],
    tolerance: -2,
    finding: "disk.fsync-stall",
  },
  degraded: {
    setup: (programs, body) =>
      withDelayedDisk(programs, (scene) =>
        underLoad(scene.cluster, ["--clients", "2", "--think", "50ms"], () => body(scene)),
      ),
    fault: async ({ m3 }) => delayFsyncs(m3.server, 150),
    passes: ALL,
    passesOnEtcd: ALL,
    checks: [],
    tolerance: 1,
    finding: "disk.fsync-slow",
    allowsRestarts: true,
  },
  starting: {
    setup: withoutCopies,
    fault: (scene) => restartBehind(scene),
    passes: ["/livez"],
    passesOnEtcd: [],
    checks: ["linearizable_read"],
    tolerance: 0,
    finding: "member.degraded",
  },
};

/** m1 leads. */
function withScene(
  [others, last]: Programs,
  body: Body,
  repair: (scene: Scene) => void | Promise<void>,
  options: ClusterOptions = {},
): Promise<void> {
  const run = async (cluster: Cluster): Promise<void> => {
    const [m1, m2, m3] = cluster.members as [ClusterMember, ClusterMember, ClusterMember];
    await cluster.moveLeaderTo(m1);
    const scene: Scene = { cluster, m1, m2, m3, repair: () => repair(scene) };
    await body(scene);
  };
  return withCluster([others, others, last], run, options);
}

async function withDelayedDisk([others, m3]: Programs, body: Body): Promise<void> {
  await withScene([others, await withDegradedDisk(m3)], body, endDelays);
}

function endDelays({ cluster }: Scene): void {
  for (const { server } of cluster.members) delayFsyncs(server, 0);
}

function removeBallast(volume: string): void {
  for (const name of readdirSync(volume)) if (name.startsWith("ballast")) rmSync(join(volume, name));
}

/** Proxies at the peer ports pass Raft's messages, but neither snapshots nor the requests of a repair. */
async function withoutCopies(programs: Programs, body: Body): Promise<void> {
  const proxies: Listener[] = [];
  let isBlocking = true;
  const unblock = (): void => {
    isBlocking = false;
  };
  const peerProxy = async (port: number): Promise<number> => {
    const target = await freePort();
    const proxy = createServer({ noDelay: true }, (from) => {
      const to = connect({ port: target, host: "127.0.0.1", noDelay: true });
      from.on("data", (bytes) => {
        if (isBlocking && /^\w+ \/(raft\/snapshot|cairn)/.test(bytes.toString("latin1", 0, 30))) to.destroy();
      });
      pipeline(from, to, from, () => {});
    });
    proxies.push(proxy.listen(port, "127.0.0.1"));
    return target;
  };
  try {
    const extra = ["--snapshot-count=30", "--snapshot-catchup-entries=5"];
    await withScene(programs, body, unblock, { peerProxy, extra });
  } finally {
    for (const proxy of proxies) proxy.close();
  }
}

/** Restarts m3 so far behind the others that it needs a snapshot. */
async function restartBehind(
  { m1, m3: { server } }: Scene,
  damage?: (dataDir: string) => void,
): Promise<void> {
  await server.stop();
  await write(m1, 250);
  damage?.(server.options.dataDir);
  // A member that is rebuilding answers only /livez on its client port.
  server.more = ["--listen-metrics-urls", `http://127.0.0.1:${await freePort()}`];
  server.spawn();
}

/** Probes use the metrics port if there is one, as under kubeadm. */
function probeUrl({ server }: ClusterMember): string {
  return server.more[1] ?? server.clientUrl;
}

async function probe(member: ClusterMember, path: string): Promise<number> {
  const url = path === "/livez" ? member.server.clientUrl : probeUrl(member);
  return (await request(url + path, { timeout: 5000 }).catch(noResponse)).status;
}

/** Uses the JSON gateway, because clientv3 would retry. */
async function call(
  { server }: ClusterMember,
  method: string,
  message: object,
  timeout = 5000,
): Promise<boolean> {
  const options = { method: "POST", body: JSON.stringify(message), timeout };
  return (await request(`${server.clientUrl}/v3/kv/${method}`, options).catch(noResponse)).status === 200;
}

async function write(member: ClusterMember, count: number, bytes = 1): Promise<void> {
  const value = Buffer.alloc(bytes).toString("base64");
  for (let n = 0; n < count; n++)
    check(
      await call(member, "put", { key: btoa(`key${n}`), value }, 30_000),
      `a put through ${member.name} failed`,
    );
}

async function has(member: ClusterMember, name: Name): Promise<boolean> {
  return (await member.server.metrics(probeUrl(member)))[`cairn_member_condition{name="${name}"}`] === 1;
}

type Listing = { faultTolerance: number | null; members: { name: string; conditions: string[] | null }[] };

async function memberList(cluster: Cluster): Promise<Listing & { code: number }> {
  const argv = [
    ownProgram("cairn"),
    "member",
    "list",
    "--output=json",
    ...describing(cluster.member("m1").server),
  ];
  const { code, stdout, stderr } = await runCommand(argv);
  check(stdout !== "", `cairn member list: ${stderr}`);
  return { ...JSON.parse(stdout), code };
}

async function passing({ cluster, m3 }: Scene, listed: Promise<{ code: number }>): Promise<Observer[]> {
  const passes = async (observer: Observer): Promise<boolean> => {
    if (observer === "member list") return (await listed).code === 0;
    if (observer === "endpoint health")
      return (await cluster.etcdctlAt(m3, ["endpoint", "health"])).code === 0;
    if (observer.startsWith("/")) return (await probe(m3, observer)) === 200;
    return await call(m3, observer === "get" ? "range" : "put", { key: btoa("k") });
  };
  const results = await Promise.all(ALL.map(passes));
  return ALL.filter((_, at) => results[at]);
}

/** Whether a write commits while this member is stopped. An election may fail the first attempts. */
async function hasQuorumWithout({ members }: Cluster, stopped: string): Promise<boolean> {
  const other = members.find(({ name }) => name !== stopped)!;
  return await until(() => call(other, "put", { key: btoa("k") }), "a write", 20_000, 200).catch(() => false);
}

/** Like an upgrade script. Returns the number of members that it has restarted before its check failed. */
async function rollByEtcdctl(cluster: Cluster, members: readonly ClusterMember[]): Promise<number> {
  const isHealthy = async () =>
    (await cluster.etcdctlAt(members[0]!, ["endpoint", "health", "--cluster"])).code === 0;
  if (!(await isHealthy())) return 0;
  for (const { name, server } of members) {
    await server.stop();
    check(await hasQuorumWithout(cluster, name), `the script has taken the quorum away with ${name}`);
    server.spawn();
    await until(isHealthy, `health after the restart of ${name}`, 90_000, 200);
  }
  return members.length;
}

/** Returns the number of members that `cairn member restart` has restarted before it refused. */
async function rollByCairn(cluster: Cluster, members: readonly ClusterMember[]): Promise<number> {
  const quorums: boolean[] = [];
  await withMemberCommands(
    cluster,
    async ({ run }) => {
      for (const member of members) {
        const { code, text } = await run(member, "member restart --apply --command-timeout=5s");
        if (code !== 0) return void match(text, /could cost the quorum.*Nothing was changed/, "the refusal");
      }
    },
    async (name) => void quorums.push(await hasQuorumWithout(cluster, name)),
  );
  check(!quorums.includes(false), "cairn member restart has taken the quorum away");
  return quorums.length;
}

async function checkRestarts({ cluster, m1, m2 }: Scene, { allowsRestarts }: Row): Promise<void> {
  for (const roll of [rollByEtcdctl, rollByCairn])
    equal(await roll(cluster, [m1, m2]), allowsRestarts ? 2 : 0, `restarts of ${roll.name}`);
}

function onCairn({ subject }: Settings, name: Name, row: Row): Promise<void> {
  return row.setup([subject, subject], async (scene) => {
    const { cluster, m3 } = scene;
    await row.fault(scene);
    await until(() => has(m3, name), `the condition ${name}`, 60_000, 200);
    const listed = memberList(cluster);
    const excluding = `/readyz?${row.checks.map((one) => `exclude=${one}`).join("&")}`;
    const [passes, { faultTolerance, members }, excluded, ...codes] = await Promise.all([
      passing(scene, listed),
      listed,
      ...[excluding, ...row.checks.map((one) => `/readyz/${one}`)].map((path) => probe(m3, path)),
    ]);
    const { stdout } = await doctor([...cluster.clientFlags, "--output=json"]);
    const { findings } = JSON.parse(stdout) as { findings: Finding[] };
    const faults = findings.filter(({ severity }) => severity !== "info");
    const seen = {
      passes: passes as readonly Observer[],
      checks: row.checks.filter((_, at) => codes[at] !== 200) as readonly string[],
      excluded,
      isListed: members.find((one) => one.name === "m3")?.conditions?.includes(name),
      tolerance: faultTolerance,
      finding: faults.find(({ id }) => id === row.finding || !BUSY_MACHINE.test(id))?.id,
    };
    const { checks, tolerance, finding } = row;
    const report = faults.map(({ id, summary }) => `${id}: ${summary}\n`).join("");
    equal(
      seen,
      { passes: row.passes, checks, excluded: 200, isListed: true, tolerance, finding },
      `${report}what is seen`,
    );
    console.log(`        the doctor finds ${faults.map(({ id }) => id).join(", ")}`);
    await checkRestarts(scene, row);
  });
}

async function onEtcd(row: Row): Promise<void> {
  const etcd = await realEtcd();
  await row.setup([etcd, etcd], async (scene) => {
    await row.fault(scene);
    equal<Row["passesOnEtcd"]>(
      await passing(scene, memberList(scene.cluster)),
      row.passesOnEtcd,
      "what passes",
    );
    await checkRestarts(scene, row);
  });
}

/** What m3 is when the fault begins. m1 and m2 run the other program. */
type Role = "a Cairn follower" | "a Cairn leader" | "an etcd follower" | "an etcd leader";

function rolesOf(name: string, row: Row): Role[] {
  const roles: Role[] = ["a Cairn follower", "a Cairn leader"];
  if (row.passesOnEtcd) roles.push("an etcd follower", "an etcd leader");
  if (name === "commitStalled") return roles.filter((role) => role.endsWith("leader"));
  // These faults begin with a restart, which ends the leadership.
  return row.setup === withoutCopies ? roles.filter((role) => role.endsWith("follower")) : roles;
}

async function inMixedCluster(
  { subject }: Settings,
  name: Name,
  role: Role,
  release?: "etcd-3.5" | "etcd-3.6",
): Promise<void> {
  const [row, etcd, isCairn] = [ROWS[name], await realEtcd(release), role.includes("Cairn")];
  await row.setup(isCairn ? [etcd, subject] : [subject, etcd], async (scene) => {
    const { cluster, m1, m2, m3 } = scene;
    if (role.endsWith("leader")) await cluster.moveLeaderTo(m3);
    const clients = new Clients([m1, m2], m3);
    await row.fault(scene);
    if (name === "commitStalled") {
      await clients.checkNoWrites();
      await scene.repair();
      await clients.checkWritesAndExpiry();
    } else {
      // Beside etcd, a disk that is merely slow is not degraded, and a damaged value is repaired at once through etcd's
      // client port.
      if (isCairn && name !== "degraded" && name !== "applyBlocked")
        await until(() => has(m3, name), `the condition ${name}`, 60_000, 200);
      await clients.checkWritesAndExpiry();
      await scene.repair();
    }
    await until(async () => (await probe(m3, "/readyz")) === 200, "the return of m3", 120_000, 200);
    await clients.checkEvents();
    await cluster.equalHashes();
    equal(await cluster.etcdctl(["alarm", "list"]), "", "the alarms");
  });
}

function restartsUnderLoad({ subject }: Settings): Promise<void> {
  return withCluster(times(3, subject), (cluster) =>
    underLoad(cluster, ["--clients", "128"], async (load) => {
      for (const roll of [rollByEtcdctl, rollByCairn])
        equal(await roll(cluster, cluster.members), 3, `restarts of ${roll.name}`);
      console.log(`        no writes for at most ${(await load.report()).longestGapMillis} ms`);
    }),
  );
}

function rescue({ subject }: Settings): Promise<void> {
  return withDelayedDisk([subject, subject], ({ cluster, m1, m2, m3 }) =>
    withMemberCommands(cluster, async ({ apply, refuses, run }) => {
      delayFsyncs(m3.server, "stall");
      await write(m3, 100);
      await refuses(m2, "member stop", /no quorum: a disk write of m3 is stalled/);
      await refuses(m2, "member switch etcd", /without m2 there would be no quorum/);
      for (const words of ["member stop", "member restart"])
        match((await run(m3, words)).text, /^Plan:/m, words);
      for (const { server } of [m1, m2]) await server.kill();
      for (const words of ["member stop", "restore --from-member"])
        match(await refuses(m3, words, /up to revision 101/), /snapshot save/, words);
      const file = `${m1.server.options.dataDir}.db`;
      equal((await cluster.etcdctlAt(m3, ["snapshot", "save", file])).code, 0, "the snapshot");
      await apply(m3, "member stop --accept-loss");
      delayFsyncs(m3.server, 0);
      await apply(m3, `restore ${file}`);
      match(
        (await cluster.etcdctlAt(m3, ["get", "key", "--prefix", "-w", "json"])).stdout,
        /"count":100\b/,
        "the keys",
      );
    }),
  );
}

const LONG = { longOnly: true, limitMs: 600_000 };

export const suite: Suite = {
  schedule: "weekly/failover",
  needs: [...NETWORK, CGROUPS],
  covers: ["src/member/health/", "src/member/network/", "src/server/http/", "src/tools/host/cluster/"],
};
export const cases: readonly Case[] = [
  ...Object.entries(ROWS).flatMap(([name, row]): Case[] => [
    {
      ...LONG,
      name: `conditions: ${name} on Cairn, for clients, probes, tools and rolling restarts`,
      run: (settings) => onCairn(settings, name as Name, row),
    },
    ...(row.passesOnEtcd
      ? [{ ...LONG, name: `conditions: ${name} on etcd, for comparison`, run: () => onEtcd(row) }]
      : []),
    ...rolesOf(name, row).map(
      (role): Case => ({
        ...LONG,
        name: `conditions: ${name} on ${role} of a mixed cluster, for writes, events, leases and hashes`,
        longOnly: name !== "diskStalled" || role !== "a Cairn follower",
        run: (settings) => inMixedCluster(settings, name as Name, role),
      }),
    ),
  ]),
  ...(["etcd-3.5", "etcd-3.6"] as const).map(
    (release): Case => ({
      ...LONG,
      name: `conditions: diskStalled under a leader of ${release}, for writes, events, leases and hashes`,
      run: (settings) => inMixedCluster(settings, "diskStalled", "a Cairn follower", release),
    }),
  ),
  {
    ...LONG,
    name: "conditions: rolling restarts of a healthy cluster finish under heavy load",
    run: restartsUnderLoad,
  },
  {
    ...LONG,
    name: "conditions: a survivor with a stalled disk is not stopped before its snapshot",
    run: rescue,
  },
];
