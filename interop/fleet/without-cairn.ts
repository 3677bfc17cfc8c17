// Hosts that have no Cairn: what --ssh does on those with etcd, and what `cairn cluster create` refuses on bare ones.
import { readFileSync } from "node:fs";
import { check, equal, match, say } from "../../test/framework/case.ts";
import { CREATE, leavingNothing, requireSound, useCreated } from "./cluster-commands.ts";
import { RENEW, SWITCH, saveFrom } from "./commands.ts";
import { ownExecutable } from "./executable.ts";
import { KEYS, NAMES, requireAllRun, Site } from "./site.ts";

export function onlyEtcd(): Promise<void> {
  return Site.with({ server: "etcd", executable: ownExecutable(), spares: 1 }, async (site) => {
    const { client } = site.nodes[0]!;
    await client.kv.put("shop/a", "kept");
    await site.run(saveFrom(site));
    await site.host("cp2").shell("systemctl stop etcd");
    const began = performance.now();
    const report = await leavingNothing(site, NAMES, () => site.run(`cairn doctor --ssh ${NAMES}`, 1));
    say(`the doctor has taken ${((performance.now() - began) / 1000).toFixed(1)} s`);
    match(report, /^cp2 does not answer/m, "the verdict");
    const [step] = /cairn member start .*--ssh=cp2.*/.exec(report) ?? [];
    check(step !== undefined, "the doctor has no step for the operator's machine");
    const dry = await leavingNothing(site, NAMES, () => site.run(step!.replace(" --apply", "")));
    await site.run(/^Next, on desk: (.*)/m.exec(dry)![1]!);
    await requireAllRun(site, "etcd");
    await client.kv.delete("shop/a");
    await leavingNothing(site, NAMES, async () => {
      await site.run("cairn restore-keys snapshot.db --prefix shop/ --ssh cp1 --apply");
      match(
        await site.run("cairn cert list --ssh cp1,cp3"),
        /cp1: .*member\.crt.*cp3: .*member\.crt/s,
        "the certificates",
      );
      await site.run(SWITCH.cairn.replace(" --apply", ""));
    });
    equal((await client.kv.get("shop/a")).count, 1, "the restored keys");
    await site.run(`${RENEW} --days 100`);
    match(
      await site.run(`cairn cluster upgrade --ssh ${NAMES}`, 1),
      /runs etcd.*Next, on desk: cairn member switch/s,
      "an upgrade of etcd",
    );
    await site.run(SWITCH.cairn);
    await requireAllRun(site, "cairn");
    await site.run(`cairn cluster replace cp3 --with cp4 --ssh ${NAMES} --keys ${KEYS} --apply`);
    site.useMembers(["cp1", "cp2", "cp4"]);
    await requireAllRun(site, "cairn");
  });
}

const firewall = (rule: string): string =>
  `nft 'add table ip filter; add chain ip filter input { type filter hook input priority 0; }; add rule ip filter input ${rule}'`;
const unit = (command: string): string =>
  `systemd-run -q --unit other ${command}; until ss -Hltn sport = 2380 | grep -q .; do :; done`;
const LIBATOMIC = "$(readlink -f /usr/lib/*/libatomic.so.1)";

/** Each has the script that causes it on cp2, the script that ends it, and the error. */
const OBSTACLES: Readonly<Record<string, readonly [string, string, RegExp]>> = {
  data: [
    "mkdir -p /var/lib/etcd/member/wal",
    "rm -r /var/lib/etcd",
    /cp2 has a member's data in \/var\/lib\/etcd\/member/,
  ],
  "no sshd": [
    "systemctl stop ssh",
    "systemctl start ssh; until ss -Hltn sport = 22 | grep -q .; do :; done",
    /cp2 cannot be reached: .*refused/,
  ],
  "a full disk": [
    "mkdir /var/lib/etcd; mount -t tmpfs -o size=4k tmpfs /var/lib/etcd",
    "umount /var/lib/etcd; rmdir /var/lib/etcd",
    /cp2: \/var\/lib\/etcd has 4.1 kB of free space/,
  ],
  "a port in use": [
    unit("/usr/sbin/sshd -D -p 2380"),
    "systemctl stop other",
    /cp2: something listens on its port 2380/,
  ],
  "a firewall": [firewall("tcp dport 2380 drop"), "nft flush ruleset", /cp1 cannot connect to \S+ port 2380/],
  "a missing library": [
    `mv ${LIBATOMIC} /usr/lib/hidden`,
    `mv /usr/lib/hidden ${LIBATOMIC}`,
    /cp2 lacks libatomic.so.1.*apt-get install libatomic1/,
  ],
  "another architecture": [
    `printf '#!/bin/sh\\n[ $1 = -m ] && echo riscv64 || echo Linux' >/usr/local/bin/uname; chmod +x /usr/local/bin/uname`,
    "rm /usr/local/bin/uname",
    /cp2 runs Linux on riscv64/,
  ],
  "the other architecture": [
    `printf '#!/bin/sh\\n[ $1 = -s ] && exec echo Linux; [ $(/bin/uname -m) = x86_64 ] && echo aarch64 || echo x86_64' >/usr/local/bin/uname; chmod +x /usr/local/bin/uname`,
    "rm /usr/local/bin/uname",
    /cp2 needs the executable .* is for a\w\w64. Give --executable/,
  ],
  "two addresses": [
    "ip address add 192.0.2.2/24 dev eth0",
    "",
    /cp2 has the addresses .*192\.0\.2\.2.*--address/,
  ],
};

export function refusals(): Promise<void> {
  return Site.with({ server: undefined, executable: ownExecutable() }, async (site) => {
    const host = site.host("cp2");
    const refuses = async (command: string, error: RegExp): Promise<void> => {
      const output = await leavingNothing(site, [...NAMES, "desk"], () => site.run(command, 1));
      match(output, error, "the error");
      match(output, /Nothing was changed/, "the assurance");
    };
    site.operator.write("/root/short", readFileSync(ownExecutable()).subarray(0, 1 << 20), 0o755);
    await refuses(`${CREATE} --executable /root/short`, /cp1 cannot run \/root\/short/);
    for (const [name, [cause, end, error]] of Object.entries(OBSTACLES)) {
      await host.shell(cause);
      await refuses(CREATE, error);
      await host.shell(end || ":");
      say(`${name}: refused, and no host has changed`);
    }
    for (const name of NAMES)
      await site
        .host(name)
        .shell("for path in /tmp /var/tmp /run; do mount -o remount,bind,noexec $path; done");
    await site.run(`${CREATE} --address ${host.address.replace(/\d+$/, "0/24")}`);
    useCreated(site);
    await requireSound(site);
    say("with noexec on /tmp, /var/tmp and /run, the cluster is created");
  });
}
