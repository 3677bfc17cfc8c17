// A cluster's life with `cairn cluster`, from the single executable: its creation, its hosts' changes, and its upgrades.
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { parse } from "yaml";
import { CAIRN_RELEASE } from "../../src/base/version.ts";
import { check, equal, match, say } from "../../test/framework/case.ts";
import { projectRoot } from "../../test/framework/paths.ts";
import { Kubernetes } from "../../test/framework/peers/kubernetes.ts";
import { until } from "../../test/framework/until.ts";
import {
  ADD,
  BROKEN,
  CREATE,
  FOLDER,
  leavingNothing,
  REMOVE,
  REPLACE_DEAD,
  REPLACE_WIPED,
  requireNoChange,
  requireSound,
  STORE,
  UPGRADE,
  useCreated,
} from "./cluster-commands.ts";
import { executableOf, ownExecutable } from "./executable.ts";
import { NAMES, requireAllRun, Site } from "./site.ts";
import { underLoad } from "./witness.ts";

export const LAST_RELEASE = "274a2a6b";

export function creation(): Promise<void> {
  return Site.with({ server: undefined, executable: ownExecutable() }, async (site) => {
    const began = performance.now();
    const output = await site.run(CREATE);
    say(`one command has created the cluster in ${((performance.now() - began) / 1000).toFixed(1)} s`);
    match(output, /No problem was found.*^Done\./ms, "the doctor's verdict");
    useCreated(site);
    await requireSound(site);
    await requireNoChange(site, CREATE);
    await requireKeysStay(site);
    await site.operator.shell(
      `${output.match(/^ {2}export .*/gm)!.join("\n")}\n/opt/etcd/etcdctl endpoint health`,
    );
    const kubernetes = await startKubernetes(site, output);
    try {
      equal(
        (await kubernetes.call("POST", "/api/v1/namespaces", { metadata: { name: "shop" } })).status,
        201,
        "a write",
      );
      await requireSound(site);
      for (const node of site.nodes) await site.wipe(node);
      match(
        await site.run(CREATE, 1),
        /data is gone.*Next, on desk: cairn restore --store/s,
        "a create after the loss of all data",
      );
      await site.run(`cairn restore --store ${STORE} --ssh ${NAMES} --apply`);
      const isBack = async () => (await kubernetes.tryKubectl(["get", "namespace", "shop"])).code === 0;
      await until(isBack, "kubectl get after the restore", 180_000, 500);
      await requireSound(site);
    } finally {
      await kubernetes.stop();
    }
    const etcdctl = `${output.match(/^ {2}export .*/gm)!.join("\n")}\n/opt/etcd/etcdctl`;
    for (const line of ["user add root --no-password", "user grant-role root root", "auth enable"])
      await site.operator.shell(`${etcdctl} ${line}`);
    await requireSound(site);
    await site.run(`cairn member restart --ssh ${NAMES} --apply`);
    match(
      await site.run(`cairn cert renew --ssh ${NAMES} --days 500 --apply`),
      /cp3: .*Replace \/etc\/etcd\/tls\/client\.crt/,
      "a renewal",
    );
    await requireSound(site);
  });
}

async function requireKeysStay(site: Site): Promise<void> {
  const bodyOf = (pem: string): string => pem.split("\n")[2]!;
  for (const { machine } of site.nodes) {
    for (const ca of ["ca", "peer-ca"]) {
      const found = await machine.shell(
        `grep -rlF -e '${bodyOf(site.operator.read(`${FOLDER}/${ca}.key`))}' /etc/etcd /etc/cairn /etc/default /var/lib || true`,
      );
      equal(found, "", `the copies of ${ca}.key on ${machine.name}`);
    }
    equal(
      await machine.shell("stat -c '%a %U' /etc/etcd/tls/*.key /etc/cairn/backup.key | uniq"),
      "600 etcd\n",
      "the member's keys",
    );
  }
  equal(await site.operator.shell(`stat -c %a ${FOLDER}`), "700\n", "the folder of the keys");
  const asPeer = `/opt/etcd/etcdctl --cacert ${FOLDER}/peer-ca.crt --cert ${FOLDER}/client.crt --key ${FOLDER}/client.key`;
  await site.run(`${asPeer} --endpoints ${site.nodes[0]!.url} --command-timeout 1s get a`, 1);
}

