// Runs the Helm chart's containers as they are stored in the API server (see pods.ts). They must form one cluster, keep
// its data through restarts and lost volumes, and never form a second cluster.
import { execFileSync } from "node:child_process";
import { readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { errorText } from "../../../src/base/error-text.ts";
import type { Postgres } from "../../../src/tools/lab/postgres.ts";
import { type Case, check, equal, match, type Suite } from "../../../test/framework/case.ts";
import { MICROMAMBA, NETWORK, POSTGRES } from "../../../test/framework/needs.ts";
import { projectRoot } from "../../../test/framework/paths.ts";
import { withPostgres } from "../../../test/framework/peers/postgres.ts";
import { withS3 } from "../../../test/framework/peers/s3-server.ts";
import { mustRun } from "../../../test/framework/process/command.ts";
import { until } from "../../../test/framework/until.ts";
import { CHART, Release, withApiServer } from "./helm.ts";
import { Pods } from "./pods.ts";

const MEMBERS = ["cairn-0", "cairn-1", "cairn-2"];
const REPLICAS = ["cairn-0", "cairn-1"];
const BACKUP = "cairn-backup-0";
const ON_VOLUME = { backup: { volume: { create: true } } };
const WAIT_MILLIS = 120_000;
const PEERS = "cairn-peers.store.svc.cluster.local";

function withPods(body: (release: Release, pods: Pods) => Promise<void>): Promise<void> {
  return withApiServer(async (api, dir) => {
    const release = await Release.plan(api, dir, "store");
    await Pods.run(api, release.namespace, dir, (pods) => body(release, pods));
  });
}

/** Starts the members before their DNS names resolve. */
async function startWithLateNames(pods: Pods, members: readonly string[]): Promise<void> {
  await pods.start(members);
  await pods.untilProbed(members, "startupProbe");
  pods.publishNames();
}

async function install(release: Release, pods: Pods, members: readonly string[], values: object) {
  await release.install(values, async (job) => {
    await startWithLateNames(pods, members);
    await pods.runJob(job);
  });
  await pods.start([BACKUP]);
  await pods.untilProbed([...members, BACKUP]);
}

async function inPod(pods: Pods, pod: string, container: string, script: string): Promise<string> {
  return (
    await mustRun(await pods.execArgv(pod, container, ["sh", "-ec", script]), { timeoutMs: WAIT_MILLIS })
  ).trim();
}

function etcdctl(pods: Pods, args: string, pod = "cairn-0"): Promise<string> {
  return inPod(pods, pod, "cairn", `etcdctl --dial-timeout=60s --command-timeout=60s ${args}`);
}

/** Puts a key, and waits until the backup contains it. */
async function put(pods: Pods, key: string): Promise<void> {
  const { revision } = JSON.parse(await etcdctl(pods, `put ${key} value -w json`)).header;
  const isStored = async (): Promise<boolean> => {
    const { stdout } = await pods.exec(BACKUP, "backup", [
      "sh",
      "-c",
      "cairn backup status --output json $STORE_FLAGS",
    ]);
    return stdout !== "" && JSON.parse(stdout).ranges.at(-1)?.to.revision >= revision;
  };
  await until(isStored, `${key} in the backup`, WAIT_MILLIS, 1000);
}

async function allHave(pods: Pods, members: readonly string[], keys: readonly string[]): Promise<void> {
  for (const pod of members) {
    const own =
      "ETCDCTL_ENDPOINTS=$ETCD_ADVERTISE_CLIENT_URLS etcdctl --dial-timeout=60s --command-timeout=60s";
    equal(
      (await inPod(pods, pod, "cairn", `${own} get "" --prefix --keys-only`)).split("\n\n"),
      [...keys],
      pod,
    );
  }
}

async function memberIds(pods: Pods): Promise<Record<string, string>> {
  const lines = (await etcdctl(pods, "member list")).split("\n").map((line) => line.split(", "));
  return Object.fromEntries(lines.map(([id, , name]) => [name, id]));
}

async function checkConfinement(pods: Pods): Promise<void> {
  const facts = "echo $(id -u) $(uname -n) $(touch /file 2>&1)";
  match(
    await inPod(pods, "cairn-1", "cairn", facts),
    /^65532 cairn-1 .*Read-only file system$/,
    "the container",
  );
  const fetchAs = (role: string, port: number): Promise<string> => {
    const script = `const read = (path) => require("fs").readFileSync("/etc/cairn/" + path), role = "${role}";
      const identity = role ? { cert: read(role + "/tls.crt"), key: read(role + "/tls.key") } : {};
      require("https").get("https://cairn-0.${PEERS}:${port}/version", { ca: read("client/ca.crt"), ...identity },
        (answer) => console.log(answer.resume().statusCode)).on("error", () => console.log("refused"))`;
    return inPod(pods, "cairn-1", "cairn", `node -e '${script}'`);
  };
  const responses = [
    fetchAs("client", 2379),
    fetchAs("", 2379),
    fetchAs("member", 2380),
    fetchAs("client", 2380),
  ];
  equal(await Promise.all(responses), ["200", "refused", "200", "refused"], "certificates at the ports");
}

/** Stops all pods and restarts them at new addresses, while their DNS names still resolve to the old ones. */
async function restartAll(pods: Pods, members: readonly string[], signal: "SIGTERM" | "SIGKILL") {
  await pods.stop([...members, BACKUP], signal);
  await startWithLateNames(pods, members);
  await pods.start([BACKUP]);
  await pods.untilProbed([...members, BACKUP]);
}

async function loseVolumes(pods: Pods, members: readonly string[]): Promise<void> {
  await pods.stop(members, "SIGKILL");
  for (const member of members) rmSync(pods.claimFolder(`data-${member}`), { recursive: true });
  await pods.start(members);
  pods.publishNames();
}

type Command = { readonly pod: string; readonly script: string };

/** Finds the `kubectl exec` of docs/kubernetes.md that contains `words`. */
function printedCommand(words: string): Command {
  const page = readFileSync(join(projectRoot, "docs/kubernetes.md"), "utf8").replaceAll("\\\n ", "");
  const line = page.split("\n").find((one) => one.includes("kubectl exec") && one.includes(words)) ?? "";
  const [, pod, quoted, plain] = match(
    line,
    /exec (?:-i )?(\S+) -c prepare -- (?:sh -c +'([^']+)'|(.+))/,
    words,
  );
  return { pod: pod!, script: quoted ?? plain! };
}

