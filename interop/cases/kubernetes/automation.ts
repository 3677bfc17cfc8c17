// Lets a playbook and Debian's package put etcd back on real systemd nodes. The installation of the guides must survive
// that, and from any other the printed commands must lead back, without one refusal.
import { copyFileSync } from "node:fs";
import { join } from "node:path";
import { type Case, check, equal, match, type Suite } from "../../../test/framework/case.ts";
import { documented } from "../../../test/framework/documented.ts";
import type { NodeName } from "../../../test/framework/nodes/layout.ts";
import { nodeCase } from "../../../test/framework/nodes/node-case.ts";
import type { Nodes } from "../../../test/framework/nodes/nodes.ts";
import { type Operator, recoveryPage, withOperator } from "../../../test/framework/nodes/operator.ts";
import { realPeer } from "../../../test/framework/peers/go-programs.ts";
import { mustRun } from "../../../test/framework/process/command.ts";

const UNIT = "/etc/systemd/system/etcd.service";
const PID = "systemctl show etcd --value -p MainPID";
const RESTART = "systemctl daemon-reload; systemctl stop etcd; systemctl start --no-block etcd";
const HAS_REFUSED = "journalctl -u etcd | grep 'touch: is a directory'";
const AT_RISK = "member.program-at-risk";
const PLAYBOOK_UNIT = `[Service]
Type=notify
NotifyAccess=all
EnvironmentFile=/etc/etcd.env
ExecStart=/usr/local/bin/etcd
Restart=always
RestartSec=10s
`;

/** Like kubespray's role, it does not stop at a member that fails. */
async function runPlaybook(nodes: Nodes): Promise<void> {
  const peerUrl = (node: NodeName): string => `http://${nodes.address(node)}:2380`;
  for (const node of nodes.names) {
    const settings = [
      `NAME=${node}`,
      "DATA_DIR=/var/lib/etcd",
      "LISTEN_CLIENT_URLS=http://0.0.0.0:2379",
      `ADVERTISE_CLIENT_URLS=http://${nodes.address(node)}:2379`,
      `LISTEN_PEER_URLS=${peerUrl(node)}`,
      `INITIAL_ADVERTISE_PEER_URLS=${peerUrl(node)}`,
      `INITIAL_CLUSTER=${nodes.names.map((name) => `${name}=${peerUrl(name)}`)}`,
    ];
    await nodes.write(node, "/etc/etcd.env", settings.map((line) => `ETCD_${line}\n`).join(""));
    await nodes.write(node, UNIT, PLAYBOOK_UNIT);
    await nodes.on(node, `install /shared/etcd /usr/local/bin/etcd; ${RESTART}`);
  }
}

async function checkCairnServes(nodes: Nodes): Promise<void> {
  for (const node of nodes.names) {
    await nodes.until(node, "etcdctl get old | grep kept");
    equal(
      await nodes.on(node, `readlink /proc/$(${PID})/exe`),
      "/opt/cairn/bin/cairn",
      `the program on ${node}`,
    );
  }
}

async function isAtRisk(operator: Operator): Promise<boolean> {
  return (await operator.try({ on: "cp1", command: "cairn doctor" })).output.includes(AT_RISK);
}

async function followDoctor(nodes: Nodes, operator: Operator): Promise<void> {
  for (const node of nodes.names) await nodes.until(node, HAS_REFUSED);
  const outcomes = await operator.follow((await operator.doctor("cp1")).advice);
  check(
    outcomes.length > 0 && outcomes.every(({ ok }) => ok),
    "a printed command was refused, or there was none",
  );
  await checkCairnServes(nodes);
}

