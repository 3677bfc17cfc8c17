// Follows the two documented ways to run the real k3s on Cairn: as a new cluster's external datastore
// (docs/install.md), and by moving its SQLite database to a replica on PostgreSQL (docs/postgres.md).
import { findPostgres } from "../../../src/tools/lab/postgres.ts";
import { type Case, equal, match, type Suite } from "../../../test/framework/case.ts";
import { documented } from "../../../test/framework/documented.ts";
import { configureK3s, installDatastore, installK3s, waitForK3s } from "../../../test/framework/nodes/k3s.ts";
import { nodeCase } from "../../../test/framework/nodes/node-case.ts";
import type { Nodes } from "../../../test/framework/nodes/nodes.ts";

const CREATE = "kubectl create configmap kept --from-literal=a=b";
const VERSION = "kubectl get configmap kept -o jsonpath='{.data.a} {.metadata.resourceVersion}'";
const JOURNAL = "postgres://postgres@127.0.0.1/postgres";

async function checkServes(nodes: Nodes, kept: string): Promise<void> {
  await waitForK3s(nodes, "cp1");
  equal(await nodes.on("cp1", VERSION), kept, "the ConfigMap and its resourceVersion");
  await nodes.on("cp1", "kubectl create configmap new");
  match(await nodes.until("cp1", "cairn doctor"), /^No problem was found/, "the doctor's verdict");
}

async function asDatastore(nodes: Nodes): Promise<void> {
  await installK3s(nodes, "cp1", await installDatastore(nodes, "cp1"));
  const kept = await nodes.on("cp1", `${CREATE} > /dev/null; ${VERSION}`);
  await nodes.on(
    "cp1",
    "systemctl stop k3s; systemctl kill --signal=KILL etcd; systemctl start --no-block k3s",
  );
  await checkServes(nodes, kept);
}

async function fromSqlite(nodes: Nodes): Promise<void> {
  await installK3s(nodes, "cp1", {});
  const kept = await nodes.on("cp1", `${CREATE} > /dev/null; ${VERSION}`);
  const move = documented("postgres.md", "Migrate from k3s", "sh").replace(/postgres:\/\/\S+/, JOURNAL);
  await nodes.on(
    "cp1",
    `install -d -o nobody /var/lib/database; cd /var/lib/database
    runuser -u nobody -- ${findPostgres()}/initdb --username=postgres --no-sync . > /dev/null
    systemd-run --unit=database --uid=nobody ${findPostgres()}/postgres -D $PWD -k /tmp; cd
    until ${findPostgres()}/pg_isready -h 127.0.0.1; do sleep 1; done
    export ETCD_JOURNAL_DURABILITY=single-copy
    ${move}
    systemd-run --unit=replica etcd --data-dir /var/lib/replica --journal-url ${JOURNAL} --journal-durability single-copy`,
    { seconds: 300 },
  );
  await configureK3s(nodes, "cp1", { "datastore-endpoint": "http://127.0.0.1:2379" });
  await nodes.on("cp1", "systemctl start --no-block k3s");
  await checkServes(nodes, kept);
  await nodes.on("cp1", "etcdctl get --keys-only /registry/configmaps/default/new | grep new");
}

export const suite: Suite = {
  schedule: "weekly/distributions",
  covers: ["src/tools/export/", "src/tools/journal/"],
};
export const cases: readonly Case[] = [
  nodeCase({ name: "k3s runs on Cairn as its external datastore", count: 1, run: asDatastore }),
  nodeCase({ name: "k3s moves from SQLite to a replica on PostgreSQL", count: 1, run: fromSqlite }),
];
