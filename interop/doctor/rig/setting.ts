// The installation and the litter that a seed draws for a trial. Litter is what lies in the backup
// folders; no repair may bring the key of another history into the cluster.
import { createHash } from "node:crypto";
import * as fs from "node:fs";
import { shellWords } from "../../../src/base/shell.ts";
import { SeededRandom } from "../../../src/sim/random.ts";
import type { FindingId } from "../../../src/tools/host/finding-ids.ts";
import type { Terminal } from "../../../test/framework/literal-operator.ts";
import { ACCIDENTS } from "../../../test/framework/machines/accidents.ts";
import { pickInstallation } from "../../../test/framework/machines/installation/choice.ts";
import type {
  Cluster,
  Installation,
  Volume,
} from "../../../test/framework/machines/installation/installation.ts";
import * as layouts from "../../../test/framework/machines/installation/layouts.ts";
import { CAIRN, V3_7 } from "../../../test/framework/machines/installation/versions.ts";
import { LINKED } from "../../../test/framework/machines/installation/volumes.ts";
import { type Machine, USERS } from "../../../test/framework/machines/machine.ts";
import { initialCluster, succeed } from "../../../test/framework/machines/site.ts";
import { realPeer } from "../../../test/framework/peers/go-programs.ts";
import type { Trial } from "../fault.ts";
import type { Truths } from "../truth.ts";

const { KUBEADM, KUBESPRAY_POD, CONTAINER, DEBIAN, EXTERNAL } = layouts;
const LITTER = ["an old backup", "a stranger's file", "an earlier cluster"] as const;
const FOREIGN_KEY = "z";
const BACKUPS = "/var/lib/etcd-backup";
const SHARED_BACKUPS = "/var/backups/etcd";

/** The litter that holds the data of another history. */
export const FOREIGN_FILES = { earlier: "snapshot-1.db", stranger: "latest.db" } as const;

export type Setting = {
  readonly name: string;
  readonly installation: Installation;
  readonly litter: readonly (typeof LITTER)[number][];
  readonly truths: Truths;
};

export function drawSetting(
  { seed, size, server, isIdle }: Trial,
  hasTls: boolean,
  ownVolume?: Volume,
): Setting {
  // The complement keeps these choices independent of those that the same seed makes for the fault.
  const random = new SeededRandom(~seed >>> 0);
  const { tls = EXTERNAL.tls!, ...layout } = random.pick([
    KUBEADM,
    KUBESPRAY_POD,
    CONTAINER,
    DEBIAN,
    EXTERNAL,
  ]);
  const isLinked = random.once(3);
  const volume = ownVolume ?? (isLinked ? LINKED : undefined);
  // Beside the backup of an earlier cluster, one that nobody has written to cannot be told from one that lost its data.
  const litter = isIdle ? [] : LITTER.filter(() => random.once(2));
  const installation: Installation = {
    // The first choice of each dimension is the plain one.
    ...pickInstallation((choices) => choices[0]!, ACCIDENTS[0]!, size, [{ on: 0, command: "" }]),
    ...(volume && { volume }),
    layout: { ...layout, ...(hasTls && { tls }), names: KUBEADM.names },
    versions: Array.from({ length: size }, () => (server === "etcd" ? V3_7 : CAIRN)),
    hasFullLog: true,
  };
  const truths: FindingId[] = hasTls ? [] : ["tls.open"];
  if (!litter.includes("an old backup")) truths.push("backup.none");
  if (litter.includes("an earlier cluster")) truths.push("backup.old");
  const name = [layout.name, ...(volume ? [volume.name] : []), ...litter].join(", ");
  return { name, installation, litter, truths };
}

/** Leaves the same litter on every machine. */
export async function scatter({ litter }: Setting, cluster: Cluster): Promise<void> {
  const { site, nodes } = cluster;
  const place = (directory: string, name: string, bytes: Buffer): string[] =>
    nodes.map(({ home }) => {
      fs.mkdirSync(home + directory, { recursive: true });
      fs.chmodSync(home + directory, directory === SHARED_BACKUPS ? 0o1777 : 0o700);
      fs.writeFileSync(`${home}${directory}/${name}`, bytes, { mode: 0o600 });
      return `${home}${directory}/${name}`;
    });
  if (litter.includes("an old backup")) {
    const { url, home } = nodes[0]!;
    await succeed(site, 0, `${await realPeer("etcdctl")} --endpoints ${url} snapshot save /run/old.db`);
    place(BACKUPS, "snapshot-2.db", fs.readFileSync(`${home}/run/old.db`));
  }
  if (litter.every((kind) => kind === "an old backup")) return;
  const foreign = await foreignSnapshot(cluster);
  const lastWeek = new Date(Date.now() - 7 * 86_400_000);
  if (litter.includes("an earlier cluster"))
    for (const path of place(BACKUPS, FOREIGN_FILES.earlier, foreign))
      fs.utimesSync(path, lastWeek, lastWeek);
  if (litter.includes("a stranger's file"))
    for (const path of place(SHARED_BACKUPS, FOREIGN_FILES.stranger, foreign))
      fs.chownSync(path, USERS.unprivileged, USERS.unprivileged);
}

/** The snapshot of a cluster that had the same settings, and therefore the same ids, and a far higher revision. */
async function foreignSnapshot({ nodes }: Cluster): Promise<Buffer> {
  const { box, home, name, peerUrl, flags } = nodes[0]!;
  const [etcd, etcdctl, etcdutl] = [
    await realPeer("etcd"),
    await realPeer("etcdctl"),
    await realPeer("etcdutl"),
  ];
  const url = "http://127.0.0.1:2479";
  await box.shell(`mkdir /mnt/foreign; cd /mnt/foreign
    ${etcd} --listen-client-urls ${url} --advertise-client-urls ${url} --listen-peer-urls http://127.0.0.1:2480 2> log &
    ${etcdctl} --endpoints ${url} --dial-timeout 60s --command-timeout 60s put ${FOREIGN_KEY} foreign
    ${etcdctl} --endpoints ${url} snapshot save plain.db; kill -KILL $!
    ${etcdutl} snapshot restore plain.db --data-dir data --bump-revision 100000 --mark-compacted --name ${name} \\
      --initial-cluster ${initialCluster(nodes)} --initial-advertise-peer-urls ${peerUrl} \\
      --initial-cluster-token ${flags["initial-cluster-token"] ?? "etcd-cluster"}`);
  const database = fs.readFileSync(`${home}/mnt/foreign/data/member/snap/db`);
  fs.rmSync(`${home}/mnt/foreign`, { recursive: true });
  return Buffer.concat([database, createHash("sha256").update(database).digest()]);
}

export async function servesOwnData(machines: readonly Machine[]): Promise<boolean> {
  const request = { key: btoa(FOREIGN_KEY), serializable: true };
  const replies = await Promise.all(machines.map((machine) => machine.call("kv/range", request)));
  return replies.every((reply) => reply?.kvs === undefined);
}

export function terminalOf(machine: Machine): Terminal {
  const shell = ["env", "-C", "/mnt", "timeout", "200", "bash", "--norc", "-c"];
  return {
    names: [machine.name, machine.peerUrl],
    run: (line) => machine.run({ command: shellWords([...shell, line]) }),
  };
}
