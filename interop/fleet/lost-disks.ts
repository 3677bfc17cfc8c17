// All disks of a Kubernetes cluster's etcd are lost. One command brings every object back, and is timed beside the steps
// of Kubernetes' guide "Operating etcd clusters": stop the API servers, restore each member, and start everything. The
// hosts of etcd have no Cairn.

import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { check, equal, match, say } from "../../test/framework/case.ts";
import { kubectl } from "../../test/framework/peers/go-programs.ts";
import { Kubernetes } from "../../test/framework/peers/kubernetes.ts";
import { until } from "../../test/framework/until.ts";
import { RESTORE, saveFrom } from "./commands.ts";
import { ownExecutable } from "./executable.ts";
import { followGuide } from "./restore-time.ts";
import { NAMES, requireAllRun, type Server, Site } from "./site.ts";

const KINDS = "nodes,namespaces,configmaps,secrets";
const OBJECTS_PER_KIND = 20;

export function lostDisks(server: Server): Promise<void> {
  return Site.with({ server, executable: server === "etcd" ? ownExecutable() : undefined }, async (site) => {
    const members = site.nodes.map(({ url }) => ({ clientUrl: url, options: { dataDir: "" } }));
    const tls = Object.entries(site.tls).map(([name, text]) => {
      writeFileSync(join(site.directory, name), text);
      return `--etcd-${name}file=${join(site.directory, name)}`;
    });
    // This process has a network namespace of its own, whose only neighbours are the nodes.
    const kubernetes = await Kubernetes.start(members, site.directory, ["--bind-address=0.0.0.0", ...tls]);
    try {
      await compare(site, kubernetes, server);
    } finally {
      await kubernetes.stop();
    }
  });
}

async function compare(site: Site, kubernetes: Kubernetes, server: Server): Promise<void> {
  const { machine } = site.nodes[0]!;
  const kubeconfig = kubernetes
    .kubeconfig()
    .replace(
      '"server":"https://127.0.0.1',
      `"tls-server-name":"localhost","server":"https://${site.address}`,
    );
  machine.write("/etc/kubernetes/admin.conf", kubeconfig, 0o600);
  machine.write("/usr/local/bin/kubectl", readFileSync(await kubectl()), 0o755);
  const create = async (path: string, name: string): Promise<void> =>
    equal(
      (await kubernetes.call("POST", `/api/v1/${path}`, { metadata: { name } })).status,
      201,
      `the creation of ${name}`,
    );
  for (const name of NAMES) await create("nodes", name);
  await create("namespaces", "shop");
  for (let at = 0; at < OBJECTS_PER_KIND; at++)
    for (const kind of ["configmaps", "secrets"]) await create(`namespaces/shop/${kind}`, `object-${at}`);
  const objects = async (): Promise<string> =>
    (await kubernetes.tryKubectl(["get", KINDS, "-A", "-o=jsonpath={.items[*].metadata.uid}"])).stdout;
  const saved = await objects();
  check(saved.split(" ").length > 2 * OBJECTS_PER_KIND, "the objects were not listed");
  await site.run(saveFrom(site));

  const secondsOf = async (repair: () => Promise<void>): Promise<string> => {
    await create("namespaces/shop/configmaps", "after-the-backup");
    for (const node of site.nodes) await site.wipe(node);
    const began = performance.now();
    await repair();
    await until(async () => (await objects()) === saved, "the objects of the backup", 180_000, 500);
    return ((performance.now() - began) / 1000).toFixed(0);
  };
  const ours = await secondsOf(
    async () => void match(await site.run(RESTORE), /cp1: NAME +STATUS.*\n.*cp1: cp1 /, "kubectl get nodes"),
  );
  await requireAllRun(site, server);
  const theirs = await secondsOf(() => withoutApiServer(site, kubernetes));
  say(`${server}: one command ${ours} s; the guide's steps, scripted, ${theirs} s`);
}

async function withoutApiServer(site: Site, kubernetes: Kubernetes): Promise<void> {
  await kubernetes.stop();
  await followGuide(site);
  await kubernetes.restart([]);
}
