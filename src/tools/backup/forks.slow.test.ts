// Goal: no restore mixes two histories that have the same cluster id, even if only their users or roles differ, or if a
// gRPC proxy hides the change. Method: two in-process clusters, of which the second replaces the first.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:net";
import { createInterface } from "node:readline";
import { type TestContext, test } from "node:test";
import { ownCommand } from "../../node/process/own-files.ts";
import { listenOnLoopback } from "../../node/testing/listen.ts";
import { requireBuild } from "../../node/testing/project-files.ts";
import { Catalog } from "./catalog.ts";
import { Rig } from "./testing/rig.ts";

requireBuild();

async function startProxy(context: TestContext, endpoints: readonly string[]): Promise<string> {
  const placeholder = createServer();
  const port = await listenOnLoopback(placeholder);
  await once(placeholder.close(), "close");
  const [node, ...etcd] = ownCommand("etcd");
  const flags = [`--listen-addr=127.0.0.1:${port}`, `--endpoints=${endpoints}`];
  const proxy = spawn(node, [...etcd, "grpc-proxy", "start", ...flags]);
  context.after(() => proxy.kill("SIGKILL"));
  for await (const line of createInterface(proxy.stderr)) {
    const { msg, address } = JSON.parse(line) as { msg: string; address: string };
    if (msg === "listening for gRPC proxy client requests") return address;
  }
  assert.fail("the proxy has exited");
}

for (const [name, oldRoles, forkRoles] of [
  ["other roles", ["old"], ["fork"]],
  ["more roles", ["old"], ["fork", "second"]],
  ["no roles", ["old"], []],
] as const)
  test(`the revisions of a fork with ${name} never get the old roles unasked`, async (context) => {
    const rig = new Rig(context);
    const [old, fork] = [await rig.cluster(), await rig.cluster()];
    for (const role of oldRoles) await old.client().auth.roleAdd(role);
    for (const role of forkRoles) await fork.client().auth.roleAdd(role);
    for (const cairn of [old, fork]) await cairn.client().put("shared", "");
    await rig.once(old);
    for (const value of ["1", "2"]) await fork.client().put("later", value);
    // The cluster is lost before another full snapshot is stored.
    rig.store.fault = (object) => (object.startsWith("snapshots") ? "before" : undefined);
    await assert.rejects(rig.once(fork), /injected/);
    assert.deepEqual(await rig.rolesAt(2), oldRoles);
    // A fork cannot be told from a change of roles during the outage.
    await assert.rejects(rig.rolesAt(3), /--revision 2 or 4/);
    assert.deepEqual([await rig.rolesAt(3, "later"), await rig.rolesAt(4)], [forkRoles, forkRoles]);
  });

test("the roles from the start of a watch do not replace those of a later full snapshot", async (context) => {
  const rig = new Rig(context);
  const cairn = await rig.cluster();
  await rig.once(cairn);
  const backup = rig.start(cairn, { fullSnapshotMillis: 1 });
  await rig.line(/full snapshot 2 stored/);
  await cairn.client().auth.roleAdd("new");
  rig.forgetLines();
  for (let count = 0; count < 2; count++) await rig.line(/full snapshot \d+ stored/);
  const isShipping = new Promise<void>((resolve) => {
    rig.store.fault = (object) => {
      if (object.startsWith("log")) resolve();
      return object.startsWith("bases") ? "before" : undefined;
    };
  });
  await rig.line(/ALARM full_snapshot/);
  await cairn.client().put("a", "");
  await isShipping;
  await backup.stop();
  assert.deepEqual(await rig.rolesAt(2), ["new"]);
});

test("a fork behind a gRPC proxy is never stored in the old timeline", async (context) => {
  const rig = new Rig(context);
  const [old, fork] = [await rig.cluster(), await rig.cluster()];
  for (const [at, cairn] of [old, fork].entries()) {
    await cairn.client().put("differs", `${at}`);
    await cairn.client().put("heartbeat", "");
  }
  await fork.client().put("later", "");
  await fork.members[0]!.stop();
  const proxy = await startProxy(context, [old.endpoint, fork.endpoint]);
  const backup = rig.start({ endpoints: [proxy] }, { proveMillis: 1 });
  await rig.line(/test restore passed/);
  await old.members[0]!.kill();
  await fork.members[0]!.start();
  await rig.line(/timeline 2 begins/);
  await backup.stop();
  const catalog = await Catalog.load(rig.repository);
  assert.equal(catalog.witnessed(1), 3);
  assert.deepEqual(
    catalog.pins.map(({ timeline, revision }) => [timeline, revision]),
    [[1, 3]],
  );
});
