// Goal: a running member that gives up its data serves again without a new process, and the tools never take its
// directory for a complete one meanwhile. Method: two real servers in this process.
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { Client } from "../../client/client.ts";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import { exportSnapshot } from "../../tools/datafile/export.ts";
import { directoryCopy } from "../../tools/host/copies/directory.ts";
import { inspectDirectory } from "../../tools/host/data-directory/inspect.ts";
import { freePorts } from "../../tools/lab/engine/ports.ts";
import { startTestServer } from "./testing/test-server.ts";

test("a member takes a copy in the same process, and can be closed while it waits for one", async (t) => {
  const directory = temporaryDirectory();
  const [a, b] = (await freePorts(2)).map((port) => `http://127.0.0.1:${port}`);
  const start = (name: string, peer: string) =>
    startTestServer(
      join(directory, name),
      ...[
        "--name",
        name,
        `--initial-cluster=a=${a},b=${b}`,
        "--heartbeat-interval=20",
        "--election-timeout=400",
      ],
      ...["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer],
    );
  const [server, other] = await Promise.all([start("a", a!), start("b", b!)]);
  t.after(() => Promise.all([server.close(), other.close()]));
  const connect = (): Client => {
    const client = new Client({ endpoints: [`127.0.0.1:${server.clientPorts[0]}`] });
    t.after(() => client.close());
    return client;
  };
  const reopen = async (): Promise<void> => {
    const { member } = server;
    member.repairer.takeCopy("a test");
    while (server.member === member) await turn();
  };
  await connect().put("key", "value");
  await reopen();
  assert.notEqual(await connect().get("key", { serializable: true }), undefined);
  assert.equal(server.member.repairer.copiesTaken, 1);

  await other.close();
  await reopen();
  await server.close();
  const place = { dataDirectory: join(directory, "a"), walDirectory: "" };
  const { condition, canRebuild, revision } = await inspectDirectory(place);
  assert.deepEqual([condition, canRebuild, revision], ["damaged", true, 2]);
  assert.equal((await directoryCopy(place)()).copy.condition, "partial");
  await assert.rejects(exportSnapshot(place, join(directory, "out.db")), /set-aside\/2-damaged/);
  const aside = { ...place, dataDirectory: join(place.dataDirectory, "set-aside/2-damaged") };
  assert.equal((await exportSnapshot(aside, join(directory, "out.db"))).revision, 2);
});
