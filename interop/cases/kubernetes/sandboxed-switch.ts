// Switches real etcd to Cairn under real systemd, from a unit whose sandbox etcd tolerates and Node does not.
import { copyFileSync } from "node:fs";
import { join } from "node:path";
import { type Case, equal, match, type Suite } from "../../../test/framework/case.ts";
import { nodeCase } from "../../../test/framework/nodes/node-case.ts";
import type { Nodes } from "../../../test/framework/nodes/nodes.ts";
import { realPeer } from "../../../test/framework/peers/go-programs.ts";

const UNIT = `[Service]
Type=notify
DynamicUser=yes
StateDirectory=etcd
RuntimeDirectory=etcd
Environment=ETCD_DATA_DIR=/var/lib/etcd ETCD_NAME=cp1
ExecStartPre=+/bin/sh -c "echo started >> /run/etcd/starts"
ExecStart=/usr/bin/etcd
ProtectHome=yes
CapabilityBoundingSet=
RestrictAddressFamilies=AF_INET AF_INET6 AF_UNIX AF_NETLINK
SystemCallFilter=@system-service @pkey
SystemCallFilter=~@privileged
MemoryDenyWriteExecute=yes
`;
/** ProtectHome= hides this program. */
const SWITCH = "cairn member switch cairn --program /run/user/cairn/bin/etcd";
const STATE = `systemctl show etcd -p MainPID; cat /run/etcd/starts; etcdctl get --prefix ""; etcdctl user list
  find /etc/systemd/system /run /var/lib -maxdepth 3 -name 'cairn-trial*' -o -name 'zz-*'; systemctl list-units --all 'cairn-*'`;

export async function switchSandboxedUnit(nodes: Nodes): Promise<void> {
  copyFileSync(await realPeer("etcd"), join(nodes.shared, "etcd"));
  await nodes.write("cp1", "/etc/systemd/system/etcd.service", UNIT);
  await nodes.on(
    "cp1",
    `systemctl disable --now kubelet; install /shared/etcd /usr/bin/etcd
    install -D /usr/local/bin/cairn /run/user/cairn/bin/etcd; systemctl start etcd; etcdctl put old kept`,
  );
  const before = await nodes.on("cp1", STATE);
  const { code, stdout } = await nodes.try("cp1", `${SWITCH} --apply 2>&1`);
  equal(code, 1, `the exit code after:\n${stdout}`);
  equal(await nodes.on("cp1", STATE), before, "the node after the refusal");
  const [commands, lines] = match(
    stdout,
    /^mkdir .*\[Service\]\n(.*)\nEOF\nsystemctl daemon-reload$/ms,
    "the refusal",
  );
  equal(
    lines,
    "MemoryDenyWriteExecute=no\nProtectHome=tmpfs\nBindReadOnlyPaths=/run/user/cairn",
    "the drop-in",
  );

  await nodes.on("cp1", `${commands}\n${SWITCH} --apply`);
  equal(
    await nodes.on("cp1", "readlink /proc/$(systemctl show etcd --value -p MainPID)/exe; etcdctl get old"),
    "/run/user/cairn/bin/etcd\nold\nkept",
    "the program and its data",
  );
}

export const suite: Suite = { schedule: "weekly/migration", covers: ["src/tools/member/"] };
export const cases: readonly Case[] = [
  nodeCase({
    name: "a switch of a sandboxed unit changes nothing, and succeeds with the drop-in that it prints",
    isSample: true,
    count: 1,
    run: switchSandboxedUnit,
  }),
];
