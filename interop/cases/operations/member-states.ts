// Puts members into each state, and asks `cairn member list` and `cairn doctor` on the same node. Both must report the
// state that the case has caused, and the doctor must never advise starting a member that runs.
import { rmSync } from "node:fs";
import { connect, createServer } from "node:net";
import { type Case, check, equal, type Suite } from "../../../test/framework/case.ts";
import type { Cluster, ClusterMember } from "../../../test/framework/cluster.ts";
import { times, withCluster } from "../../../test/framework/cluster-case.ts";
import { doctor, type Finding } from "../../../test/framework/doctor.ts";
import { type MemberCommands, withMemberCommands } from "../../../test/framework/member-commands.ts";
import { realPeer } from "../../../test/framework/peers/go-programs.ts";
import { freePort } from "../../../test/framework/ports.ts";
import { mustRun } from "../../../test/framework/process/command.ts";
import { realEtcd } from "../../../test/framework/server.ts";
import { until } from "../../../test/framework/until.ts";

/** On a busy machine, the doctor extends its own timeout. */
const LIMIT = { timeoutMs: 240_000 };

type Report = {
  readonly status: string;
  readonly members: readonly { readonly name: string; readonly state: string }[];
  readonly findings: readonly Finding[];
};

type Scene = {
  /** Of m1, m2 and m3. */
  readonly states: string;
  /** The summary of a finding. */
  readonly says?: RegExp;
  /** The node on which both programs run; m1 by default. */
  readonly on?: ClusterMember;
  readonly flags?: readonly string[];
  /** A member never responds, so both programs wait for their timeouts. */
  readonly waits?: boolean;
};

async function agree(cluster: Cluster, commands: MemberCommands, what: string, scene: Scene): Promise<void> {
  const { states, says, on = cluster.members[0]!, flags = [], waits = false } = scene;
  const own = [...on.server.clientFlags, `--data-dir=${on.server.options.dataDir}`];
  const [list, { stdout, stderr }] = await Promise.all([
    commands.run(on, ["member list", ...flags, ...(waits ? ["--command-timeout=5s"] : [])].join(" ")),
    doctor(["--output=json", ...own, ...flags, ...(waits ? ["--timeout=20s"] : [])], LIMIT),
  ]);
  check(stdout !== "", `${what}: the doctor has printed no report: ${stderr}`);
  const report = JSON.parse(stdout) as Report;
  const { findings } = report;
  const context = `${what}\n${list.text}${findings.map(({ id, summary }) => `${id}: ${summary}`).join("\n")}`;
  const wanted = states.split(" ").map((state, at) => `m${at + 1} ${state}`);
  const rows = [...list.text.matchAll(/^ {2}(m\d) +http\S+ +(\w+)/gm)].map(
    ([, name, state]) => `${name} ${state}`,
  );
  equal(rows.sort(), wanted, `cairn member list: ${context}`);
  equal(
    report.members.map(({ name, state }) => `${name} ${state}`),
    wanted,
    `cairn doctor: ${context}`,
  );
  check(says === undefined || findings.some(({ summary }) => says.test(summary)), `no ${says}: ${context}`);
  check(list.code === 0 || report.status !== "healthy", `only the doctor sees no fault: ${context}`);
  for (const { name, server } of cluster.members) {
    const toStart = findings.filter(({ fix }) =>
      fix
        .find((step) => step.on === name && step.command?.startsWith("cairn member"))
        ?.command?.includes("member start"),
    );
    equal(
      toStart.length > 0,
      !server.running,
      `advice to start ${name} (${toStart.map(({ id }) => id)}): ${context}`,
    );
  }
}

/** Closes the port once both peers have their two streams, like a firewall that rejects only new connections. */
async function forwardStreams(from: number, to: number, start: () => Promise<void>): Promise<void> {
  let streams = 0;
  const proxy = createServer((near) => {
    const far = connect(to, "127.0.0.1");
    near.once("data", (request) => {
      if (request.includes("/raft/stream/"))
        far.once("data", (response) => (streams += Number(response.includes(" 200 "))));
    });
    near.on("error", () => far.destroy()).pipe(far);
    far.on("error", () => near.destroy()).pipe(near);
  }).listen(from, "127.0.0.1");
  try {
    await start();
    await until(() => streams >= 4, "the streams of both peers", 60_000);
  } finally {
    proxy.close();
  }
}

