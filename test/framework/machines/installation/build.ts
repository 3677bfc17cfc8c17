// Builds a generated installation on machines of its own, and lets it live through its history.
import * as fs from "node:fs";
import { join } from "node:path";
import { createLan, Namespaces, removeLan } from "../../namespaces.ts";
import { realPeer } from "../../peers/go-programs.ts";
import { until } from "../../until.ts";
import { LIMIT_MS, USERS } from "../machine.ts";
import { caughtUp, closing, emptySite, type Site } from "../site.ts";
import { createAuthority, type Pair } from "./authority.ts";
import { bringsV2KeysToCairn, lacksCaKey, outdatedNodes } from "./choice.ts";
import { RESTORED, UPGRADED, upgrade, V2_KEY } from "./histories.ts";
import type { Cluster, Installation } from "./installation.ts";
import { tlsFlags } from "./layouts.ts";
import { JOURNALCTL, Node, type Surroundings } from "./node.ts";
import { CONTROL } from "./supervisors.ts";
import { CAIRN, oldestOf, restoreToolOf, V3_7 } from "./versions.ts";

const KUBE = 65532;

/** Downloads or builds all that the installation needs, and returns the program of each image. */
export async function programsOf({
  versions,
  history,
  predecessor,
  layout,
}: Installation): Promise<Map<string, string>> {
  await realPeer("etcdctl");
  await layout.install?.();
  if (history === RESTORED) await restoreToolOf(oldestOf(versions));
  const programs = new Map<string, string>();
  for (const { image, program } of [...versions, CAIRN, V3_7, ...(history === UPGRADED ? [predecessor] : [])])
    programs.set(image, await program());
  return programs;
}

/** Runs `body` on the running cluster. `adjust` may change each node before its member first starts. */
export async function withInstallation<T>(
  installation: Installation,
  body: (site: Site, cluster: Cluster) => Promise<T>,
  adjust?: (node: Node) => Promise<unknown>,
): Promise<T> {
  const { size, layout, urls, versions, history, leftover } = installation;
  const programs = await programsOf(installation);
  const [shared, lan] = [await emptySite(), await createLan()];
  const authority = layout.tls && (await createAuthority(shared.directory));
  const clientFlags = authority
    ? `--cacert ${authority.ca[0]} --cert ${authority.client[0]} --key ${authority.client[1]}`
    : "";
  const nodes: Node[] = [];
  const site: Site = { ...shared, machines: nodes, clientFlags, spoil: () => spoil(cluster) };
  const cluster = { site, nodes, lan, authority, installation };
  const around = { shared, layout, urls, lan, authority, programs };
  const live = async (): Promise<T> => {
    for (const name of ["systemctl", "crictl", "kubectl"])
      fs.writeFileSync(join(site.directory, "bin", name), CONTROL, { mode: 0o755 });
    // The host's kernel log says nothing about these machines.
    for (const name of ["journalctl", "dmesg"])
      fs.writeFileSync(join(site.directory, "bin", name), JOURNALCTL, { mode: 0o755 });
    for (let at = 0; at < size; at++) {
      const { host } = layout.names(at);
      nodes.push(new Node(at, await Namespaces.boot(join(site.directory, host), host, lan, at + 1), around));
    }
    for (const node of nodes) await setUp(node, cluster, around);
    for (const node of nodes) await adjust?.(node);
    translateExamples(cluster);
    await history.live(cluster);
    await upgrade(cluster, oldestOf(versions), versions);
    await leftover.leave?.(cluster);
    await caughtUp(site);
    return await body(site, cluster);
  };
  return await closing(site, live, async () => {
    await Promise.all(nodes.map((node) => node.close()));
    await removeLan(lan);
  });
}