/** Runs a command in a held pod, with its standard input or output redirected to saved.db. */
async function withFile(release: Release, pods: Pods, redirection: "<" | ">", { pod, script }: Command) {
  const argv = await pods.execArgv(pod, "prepare", ["sh", "-c", script]);
  const file = join(release.dir, "saved.db");
  await mustRun(["sh", "-c", `exec "$@" ${redirection} "$0"`, file, ...argv], { timeoutMs: WAIT_MILLIS });
}

async function holdAll(release: Release, pods: Pods, members: readonly string[]): Promise<void> {
  const all = [...members, BACKUP];
  await release.kubectl(["create", "configmap", "cairn-hold", "--from-literal=pods=all"]);
  await pods.stop(all, "SIGTERM");
  await pods.start(all);
  pods.publishNames();
  for (const pod of all) await pods.prints(pod, /is held/);
}

function saveBackup(release: Release, pods: Pods): Promise<void> {
  return withFile(release, pods, ">", printedCommand("cairn export"));
}

/** The command must refuse to give up data, and then succeed with --accept-loss. */
async function acceptingLoss({ pod, script }: Command, run: (command: Command) => Promise<unknown>) {
  const refusal = await run({ pod, script }).then(() => "it succeeded", errorText);
  match(refusal, /needs --accept-loss/, `${script} on ${pod}`);
  await run({ pod, script: script.replace("--apply", "--accept-loss --apply") });
}

/** Follows "Restore everything" in docs/kubernetes.md, once all pods are held. */
async function restoreAll(
  release: Release,
  pods: Pods,
  source: "--from-member" | "given.db",
  losesData = false,
) {
  const inHeld = ({ pod, script }: Command) => inPod(pods, pod, "prepare", script);
  const follow = (command: Command, run: (command: Command) => Promise<unknown>) =>
    losesData ? acceptingLoss(command, run) : run(command);
  if (source === "--from-member") await follow(printedCommand(source), inHeld);
  else
    await follow(printedCommand("restore /tmp/given.db"), (command) => withFile(release, pods, "<", command));
  await inHeld(printedCommand("-- touch /tmp/released"));
  await pods.untilProbed(["cairn-0"]);
  for (const pod of MEMBERS.slice(1)) {
    await follow({ ...printedCommand("join --apply && touch"), pod }, inHeld);
    await pods.untilProbed([pod]);
  }
  await release.kubectl(["delete", "configmap", "cairn-hold"]);
  await pods.stop([BACKUP], "SIGTERM");
  await pods.start([BACKUP]);
}