/** Replaces the data of a stopped member with a cluster of one, as etcd's own tools do. */
async function restoreAlone(
  cluster: Cluster,
  source: ClusterMember,
  { name, server }: ClusterMember,
): Promise<void> {
  const { dataDir } = server.options;
  const file = `${dataDir}.db`;
  await cluster.etcdctlAt(source, ["snapshot", "save", file]);
  rmSync(dataDir, { recursive: true });
  await mustRun([
    ...[
      await realPeer(server.command.label === "etcd-3.5.16" ? "etcdutl-3.5.16" : "etcdutl"),
      "snapshot",
      "restore",
      file,
      `--data-dir=${dataDir}`,
      `--name=${name}`,
    ],
    ...[`--initial-cluster=${name}=${server.peerUrl}`, `--initial-advertise-peer-urls=${server.peerUrl}`],
  ]);
}

async function tour(cluster: Cluster, commands: MemberCommands, isQuick: boolean): Promise<void> {
  const [m1, m2, m3] = cluster.members as [ClusterMember, ClusterMember, ClusterMember];
  const see = (what: string, scene: Scene) => agree(cluster, commands, what, scene);
  const succeeds = async (...args: string[]) => (await cluster.etcdctlAt(m1, args)).code === 0;
  const serves = (url: string) =>
    until(
      async () => (await m1.server.httpText("/health", url)).includes('"true"'),
      `a leader at ${url}`,
      60_000,
    );
  const restart = async (
    { server }: ClusterMember,
    more: string[],
    url = server.clientUrl,
  ): Promise<void> => {
    await server.stop();
    server.more = more;
    server.spawn();
    await serves(url);
    await serves(m1.server.clientUrl);
  };
  const port = await freePort();
  const elsewhere = `http://127.0.0.1:${port}`;
  if (!isQuick) await see("all run", { states: "serving serving serving" });

  await restart(m3, [`--listen-client-urls=${elsewhere}`], elsewhere);
  await see("a closed client port", { states: "serving serving waiting", says: /^m3 runs, but/ });
  if (!isQuick) {
    await see("a closed client port, on its node", {
      states: "serving serving serving",
      says: /^m3 advertises .*nothing listens/,
      on: m3,
    });
    await restart(m3, [`--advertise-client-urls=${m1.server.clientUrl}`]);
    await see("the client URL of another member", {
      states: "serving serving waiting",
      says: /^m3 advertises .*m1 answers/,
    });
    await restart(m3, [`--advertise-client-urls=http://0.0.0.0:${m3.server.clientPort}`]);
    await see("a wildcard", { states: "serving serving serving", says: /^m3 advertises http:..0\.0\.0\.0/ });
    await m3.server.stop();
    await forwardStreams(m3.server.peerPort, port, () => restart(m3, [`--listen-peer-urls=${elsewhere}`]));
    await see("a closed peer port", {
      states: "serving serving serving",
      says: /cannot reach the peer port of m3/,
    });
    await restart(m3, []);

    await cluster.etcdctl(["user", "add", "root:secret"]);
    await cluster.etcdctl(["user", "grant-role", "root", "root"]);
    await cluster.etcdctl(["auth", "enable"]);
    await see("a login", { states: "serving serving serving", flags: ["--user=root:secret"] });
    // Some versions of etcd tell their status and their members to anybody.
    const isOpen = (await succeeds("endpoint", "status")) && (await succeeds("member", "list"));
    await see("a missing login", { states: times(3, isOpen ? "serving" : "waiting").join(" ") });
    await cluster.etcdctl(["--user=root:secret", "auth", "disable"]);
  } else await restart(m3, []);

  m3.server.signal("SIGSTOP");
  for (const { server } of [m1, m2]) await serves(server.clientUrl);
  await see("a frozen member", {
    states: "serving serving waiting",
    says: /^m3 does not answer/,
    waits: true,
  });
  await m3.server.kill();
  await see("a stopped member", { states: "serving serving stopped", says: /^m3 does not answer/ });

  await restoreAlone(cluster, m1, m3);
  await restart(m3, []);
  await see("a twin", { states: "serving serving serving", says: /^the cluster is split: m3/ });

  await Promise.all([m2.server.kill(), m3.server.kill()]);
  await until(async () => (await cluster.status(m1))?.leader === "0", "m1 to lose its leader", 60_000);
  await see("no quorum", { states: "waiting stopped stopped", says: /^the quorum is lost/ });
}

export const suite: Suite = {
  schedule: "weekly/doctor",
  covers: ["src/tools/doctor/", "src/tools/host/cluster/", "src/member/health/"],
};
export const cases: readonly Case[] = (["Cairn", "etcd", "etcd-3.5.16"] as const).map((name) => ({
  name: `doctor: it agrees with cairn member list in each state of a member of ${name}`,
  longOnly: true,
  limitMs: 600_000,
  run: async ({ subject, quick }) =>
    withCluster(times(3, name === "Cairn" ? subject : await realEtcd(name)), (cluster) =>
      withMemberCommands(cluster, (commands) => tour(cluster, commands, quick)),
    ),
}));