/** It takes the settings from the text that was printed for kubeadm. */
function startKubernetes(site: Site, output: string): Promise<Kubernetes> {
  const { endpoints, ...files } = parse(/^ {2}etcd:\n( {4}.*\n)+/m.exec(output)![0]).etcd.external;
  const flags = Object.entries<string>(files).map(([name, path]) => {
    writeFileSync(join(site.directory, name), site.operator.read(path));
    return `--etcd-${name.toLowerCase()}=${join(site.directory, name)}`;
  });
  const members = (endpoints as string[]).map((clientUrl) => ({ clientUrl, options: { dataDir: "" } }));
  return Kubernetes.start(members, site.directory, flags);
}

/** All hosts are lost, and only the store and the operator's folder are left. */
export function recreation(): Promise<void> {
  return Site.with({ server: undefined, executable: ownExecutable() }, async (site) => {
    await site.run(CREATE);
    useCreated(site);
    await site.nodes[0]!.client.kv.put("kept", "");
    await requireSound(site);
    const store = await site
      .host("cp1")
      .shell(`systemctl stop cairn-backup; tar -cz ${STORE} 2>/dev/null | base64`);
    for (const name of NAMES) await site.reinstall(name);
    site.host("cp1").write("/root/store", store);
    await site.host("cp1").shell("base64 -d /root/store | tar -xz --no-same-owner -C /");
    match(
      await leavingNothing(site, NAMES, () => site.run(`${CREATE} --keys other`, 1)),
      /with another key/,
      "a store without its key",
    );
    await site.run(`${/^Next, on desk: (.*)/m.exec(await site.run(CREATE))![1]} --accept-loss --apply`);
    site.useMembers(NAMES);
    await requireSound(site);
    equal((await site.nodes[1]!.client.kv.get("kept")).count, 1, "the restored keys");
  });
}

export function changes(): Promise<void> {
  return Site.with({ server: undefined, executable: ownExecutable(), spares: 2 }, async (site) => {
    const all = [...NAMES, "cp4", "cp5"];
    const change = async (what: string, command: string, members: readonly string[]): Promise<void> => {
      const began = performance.now();
      const figures = await underLoad(site, async () => {
        await site.run(command);
        site.useMembers(members);
      });
      say(`${what} in ${((performance.now() - began) / 1000).toFixed(0)} s: ${figures}`);
      await requireSound(
        site,
        all.filter((name) => !members.includes(name)),
      );
      await requireNoChange(site, command);
    };
    await site.run(CREATE);
    useCreated(site);
    await leavingNothing(site, all, () => site.run(ADD.replace(" --apply", "")));
    await change("from three to five", ADD, all);
    await change("from five to three", REMOVE, NAMES);
    equal(
      await site.host("cp4").shell("find /etc/etcd /etc/cairn -type f"),
      "",
      "the keys of a removed host",
    );
    // The first host has the backup.
    await site.reinstall("cp1");
    match(
      await site.run("cairn cluster add cp1 --ssh cp2,cp3 --apply", 1),
      /Next, on desk: cairn cluster replace cp1/,
      "a wiped host",
    );
    match(
      await site.run(CREATE, 1),
      /Next, on desk: cairn cluster replace cp1/,
      "a create with a wiped host",
    );
    await change("a wiped host", REPLACE_WIPED.replace("cp3", "cp1").replace("cp1,cp2", "cp2,cp3"), NAMES);
    await site.host("cp1").close();
    await change("a dead host", REPLACE_DEAD.replace("cp3", "cp1").replace("cp1,cp2", "cp2,cp3"), [
      "cp2",
      "cp3",
      "cp4",
    ]);
    await change("a host that serves", "cairn cluster replace cp4 --with cp5 --ssh cp2,cp3,cp4 --apply", [
      "cp2",
      "cp3",
      "cp5",
    ]);
    // cp5 has the store by now.
    await site.run(`cairn doctor --ssh cp2,cp3,cp5 --store ${STORE}`);
    match(
      await site.run(`cairn backup status --store ${STORE} --ssh cp2,cp3,cp5`),
      /^Newest point/m,
      "the backup's status",
    );
    match(
      await site.run(`cairn restore --store ${STORE} --ssh cp2,cp3,cp5`),
      /On cp5: restore/,
      "the host of a restore",
    );
  });
}