async function restoreTwice(release: Release, pods: Pods): Promise<void> {
  const write = async (key: string): Promise<number> =>
    JSON.parse(await etcdctl(pods, `put ${key} value -w json`)).header.revision;
  await install(release, pods, MEMBERS, ON_VOLUME);
  await put(pods, "a");
  await holdAll(release, pods, MEMBERS);
  await saveBackup(release, pods);
  const volume = () => readdirSync(pods.claimFolder("data-cairn-0"), { recursive: true });
  const before = volume();
  const { script } = printedCommand("restore /tmp/given.db");
  check(
    (await pods.exec("cairn-0", "prepare", ["sh", "-c", script])).code !== 0,
    "an empty file was restored",
  );
  equal(volume(), before, "the volume after a failed restore");
  await restoreAll(release, pods, "given.db");
  await put(pods, "b");
  const highest = await write("c");
  await allHave(pods, MEMBERS, ["a", "b", "c"]);

  await holdAll(release, pods, MEMBERS);
  await restoreAll(release, pods, "given.db", true);
  const { revision } = JSON.parse(await etcdctl(pods, "get a -w json")).header;
  check(revision > highest, `the second restore lowered the revision from ${highest} to ${revision}`);
  await allHave(pods, MEMBERS, ["a"]);
  await pods.prints(BACKUP, /--accept-loss/);
}

async function addRole(postgres: Postgres): Promise<void> {
  await postgres.sql(
    "CREATE ROLE cairn LOGIN PASSWORD 'p@ss $(word)'; CREATE SCHEMA cairn AUTHORIZATION cairn",
  );
  const rules = "host all postgres all trust\nhost all cairn all scram-sha-256\n";
  writeFileSync(join(postgres.dir, "data/pg_hba.conf"), rules);
  await postgres.sql("SELECT pg_reload_conf()");
}

async function onDatabase(release: Release, pods: Pods, postgres: Postgres, s3Port: number): Promise<void> {
  const { AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY } = process.env;
  const key = execFileSync("age-keygen", { stdio: "pipe", encoding: "utf8" });
  await addRole(postgres);
  await release.create("secrets", "db", { stringData: { password: "p@ss $(word)" } });
  await release.create("secrets", "s3", { stringData: { AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY } });
  await release.create("secrets", "key", { stringData: { "backup.key": key } });
  const url = `postgres://cairn@${await pods.expose(postgres.port)}/postgres`;
  const s3 = {
    url: "s3://plain/a",
    endpoint: `http://${await pods.expose(s3Port)}`,
    credentialsSecret: "s3",
  };
  await install(release, pods, REPLICAS, {
    engine: "postgresql",
    replicas: 2,
    postgresql: { url, durability: "single-copy", passwordSecret: "db" },
    backup: { s3, encryptionKeySecret: "key" },
  });
  await put(pods, "a");
  await restartAll(pods, REPLICAS, "SIGKILL");
  await loseVolumes(pods, REPLICAS);
  await pods.untilProbed(REPLICAS);
  await put(pods, "b");
  await holdAll(release, pods, REPLICAS);
  await saveBackup(release, pods);
  await withFile(release, pods, "<", printedCommand("journal import"));
  await release.kubectl(["delete", "configmap", "cairn-hold"]);
  await restartAll(pods, REPLICAS, "SIGTERM");
  await put(pods, "c");
  await allHave(pods, REPLICAS, ["a", "b", "c"]);
  await postgres.crash();
  await until(
    async () => !(await pods.passes("cairn-0", "readinessProbe")),
    "the pod to become unready",
    WAIT_MILLIS,
  );
  await pods.untilProbed(REPLICAS, "livenessProbe");
}

/** The replica must log in with a changed Secret, and then with the tokens of a sidecar, without a restart. */
async function rotatePasswords(release: Release, pods: Pods, postgres: Postgres): Promise<void> {
  await addRole(postgres);
  await release.create("secrets", "db", { stringData: { password: "p@ss $(word)\n" } });
  const url = `postgres://cairn@${await pods.expose(postgres.port)}/postgres`;
  const common = { engine: "postgresql", replicas: 1, backup: { enabled: false } };
  const postgresql = { url, durability: "storage" };
  const usesPassword = async (password: string): Promise<void> => {
    await postgres.sql(
      `ALTER ROLE cairn PASSWORD '${password}'`,
      "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'cairn'",
    );
    equal(await etcdctl(pods, "put a value"), "OK", `a write with ${password}`);
    equal(pods.log("cairn-0").match(/starting an etcd server/g)?.length, 1, "the number of starts");
  };
  await release.install({ ...common, postgresql: { ...postgresql, passwordSecret: "db" } }, async (job) => {
    await startWithLateNames(pods, ["cairn-0"]);
    await pods.runJob(job);
  });
  await release.kubectl(["patch", "secret", "db", '--patch={"stringData":{"password":"db:5432/?a=%2F&b"}}']);
  await pods.refreshSecrets("cairn-0");
  await usesPassword("db:5432/?a=%2F&b");

  const write = (token: string) =>
    `echo '${token}' > "$PGPASSWORD_FILE.new"; mv "$PGPASSWORD_FILE.new" "$PGPASSWORD_FILE"`;
  const passwordSidecar = { command: ["sh", "-ec", `${write("db:5432/?a=%2F&b")}; exec tail -f /dev/null`] };
  await release.helm(["upgrade", "cairn", CHART, "--no-hooks"], {
    ...common,
    postgresql: { ...postgresql, passwordSidecar },
  });
  await pods.stop(["cairn-0"], "SIGTERM");
  await startWithLateNames(pods, ["cairn-0"]);
  await pods.untilProbed(["cairn-0"]);
  await inPod(pods, "cairn-0", "password", write("db:5432/?a=%3D&c"));
  await usesPassword("db:5432/?a=%3D&c");
}