async function setUp(
  node: Node,
  { nodes, installation }: Cluster,
  { shared, authority }: Surroundings,
): Promise<void> {
  const { layout, volume, versions, hasRaftSnapshots, hasFullLog } = installation;
  const { box, home, hostname } = node;
  const uid = layout.user !== undefined && shared.hasUsers ? USERS.member : 0;
  // Debian's installer maps the machine's own name to a loopback address.
  const hosts = nodes.map((each) => `${each === node ? "127.0.1.1" : each.address} ${each.hostname}\n`);
  const files = {
    "/etc/hosts": `127.0.0.1 localhost\n${hosts.join("")}`,
    "/etc/resolv.conf": "",
    "/etc/fstab": "/dev/sda1 / ext4 defaults 0 1\n",
    "/etc/passwd": `root:x:0:0::/root:/bin/sh\netcd:x:${uid}:${uid}::/var/lib/etcd:/usr/sbin/nologin\nkube:x:${KUBE}:${KUBE}::/:/usr/sbin/nologin\n`,
    ...(await layout.install?.()),
  };
  for (const [path, text] of Object.entries(files)) box.write(path, text);
  const tls = layout.tls?.(hostname);
  if (tls !== undefined && authority !== undefined) {
    const own = await authority.issue(hostname, node.address);
    const copy = (from: Pair, to: readonly (string | undefined)[] = []): void => {
      for (const [at, path] of to.entries()) {
        if (path === undefined) continue;
        box.write(path, fs.readFileSync(from[at]!, "utf8"), at === 0 ? 0o644 : 0o600);
        fs.chownSync(home + path, uid, uid);
      }
    };
    copy(authority.ca, [tls.ca, tls.caKey]);
    copy(authority.client, tls.client);
    for (const paths of [tls.server, tls.peer]) copy(own, paths);
    // A real CA is older than the members. A file as young as they are may have been replaced after their start.
    const yesterday = new Date(Date.now() - 86_400_000);
    fs.utimesSync(home + tls.ca, yesterday, yesterday);
  }
  const volumeFlags = await volume.create(node, layout.dataDirectory);
  for (const path of node.dataPaths) {
    fs.chownSync(path, uid, uid);
    fs.chmodSync(path, 0o700);
  }
  // etcd creates its WAL beside the --wal-dir, and then renames it.
  for (const path of node.dataPaths.slice(1)) fs.chownSync(join(path, ".."), uid, uid);
  node.install(oldestOf(versions));
  node.setFlags({
    "data-dir": layout.dataDirectory,
    ...volumeFlags,
    ...node.urlFlags,
    ...(tls && tlsFlags(tls)),
    ...(hasRaftSnapshots && { "snapshot-count": "4" }),
    ...(hasFullLog && { "log-level": "" }),
  });
  for (const path of layout.ofKube ?? []) fs.chownSync(home + path, KUBE, 0);
}

/** Says what the names and values of docs/recovery.md stand for. */
function translateExamples({ site: { values }, nodes, installation }: Cluster): void {
  const names = nodes.map(({ name }) => name);
  values.set("https://10.0.0.1:2379", nodes[0]!.url);
  values.set("cp3", names.at(-1)!).set("cp2,cp3", names.slice(1).join());
  if (installation.layout.program === undefined)
    values
      .set("--program", "--image")
      .set("/usr/bin/etcd", V3_7.image)
      .set("/opt/cairn/bin/etcd", CAIRN.image);
}

/** Adds the flaws that appear after the accident, and lists everything that the operator may be asked to put right. */
async function spoil({ site, nodes, installation, authority }: Cluster): Promise<void> {
  const { leftover, volume, flawed, versions } = installation;
  const { obstacles } = site;
  const node = nodes[flawed]!;
  for (const { name, spoil: apply } of [leftover, volume])
    if (apply !== undefined) obstacles.push({ name, machines: [node], ...(await apply(node)) });
  const newest = versions.find((version) => version !== oldestOf(versions));
  // A mistake may make any older member the last one.
  for (const [at, older] of nodes.entries())
    if (newest !== undefined && versions[at]!.minor < newest.minor)
      obstacles.push({
        name: outdatedNodes(installation).includes(at) ? "older version" : "older version, after a mistake",
        machines: [older],
        named: /[Uu]pgrade /,
        remove: () => void older.install(newest),
      });
  if (lacksCaKey(installation))
    obstacles.push({
      name: "no key of the CA",
      machines: nodes,
      named: /--ca-key/,
      remove: () => void site.values.set("set-address", `set-address --ca-key ${authority!.ca[1]}`),
    });
  if (!bringsV2KeysToCairn(installation)) return;
  const first = nodes[0]!;
  const deleteKeys = async (): Promise<void> => {
    delete site.hasV2Keys;
    await until(() => first.http(V2_KEY, { method: "DELETE" }), "the deletion of the v2 key", LIMIT_MS, 500);
    await caughtUp(site);
  };
  obstacles.push({ name: "v2 keys", machines: nodes, named: /v2 API.*delete them/, remove: deleteKeys });
  for (const each of nodes)
    obstacles.push({
      name: "--enable-v2",
      machines: [each],
      named: /--enable-v2/,
      remove: () => void each.setFlags({ "enable-v2": "" }),
    });
}