async function playbook(nodes: Nodes, operator: Operator): Promise<void> {
  copyFileSync(await realPeer("etcd-3.6"), join(nodes.shared, "etcd"));
  for (const node of nodes.names) await nodes.on(node, "systemctl disable --now kubelet");
  await runPlaybook(nodes);
  for (const node of nodes.names) await nodes.until(node, "etcdctl put old kept");
  await operator.run(recoveryPage("A live cluster, one member at a time"));
  await runPlaybook(nodes);
  await checkCairnServes(nodes);
  check(!(await isAtRisk(operator)), "the doctor warns of the installation of the guides");
  await nodes.until("cp1", `curl -s 127.0.0.1:2379/version | grep 'etcdcluster":"3.7'`);

  // Now Cairn takes the place of etcd's program.
  for (const node of nodes.names) await nodes.on(node, `rm -r ${UNIT}.d; ln -sf cairn /usr/local/bin/etcd`);
  check(await isAtRisk(operator), "the doctor does not warn");
  const [dryRun] = await operator.run([{ on: "cp1", command: "cairn member switch cairn" }]);
  match(dryRun!.output, /^Warning: .* will overwrite \/usr\/local\/bin\/etcd/m, "the switch");
  await runPlaybook(nodes);
  for (const command of ["cairn member switch etcd", "cairn member start --apply"]) {
    const { output } = await operator.try({ on: "cp1", command });
    match(
      output,
      /Nothing was changed\nNext, on cp1: cairn member switch cairn --program=\S+ --apply\s*$/,
      command,
    );
  }
  await followDoctor(nodes, operator);
}

async function debianPackage(nodes: Nodes, operator: Operator): Promise<void> {
  await mustRun(["apt-get", "download", "etcd-server"], { cwd: nodes.shared });
  const install = "dpkg --force-depends --force-confold -i /shared/etcd-server*.deb";
  const edit = `sed -i 's,^ExecStart=/usr/bin,NotifyAccess=all\\nExecStart=/opt/cairn/bin,' /lib/systemd/system/etcd.service`;
  await nodes.on(
    "cp1",
    `systemctl disable --now kubelet; mkdir -p /var/lib/dpkg/{info,updates}; touch /var/lib/dpkg/status
    ${install}; systemctl stop etcd; rm -rf /var/lib/etcd/default; ${edit}; ${RESTART}`,
  );
  await nodes.until("cp1", "etcdctl put old kept");
  check(await isAtRisk(operator), "the doctor does not warn of the edited unit");
  const pid = await nodes.on("cp1", PID);
  await nodes.on("cp1", documented("install.md", "Move an installation to /opt/cairn", "sh"));
  equal(await nodes.on("cp1", PID), pid, "the process after the move");
  check(!(await isAtRisk(operator)), "the doctor still warns");
  await nodes.on("cp1", `${install}; ${RESTART}`);
  await checkCairnServes(nodes);

  const inode = `stat -L -c %i /proc/$(${PID})/exe`;
  const before = await nodes.on("cp1", inode);
  await nodes.on("cp1", `NEW=/shared/release\n${documented("by-hand.md", "Upgrade a cluster", "sh")}`);
  check((await nodes.on("cp1", inode)) !== before, "the upgrade did not replace the member's executable");

  await nodes.on("cp1", `rm -r ${UNIT}.d`);
  const { output } = await operator.try({ on: "cp1", command: "cairn member restart --apply" });
  match(output, /\/usr\/bin\/etcd is etcd.*Nothing was changed/, "a restart without the drop-in");
  await nodes.on("cp1", RESTART);
  await followDoctor(nodes, operator);
}

export const suite: Suite = {
  schedule: "weekly/migration",
  covers: ["src/tools/member/", "src/tools/host/settings/"],
};
export const cases: readonly Case[] = [
  nodeCase({
    name: "a switch survives a playbook, and the doctor's commands revive members that a playbook has stopped",
    run: (nodes) => withOperator(nodes, (operator) => playbook(nodes, operator)),
  }),
  nodeCase({
    name: "a switch survives a reinstallation of Debian's package, and is upgraded as the guide says",
    count: 1,
    run: (nodes) => withOperator(nodes, (operator) => debianPackage(nodes, operator)),
  }),
];
