// Tests this package's client against each supported etcd release, logged in as a user: all client behaviours, a
// restart that invalidates the token, and a lock that the real etcdctl must wait for. Also runs one simulated hour of
// faults.
import { join } from "node:path";
import { Client } from "../../../src/client/client.ts";
import { behaviours, shownEvent, take } from "../../../src/client/testing/behaviours.ts";
import { runChaos } from "../../../src/client/testing/chaos.ts";
import {
  type Case,
  check,
  equal,
  type Settings,
  type Suite,
  withServer,
} from "../../../test/framework/case.ts";
import { DEBIAN_ETCD } from "../../../test/framework/needs.ts";
import { debianEtcdFiles } from "../../../test/framework/peers/debian-etcd.ts";
import { peer } from "../../../test/framework/peers/go-programs.ts";
import { mustRun } from "../../../test/framework/process/command.ts";
import { realEtcd, type Server, type ServerCommand } from "../../../test/framework/server.ts";

async function debianEtcd(): Promise<ServerCommand> {
  return { label: "etcd-3.4", argv: [join(await debianEtcdFiles(), "usr/bin/etcd")] };
}

async function throughRestart(client: Client, server: Server): Promise<void> {
  const watcher = await client.watch("r");
  const lock = await client.lock("shared");
  await client.put("r", "before");
  await server.stop();
  await server.restart();
  // Invalidates all of the user's tokens.
  await client.auth.userChangePassword("root", "pw");
  const joined = await client.watch("shared/", { prefix: true });
  await client.put("r", "after");
  equal((await take(watcher, 2)).map(shownEvent), ["put r before", "put r after"], "events");
  const flags = [...server.clientFlags, "--user", "root:pw"];
  const other = mustRun([await peer("etcdctl"), ...flags, "lock", "shared", "true"]);
  await take(joined, 1);
  check(lock.held && (await client.count("shared/")) === 2, "etcdctl waits behind the lock");
  await lock.release();
  await other;
}

async function behaves(command: ServerCommand): Promise<void> {
  await withServer(command, { extra: ["--bcrypt-cost", "4"] }, async (server) => {
    const client = new Client({ endpoints: server.endpoint, username: "root", password: "pw" });
    try {
      await client.auth.userAdd("root", "pw");
      await client.auth.userGrantRole("root", "root");
      await client.auth.enable();
      for (const [name, behaviour] of Object.entries(behaviours)) {
        const within = client.namespace(`${name}/`);
        await behaviour(within).catch((error: Error) => check(false, `${name}: ${error.stack}`));
        await within.close();
      }
      await throughRestart(client, server);
      console.log(`        etcd ${(await client.maintenance.status()).version}`);
    } finally {
      await client.close();
    }
  });
}

async function simulatedHour({ seed }: Settings): Promise<void> {
  console.log(`        --seed ${seed}`);
  const counts = await runChaos(seed, { lingerMillisMax: 25_000, minutes: 60 });
  console.log(`        ${JSON.stringify(counts)}`);
}

export const suite: Suite = { schedule: "weekly/api", covers: ["src/client/", "src/testkit/"] };
export const cases: readonly Case[] = [
  {
    name: "client: one simulated hour of restarts, partitions and compactions",
    longOnly: true,
    run: simulatedHour,
  },
  { name: "client: all behaviours on etcd 3.7", run: async () => behaves(await realEtcd()) },
  {
    name: "client: all behaviours on etcd 3.6",
    longOnly: true,
    run: async () => behaves(await realEtcd("etcd-3.6")),
  },
  {
    name: "client: all behaviours on etcd 3.5",
    longOnly: true,
    run: async () => behaves(await realEtcd("etcd-3.5")),
  },
  {
    name: "client: all behaviours on etcd 3.4",
    longOnly: true,
    needs: [DEBIAN_ETCD],
    run: async () => behaves(await debianEtcd()),
  },
];
