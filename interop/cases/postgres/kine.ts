// Migrates from a real kine, on PostgreSQL and on SQLite. Afterwards, kine's clients and kube-apiserver must read the
// same data from Cairn and from a real etcd as they did before.
import { statSync } from "node:fs";
import { join } from "node:path";
import type { Postgres } from "../../../src/tools/lab/postgres.ts";
import {
  type Case,
  check,
  equal,
  match,
  type Settings,
  type Suite,
  withServer,
} from "../../../test/framework/case.ts";
import { POSTGRES } from "../../../test/framework/needs.ts";
import { makeRunDir } from "../../../test/framework/paths.ts";
import { withKine } from "../../../test/framework/peers/kine.ts";
import { Kubernetes } from "../../../test/framework/peers/kubernetes.ts";
import { journalFlags, onJournal, withPostgres } from "../../../test/framework/peers/postgres.ts";
import { realEtcd, type Server } from "../../../test/framework/server.ts";
import { cairnJournal, etcdctl, withRestored } from "./moves.ts";

const CONFIG_MAPS = "/api/v1/namespaces/default/configmaps";

type Backend = "PostgreSQL" | "SQLite";
type Store = Pick<Server, "clientUrl" | "options">;
type Named = Map<string, unknown>;

/** kine exits without a checkpoint, so SQLite's newest rows are only in its WAL. */
function onKine<T>(url: string, body: (kine: Store) => Promise<T>): Promise<T> {
  return withKine(url, ({ endpoint }) => body({ clientUrl: `http://${endpoint}`, options: { dataDir: "" } }));
}

function endpointOf(backend: Backend, postgres: Postgres, dir: string): string {
  return backend === "SQLite"
    ? `sqlite://${dir}/state.db?_journal_mode=WAL&_busy_timeout=30000&_txlock=immediate`
    : postgres.url;
}

/** Omits key versions, which kine does not track. */
async function keysOf(store: Store): Promise<Named> {
  const { header, kvs } = JSON.parse(await etcdctl(store, "get", "/", "--prefix", "-w", "json"));
  const keys: Named = new Map([["the revision", header.revision]]);
  for (const { version: _, ...pair } of kvs) keys.set(atob(pair.key), pair);
  return keys;
}

function equalByName(actual: Named, expected: Named, where: string): void {
  for (const name of new Set([...actual.keys(), ...expected.keys()]))
    equal(actual.get(name), expected.get(name), `${name} on ${where}`);
}

/** Every stored object, except the Lease that kube-apiserver renews for itself. */
async function objectsOf(kubernetes: Kubernetes): Promise<Named> {
  const kinds = (await kubernetes.kubectl(["api-resources", "--verbs=list,watch", "-o", "name"]))
    .trim()
    .split("\n");
  const { items } = JSON.parse(
    await kubernetes.kubectl(["get", kinds.join(), "-A", "-o", "json", "--show-managed-fields"]),
  );
  const objects: Named = new Map();
  for (const item of items) {
    const { namespace, name, labels } = item.metadata;
    if (labels?.["apiserver.kubernetes.io/identity"] === undefined)
      objects.set(`${item.apiVersion} ${item.kind} ${namespace}/${name}`, item);
  }
  return objects;
}

async function fill(kubernetes: Kubernetes, count: number): Promise<void> {
  const call = async (method: string, path: string, body?: unknown): Promise<void> => {
    const { status, text } = await kubernetes.call(method, path, body);
    check(status === 200 || status === 201, `${method} ${path}: ${status} ${text}`);
  };
  await kubernetes.kubectl(["create", "deployment", "web", "--image=web"]);
  await kubernetes.kubectl(["create", "secret", "generic", "token", "--from-literal=a=b"]);
  // An event has a lease.
  const event = { metadata: { name: "seen" }, involvedObject: { namespace: "default" } };
  await call("POST", "/api/v1/namespaces/default/events", event);
  for (let i = 0; i < count; i++) {
    const metadata = { name: `map-${i}` };
    await call("POST", CONFIG_MAPS, { metadata, data: { a: "é".repeat(i === 1 ? 400_000 : i) } });
    if (i % 3 === 0) await call("PUT", `${CONFIG_MAPS}/map-${i}`, { metadata, data: { a: "updated" } });
    if (i % 5 === 4) await call("DELETE", `${CONFIG_MAPS}/map-${i}`);
    if (i % 10 === 4) await call("POST", CONFIG_MAPS, { metadata });
  }
}