export const suite: Suite = {
  schedule: "weekly/kubernetes",
  needs: [...NETWORK, MICROMAMBA],
  covers: ["deploy/helm/", "src/server/bootstrap/"],
};
export const cases: readonly Case[] = [
  {
    name: "chart: its pods form a cluster with TLS and a backup, and come back after all were stopped",
    limitMs: 600_000,
    run: () =>
      withPods(async (release, pods) => {
        await install(release, pods, MEMBERS, ON_VOLUME);
        await put(pods, "a");
        await checkConfinement(pods);
        const ids = await memberIds(pods);
        await restartAll(pods, MEMBERS, "SIGKILL");
        await put(pods, "b");
        await allHave(pods, MEMBERS, ["a", "b"]);
        equal(await memberIds(pods), ids, "the members");
      }),
  },
  {
    name: "chart: a member without its volume rejoins, a majority without volumes forms no cluster, and restores work",
    longOnly: true,
    limitMs: 900_000,
    run: () =>
      withPods(async (release, pods) => {
        await install(release, pods, MEMBERS, ON_VOLUME);
        await put(pods, "a");
        const before = await memberIds(pods);
        await pods.start(["cairn-3"]);
        await pods.prints("cairn-3", /is not a member/);
        await pods.stop(["cairn-3"], "SIGTERM");
        await loseVolumes(pods, ["cairn-0"]);
        await pods.untilProbed(MEMBERS);
        await allHave(pods, MEMBERS, ["a"]);
        const changed = Object.entries(await memberIds(pods)).filter(([name, id]) => before[name] !== id);
        equal(
          changed.map(([name]) => name),
          ["cairn-0"],
          "the members with a new id",
        );

        // With the cluster state "new", two empty members would form a quorum and exclude the only member that has the
        // data.
        await pods.stop(["cairn-0"], "SIGTERM");
        await loseVolumes(pods, ["cairn-1", "cairn-2"]);
        for (const pod of ["cairn-1", "cairn-2"]) await pods.prints(pod, /stays stopped/);
        await pods.start(["cairn-0"]);
        await holdAll(release, pods, MEMBERS);
        await restoreAll(release, pods, "--from-member");
        await put(pods, "b");
        await allHave(pods, MEMBERS, ["a", "b"]);
        const kept = readdirSync(join(pods.claimFolder("data-cairn-0"), "data"));
        check(
          kept.some((name) => name.startsWith("member.before-restore-")),
          "the old data is gone",
        );

        await loseVolumes(pods, MEMBERS);
        for (const pod of MEMBERS) await pods.prints(pod, /stays stopped/);
        await holdAll(release, pods, MEMBERS);
        await saveBackup(release, pods);
        await restoreAll(release, pods, "given.db");
        await put(pods, "c");
        await allHave(pods, MEMBERS, ["a", "b", "c"]);
      }),
  },
  {
    name: "chart: a second restore from one file gives up data only on request, and never lowers the revision",
    longOnly: true,
    limitMs: 900_000,
    run: () => withPods(restoreTwice),
  },
  {
    name: "chart: replicas on PostgreSQL with a backup in S3 come back after all were stopped, also without volumes",
    longOnly: true,
    limitMs: 900_000,
    needs: [POSTGRES],
    run: () =>
      withS3(async ({ direct }) => {
        const { port } = await direct.config.endpoint!();
        await withPostgres((postgres) =>
          withPods((release, pods) => onDatabase(release, pods, postgres, port!)),
        );
      }),
  },
  {
    name: "chart: a replica takes a new password from its Secret or its sidecar, without a restart",
    longOnly: true,
    limitMs: 600_000,
    needs: [POSTGRES],
    run: () =>
      withPostgres((postgres) => withPods((release, pods) => rotatePasswords(release, pods, postgres))),
  },
];
