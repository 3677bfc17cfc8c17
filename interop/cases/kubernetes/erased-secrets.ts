// Follows "Erase deleted data" of docs/security.md with a real kube-apiserver: a cluster moves from etcd, turns on
// encryption and rewrites its Secrets. Then no file of any member may have a plain one.
import { randomBytes } from "node:crypto";
import { mkdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { type Case, equal, match, type Settings, type Suite } from "../../../test/framework/case.ts";
import type { Cluster } from "../../../test/framework/cluster.ts";
import { times, withCluster } from "../../../test/framework/cluster-case.ts";
import { documented } from "../../../test/framework/documented.ts";
import { type MemberCommands, withMemberCommands } from "../../../test/framework/member-commands.ts";
import { makeRunDir } from "../../../test/framework/paths.ts";
import { peer } from "../../../test/framework/peers/go-programs.ts";
import { Kubernetes } from "../../../test/framework/peers/kubernetes.ts";
import { mustRun, runCommand } from "../../../test/framework/process/command.ts";
import { realEtcd } from "../../../test/framework/server.ts";
import { until } from "../../../test/framework/until.ts";

const PLAIN = "a-plain-password";

function encryptionFlag(): string {
  const providers = [
    { aescbc: { keys: [{ name: "key", secret: randomBytes(32).toString("base64") }] } },
    { identity: {} },
  ];
  const resources = [{ resources: ["secrets"], providers }];
  const path = join(makeRunDir("encryption"), "config.json");
  writeFileSync(
    path,
    JSON.stringify({ apiVersion: "apiserver.config.k8s.io/v1", kind: "EncryptionConfiguration", resources }),
  );
  return `--encryption-provider-config=${path}`;
}

async function erases(
  { subject }: Settings,
  { members }: Cluster,
  { run, apply, refuses }: MemberCommands,
): Promise<void> {
  const servers = members.map(({ server }) => server);
  const [first] = members;
  const leaks = async (text: string): Promise<string> =>
    (await runCommand(["grep", "-rlF", text, ...servers.map(({ options }) => options.dataDir)])).stdout;
  const withKubernetes = async (
    flags: string[],
    body: (kubernetes: Kubernetes) => Promise<void>,
  ): Promise<void> => {
    const kubernetes = await Kubernetes.start(servers, makeRunDir("apiserver"), flags);
    await body(kubernetes).finally(() => kubernetes.stop());
  };

  await withKubernetes([], async (kubernetes) => {
    const create = (name: string) =>
      kubernetes.kubectl(["create", "secret", "generic", name, `--from-literal=key=${PLAIN}-${name}`]);
    await create("before");
    for (const member of members) {
      member.server.command = subject;
      await apply(member, "member switch cairn");
    }
    await kubernetes.waitReady();
    await create("after");
  });

  await withKubernetes([encryptionFlag()], async (kubernetes) => {
    await kubernetes.kubectl(
      ["replace", "-f", "-"],
      await kubernetes.kubectl(["get", "secrets", "-A", "-o", "json"]),
    );
    match(await leaks(`${PLAIN}-after`), /\.segment/, "the control: the log has the plain Secret");
    const env = {
      PATH: `${dirname(await peer("etcdctl"))}:${process.env["PATH"]}`,
      ETCDCTL_ENDPOINTS: first!.server.clientUrl,
    };
    await mustRun(["sh", "-ec", documented("security.md", "Erase deleted data", "sh")], { env });
    await until(
      async () => servers.every((server) => server.log().includes("erased deleted values")),
      "the log lines",
    );

    match(
      await leaks(`${PLAIN}-before`),
      /frozen-at-import/,
      "the control: etcd's files have the plain Secret",
    );
    match((await run(first!, "member list")).text, /cairn member clean/, "the list of members");
    mkdirSync(join(first!.server.options.dataDir, "member.before-start-1"));
    await refuses(first!, "member clean", /needs --accept-loss/);
    await first!.server.stop();
    await refuses(first!, "member clean --accept-loss", /does not serve/);
    await first!.server.restart();
    for (const member of members)
      await apply(member, `member clean${member === first ? " --accept-loss" : ""}`);
    await until(async () => (await leaks(PLAIN)) === "", "the last plain Secret to be gone");

    await apply(first!, "member restart");
    const encoded = await kubernetes.kubectl(["get", "secret", "before", "-o", "jsonpath={.data.key}"]);
    equal(Buffer.from(encoded, "base64").toString(), `${PLAIN}-before`, "the Secret");
  });
}

const erasedSecrets: Case = {
  name: "kube-apiserver: after a move from etcd, encryption and the guide, no file has a plain Secret",
  longOnly: true,
  limitMs: 900_000,
  run: async (settings) =>
    withCluster(
      times(3, await realEtcd()),
      (cluster) => withMemberCommands(cluster, (commands) => erases(settings, cluster, commands)),
      { logLevel: "info" },
    ),
};

export const suite: Suite = {
  schedule: "weekly/kubernetes",
  covers: ["src/storage/log/runs/", "src/tools/member/", "docs/security.md"],
};
export const cases: readonly Case[] = [erasedSecrets];