async function moveKubernetes(
  { subject, quick }: Settings,
  backend: Backend,
  postgres: Postgres,
): Promise<void> {
  const dir = makeRunDir("kine");
  const [endpoint, file] = [endpointOf(backend, postgres, dir), join(dir, "kine.db")];
  const { objects, keys } = await onKine(endpoint, async (kine) => {
    // With that feature, an update has no failure branch, and kine 0.17 rejects such a transaction.
    const kubernetes = await Kubernetes.start([kine], dir, ["--feature-gates=ConsistentGetFromCache=false"]);
    const filled = fill(kubernetes, quick ? 100 : 1000).then(() => objectsOf(kubernetes));
    return { objects: await filled.finally(() => kubernetes.stop()), keys: await keysOf(kine) };
  });
  if (backend === "SQLite") check(statSync(`${dir}/state.db-wal`).size > 0, "kine has left no WAL");
  await cairnJournal(["export", `--kine-endpoint=${endpoint}`, "--quiet-time=0s", file], 0, /All keys match/);
  equalByName(await withRestored(file, keysOf), keys, "etcd");
  await cairnJournal(["import", file, ...journalFlags(postgres)], 0, /matches the source/);
  await withServer(onJournal(subject, postgres), {}, async (replica, replicaDir) => {
    equalByName(await keysOf(replica), keys, "Cairn");
    const kubernetes = await Kubernetes.start([replica], replicaDir);
    try {
      equalByName(await objectsOf(kubernetes), objects, "Cairn");
      const old = objects.get("v1 ConfigMap default/map-3") as object;
      for (const status of [200, 409]) {
        const response = await kubernetes.call("PUT", `${CONFIG_MAPS}/map-3`, {
          ...old,
          data: { a: `${status}` },
        });
        equal(response.status, status, "an update with kine's resourceVersion");
      }
    } finally {
      await kubernetes.stop();
    }
  });
  console.log(`        ${objects.size} objects and ${keys.size - 1} keys are equal`);
}

async function moveKeys(backend: Backend, postgres: Postgres): Promise<void> {
  const dir = makeRunDir("kine");
  const [endpoint, file] = [endpointOf(backend, postgres, dir), join(dir, "kine.db")];
  const convert = ["export", `--kine-endpoint=${endpoint}`, file];
  const keys = await onKine(endpoint, async (kine) => {
    await etcdctl(kine, "put", "/empty é", "");
    await etcdctl(kine, "put", "/leased", "x", "--lease=e10");
    const stop = new AbortController();
    const writer = (async () => {
      while (!stop.signal.aborted) await etcdctl(kine, "put", "/busy", "x");
    })();
    const refusal = cairnJournal([...convert, "--quiet-time=50s"], 1, /stop kine/);
    await Promise.all([writer, refusal.finally(() => stop.abort())]);
    return await keysOf(kine);
  });
  await cairnJournal([...convert, "--quiet-time=0s"], 0, / 1 lease,/);
  const verify = async (etcd: Server): Promise<void> => {
    equalByName(await keysOf(etcd), keys, etcd.command.label);
    match(await etcdctl(etcd, "lease", "timetolive", "e10", "--keys"), /TTL\(3600s\).*\/leased/, "the lease");
    equal(await etcdctl(etcd, "get", "compact_rev_key", "--prefix"), "", "kine's own keys");
  };
  await withRestored(file, verify, await realEtcd(backend === "SQLite" ? "etcd-3.6" : "etcd"));
}

export const suite: Suite = {
  schedule: "weekly/postgres",
  needs: [POSTGRES],
  covers: ["src/tools/export/", "src/tools/journal/"],
};
export const cases: readonly Case[] = (["SQLite", "PostgreSQL"] as const).flatMap((backend): Case[] => [
  {
    name: `from kine on ${backend}: a running kine is rejected, and a real etcd serves the keys of a stopped one`,
    run: () => withPostgres((postgres) => moveKeys(backend, postgres)),
  },
  {
    name: `from kine on ${backend}: kube-apiserver finds every object and resourceVersion on Cairn`,
    limitMs: 400_000,
    longOnly: true,
    run: (settings) => withPostgres((postgres) => moveKubernetes(settings, backend, postgres)),
  },
]);
