// Follows docs/recovery.md on real nodes without Kubernetes, where deploy/etcd.service runs each member as the user etcd,
// in its sandbox and with TLS. The procedures run on Cairn, and after a switch on etcd.
import { copyFileSync } from "node:fs";
import { join } from "node:path";
import { type Case, check, equal, match, type Suite } from "../../../test/framework/case.ts";
import { documented } from "../../../test/framework/documented.ts";
import type { NodeName } from "../../../test/framework/nodes/layout.ts";
import { nodeCase } from "../../../test/framework/nodes/node-case.ts";
import type { Nodes } from "../../../test/framework/nodes/nodes.ts";
import {
  type Operator,
  recoveryPage,
  type Typed,
  withOperator,
} from "../../../test/framework/nodes/operator.ts";
import { realPeer } from "../../../test/framework/peers/go-programs.ts";

const THREE: readonly NodeName[] = ["cp1", "cp2", "cp3"];
const ETCDCTL =
  "etcdctl --endpoints=https://127.0.0.1:2379 --cacert=/etc/etcd/ca.crt --cert=/etc/etcd/client.crt --key=/etc/etcd/client.key";
const MAIN_PID = "systemctl show etcd --value -p MainPID";

/** Installs the unit as docs/install.md says. Like kubeadm's first node, each one names only itself as the cluster. */
async function install(nodes: Nodes, node: NodeName): Promise<void> {
  const address = nodes.address(node);
  const tls = { CERT_FILE: "server.crt", KEY_FILE: "server.key", TRUSTED_CA_FILE: "ca.crt" };
  const settings = [
    `NAME=${node}`,
    "LISTEN_CLIENT_URLS=https://0.0.0.0:2379",
    `ADVERTISE_CLIENT_URLS=https://${address}:2379`,
    `LISTEN_PEER_URLS=https://${address}:2380`,
    `INITIAL_ADVERTISE_PEER_URLS=https://${address}:2380`,
    ...["", "PEER_"].flatMap((port) => [
      ...Object.entries(tls).map(([name, file]) => `${port}${name}=/etc/etcd/${file}`),
      `${port}CLIENT_CERT_AUTH=true`,
    ]),
  ];
  await nodes.write(node, "/etc/default/etcd", settings.map((line) => `ETCD_${line}\n`).join(""));
  // The last two lines start the member, and check it without TLS.
  const unit = documented("by-hand.md", "systemd", "sh").trim().split("\n").slice(0, -2).join("\n");
  await nodes.on(
    node,
    `systemctl disable --now kubelet; cd /shared/release/deploy\n${unit}
    install -D -t /etc/etcd /shared/ca/ca.crt; install -m 600 -t /etc/etcd /shared/ca/ca.key
    cairn cert issue server --dir /etc/etcd --hosts ${address},127.0.0.1 --owner etcd
    cairn cert issue client --dir /etc/etcd
    install /shared/etcd /usr/bin/etcd; systemctl enable etcd`,
  );
}

/** All three are voters that run `program` as the user etcd, and each has the old key and a new one. */
async function checkMembers(nodes: Nodes, program: RegExp): Promise<void> {
  const value = `${Date.now()}`;
  await nodes.on("cp1", `${ETCDCTL} put new ${value}`);
  for (const node of THREE) {
    equal(
      await nodes.on(node, `for key in old new; do ${ETCDCTL} get $key --print-value-only; done`),
      `kept\n${value}`,
      `the keys on ${node}`,
    );
    match(await nodes.on(node, `readlink /proc/$(${MAIN_PID})/exe`), program, `the program on ${node}`);
    equal(
      await nodes.on(node, "systemctl is-active etcd; find /var/lib/etcd ! -user etcd"),
      "active",
      `the unit on ${node}, and files of other users`,
    );
    const host = `https://${nodes.address(node)}`;
    const list = await nodes.on(node, `${ETCDCTL} member list`);
    check(
      list.split("\n").length === 3 && list.includes(`${node}, ${host}:2380, ${host}:2379, false`),
      `the members on ${node}:\n${list}`,
    );
  }
}

export async function underSystemd(nodes: Nodes, operator: Operator): Promise<void> {
  const page = (heading: string, values = {}): Typed[] =>
    recoveryPage(heading, {
      "10.0.0.1": nodes.address("cp1"),
      ...values,
    });
  const revision = async (): Promise<bigint> =>
    BigInt(
      match(await nodes.on("cp1", `${ETCDCTL} get old -w fields`), /"Revision" : (\d+)/, "the header")[1]!,
    );
  async function procedures(program: RegExp): Promise<void> {
    await checkMembers(nodes, program);
    for (const node of THREE) {
      const pid = await nodes.on(node, MAIN_PID);
      await operator.run(page("Restart a member", { cp3: node }));
      check((await nodes.on(node, MAIN_PID)) !== pid, `the member on ${node} was not restarted`);
    }

    await nodes.on("cp1", `${ETCDCTL} snapshot save snapshot.db; ${ETCDCTL} put old overwritten`);
    const before = await revision();
    await operator.run(page("Restore a snapshot"));
    check((await revision()) > before, "the restore lowered the revision");
    await checkMembers(nodes, program);

    await nodes.on("cp3", "systemctl stop etcd; rm -rf /var/lib/etcd");
    await operator.run(page("Join a member"));
    await checkMembers(nodes, program);

    const address = nodes.address("cp3").replace(/\d+$/, (last) => `${Number(last) + 10}`);
    await nodes.changeAddress("cp3", address);
    await operator.run(page("Change an address", { "10.0.1.3": address }));
    await checkMembers(nodes, program);
  }

  copyFileSync(await realPeer("etcd"), join(nodes.shared, "etcd"));
  await nodes.on("cp1", "cairn cert create-ca --dir /shared/ca");
  for (const node of THREE) await install(nodes, node);
  await nodes.on("cp1", `systemctl start etcd; ${ETCDCTL} put old kept`);
  for (const node of ["cp2", "cp3"]) await operator.run(page("Join a member", { cp3: node }));
  await procedures(/\/cairn$/);
  await operator.run(page("Back to etcd"));
  await procedures(/^\/usr\/bin\/etcd$/);
  await operator.run(page("A live cluster, one member at a time"));
  await checkMembers(nodes, /\/cairn$/);
}

export const suite: Suite = {
  schedule: "weekly/runbook-cairn",
  covers: ["src/tools/host/", "src/tools/member/", "src/tools/restore/"],
};
export const cases: readonly Case[] = [
  nodeCase({
    name: "runbook: under systemd, one member grows to three, and is restarted, restored, moved and switched",
    run: (nodes) => withOperator(nodes, (operator) => underSystemd(nodes, operator)),
  }),
];