export async function upgrades(): Promise<void> {
  const installed = await executableOf(LAST_RELEASE);
  await Site.with(
    { server: "cairn", hasLogins: true, executable: ownExecutable(), installed },
    async (site) => {
      const upgrade = `${UPGRADE} --user root`;
      const releases = async (): Promise<string[]> => {
        const list = await site.run(`cairn member list --ssh cp1 --user root`);
        return [...new Set(list.match(/(?<=serving +Cairn )\S+/g))];
      };
      const { machine } = site.nodes[1]!;
      machine.write("/etc/default/cairn-backup", "ETCDCTL_USER=root:secret\n", 0o600);
      machine.write(
        "/etc/systemd/system/cairn-backup.service",
        readFileSync(join(projectRoot, "deploy/cairn-backup.service")),
      );
      await machine.shell("systemctl -q enable --now cairn-backup");
      await until(
        async () => (await machine.shell("ls /var/lib/cairn-backup")).includes("snapshots"),
        "the old release's backup",
        60_000,
        200,
      );
      const [old] = await releases();
      match(old!, /^0\.2\.0\+/, "the release before the upgrade");
      await leavingNothing(site, NAMES, () => site.run(upgrade.replace(" --apply", "")));
      let output = "";
      say(`from ${old}: ${await underLoad(site, async () => (output = await site.run(upgrade)))}`);
      match(output, /save a snapshot.*(install Cairn.*){3}restart the backup/s, "the order");
      equal(await releases(), [CAIRN_RELEASE], "the releases after the upgrade");
      await site.nodes[0]!.machine.shell("/opt/etcd/etcdutl snapshot status /var/backups/before-cairn-*.db");
      await machine.shell("cairn backup verify --store /var/lib/cairn-backup");
      await requireNoChange(site, upgrade);
      match(
        await site.run(`cairn doctor --ssh ${NAMES} --user root`),
        /^No problem was found/m,
        "the doctor with a login",
      );
      const blind = site.start(`cairn doctor --ssh ${NAMES}`);
      check(
        (await blind.ended) !== 1 && blind.output.includes("--user"),
        "without a login, the doctor finds a fault, or asks for none",
      );
      site.operator.write("/root/old", readFileSync(installed), 0o755);
      match(
        await leavingNothing(site, NAMES, () => site.run(`${upgrade} --executable /root/old`, 1)),
        /cannot read the backup store/,
        "the way back",
      );
      site.operator.write("/root/broken", BROKEN, 0o755);
      const figures = await underLoad(
        site,
        async () => (output = await site.run(`${upgrade} --executable /root/broken`, 1)),
      );
      match(output, /has its former executable back, and serves/, "a server that does not start");
      equal(output.match(/^ +cp\d: \[\d\/\d\] Stop /gm)?.length, 1, "the members that were stopped");
      equal(await releases(), [CAIRN_RELEASE], "the releases after a failed upgrade");
      say(`to an executable that does not start: ${figures}`);
      await requireAllRun(site, "cairn");
      await machine.shell("systemctl -q disable --now cairn-backup");
      say(`back to ${old}: ${await underLoad(site, () => site.run(`${upgrade} --executable /root/old`))}`);
      check(`${await releases()}` === old, "the members have not gone back");
    },
  );
}
