// Goal: `cairn audit` finds who deleted a key, and its command brings back exactly the deleted keys. Method: the
// command line, on the files of a real member with a backup.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { readdirSync, rmSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { connect } from "node:http2";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { promisify } from "node:util";
import { commandTree, execute } from "../../cli/execute.ts";
import { Client } from "../../client/client.ts";
import { op } from "../../client/services/kv.ts";
import { shown } from "../../client/testing/behaviours.ts";
import { projectFile } from "../../node/testing/project-files.ts";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import { startTestServer } from "../../server/embed/testing/test-server.ts";
import { ROOT } from "./main.ts";

// Without this variable, the printed commands would name any other audited member that runs on this machine.
process.env["ETCDCTL_ENDPOINTS"] = "127.0.0.1:1";

async function audit(...args: string[]): Promise<string> {
  let text = "";
  const print = (part: string | Uint8Array): void => {
    text += part;
  };
  await execute(commandTree(ROOT), ["audit", ...args], { out: print, err: print });
  return text;
}

test("the printed commands undo the deletion of a prefix, of odd keys and ranges, and of a lease", async (t) => {
  const directory = temporaryDirectory();
  const [path, store] = [join(directory, "audit.log"), join(directory, "store")];
  const server = await startTestServer(join(directory, "data"), `--audit-log-path=${path}`);
  const client = new Client({ endpoints: server.endpoint });
  t.after(async () => {
    await client.close();
    await server.close();
  });
  const env = { PATH: `${projectFile("bin")}:${process.env["PATH"]}`, ETCDCTL_ENDPOINTS: server.endpoint };
  const shell = (command: string) => promisify(execFile)("sh", ["-c", command], { env });
  const odd = Buffer.from("it's \\x41 \0\xff\n$(false)", "latin1");
  for (const key of ["shop/a", "shop/b", odd, "one", "one more", "r..a", "r..b", "r.c"])
    await client.put(key, "v");
  const lease = await client.lease.grant(600);
  await client.put("leased", "v", { lease: lease.id });
  await shell(`cairn backup run --store ${store} --once`);
  await client.delete("shop/", { prefix: true });
  await client.txn({
    success: [op.delete(odd), op.delete("one"), op.delete("absent"), op.delete("r..", { rangeEnd: "r.c" })],
  });
  await client.lease.revoke(lease.id);
  await client.delete("one more");
  await shell(`cairn backup run --store ${store} --once`);
  assert.match(
    await audit(path, "--exact-key=leased", "--deletions"),
    /the lease was granted at .* from 127\.0\.0\.1:/,
  );
  assert.match(
    await audit(path, "--exact-key=shop/b", "--deletions"),
    /deleted 2 keys\n.*from 127.*\n +delete prefix "shop\/"/,
  );
  const selection = String.raw`--exact-key 'o\x6ee' --range 'r\x2e\x2e..r.c'`;
  const { stdout } = await shell(`cairn restore-keys --store ${store} --revision 10 ${selection}`);
  assert.deepEqual(stdout.match(/".*"/g), ['"one"', '"r..a"', '"r..b"']);
  const text = await audit(path, "--revision=11..13", `--store=${store}`);
  for (const [, command] of text.matchAll(/undo: (.*)/g)) await shell(`${command} --with-leased --apply`);
  const keys = (await client.kv.get("", { prefix: true })).kvs.map(({ key }) =>
    Buffer.from(key).toString("latin1"),
  );
  assert.deepEqual(keys, [
    odd.toString("latin1"),
    "leased",
    "one",
    "r..a",
    "r..b",
    "r.c",
    "shop/a",
    "shop/b",
  ]);

  await client.delete("shop/a");
  await client.put("shop/b", "newer");
  await client.put("shop/c", "created later");
  await client.delete("shop/", { prefix: true });
  await shell(`cairn backup run --store ${store} --once`);
  const together = await audit(path, "--prefix=shop/", "--revision=16..", `--store=${store}`);
  await shell(/^ {2}(cairn restore-keys .* --apply)/m.exec(together)![1]!);
  assert.deepEqual(shown(await client.list("shop/")), ["shop/a=v", "shop/b=newer", "shop/c=created later"]);
  await assert.rejects(
    shell(`cairn restore-keys --store ${store} --deleted-at 11,15`),
    /revision 15 has deleted no key/,
  );
});

async function start(t: TestContext, ...flags: string[]) {
  const directory = temporaryDirectory({ policy: "rules: [{ record: true }]" });
  const path = join(directory, "audit.log");
  const server = await startTestServer(
    join(directory, "data"),
    `--audit-log-path=${path}`,
    `--audit-policy-file=${join(directory, "policy")}`,
    ...flags,
  );
  const client = new Client({ endpoints: server.endpoint });
  t.after(async () => {
    await client.close();
    await server.close();
  });
  /** Waits until the file has the lines of all earlier requests. */
  const written = async (marker: string): Promise<void> => {
    do await client.kv.get(marker);
    while (!(await readFile(path, "latin1").catch(() => "")).includes(marker));
  };
  return { directory, path, server, client, written };
}

test("an undo is a dry run, and leaves out a lock and a key that was deleted again", async (t) => {
  const { directory, path, server, client, written } = await start(t);
  const env = { PATH: `${projectFile("bin")}:${process.env["PATH"]}`, ETCDCTL_ENDPOINTS: server.endpoint };
  const shell = async (command: string): Promise<string> =>
    (await promisify(execFile)("sh", ["-c", command], { env, cwd: directory })).stdout;
  await client.put("a/settings", "v");
  await client.put("a/job", "v");
  await client.put("a/lock", "", { lease: (await client.lease.grant(600)).id });
  await shell("cairn backup run --store store --once");
  await client.delete("a/", { prefix: true });
  await client.put("a/job", "again");
  await client.delete("a/job");
  await shell("cairn backup run --store store --once");
  await written("marker");
  const undo = /undo: (.*)/.exec(await audit(path, "--revision=5", "--store=store"))![1]!;
  assert.match(
    await shell(`${undo} --with-leased`),
    /settings", as written at revision 2\n.*job", again at revision 7\n.*lock" will expire again in \d+ s.*dry run/s,
  );
  await client.put("after the backup", "");
  assert.match(await shell(`${undo} --apply`), /Restored 1 key\./);
  assert.deepEqual(shown(await client.list("a/")), ["a/settings=v"]);
});

test("a watch and an Observe stream are found until they end, even if their first file is deleted", async (t) => {
  const { directory, path, server, client, written } = await start(t, "--audit-log-maxsize=1");
  const session = connect(`http://${server.endpoint}`).on("error", () => {});
  t.after(() => session.destroy());
  const stream = (rpc: string) => {
    const call = session.request({ ":method": "POST", ":path": rpc, "content-type": "application/grpc" });
    return call.on("error", () => {});
  };
  const framed = (text: string): string => `\0\0\0\0${String.fromCharCode(text.length)}${text}`;
  await client.put("e/1", "leader");
  const observer = stream("/v3electionpb.Election/Observe");
  await once(observer.end(framed("\n\x01e")), "data");
  const watches = stream("/etcdserverpb.Watch/Watch");
  // These watch "a" and "b", cancel the first, and ask for an empty range, which is refused.
  for (const request of ["\n\x03\n\x01a", "\n\x03\n\x01b", "\x12\0", "\n\x06\n\x01d\x12\x01c"]) {
    watches.write(framed(request));
    await once(watches, "data");
  }
  const open = async (): Promise<string[]> =>
    (await audit(path, "--since=2999-01-01T00:00:00Z")).match(/(?:watch|prefix) ".*"/g)?.sort() ?? [];
  await written("opened");
  assert.deepEqual(await open(), ['prefix "e/"', 'watch "b"']);
  assert.match(await readFile(path, "latin1"), /^.*"event":"start"/);
  const rotated = (): string[] => readdirSync(directory).filter((name) => name.startsWith("audit-"));
  while (rotated().length === 0) await client.txn({ success: Array(16).fill(op.get(Buffer.alloc(1000, 1))) });
  for (const marker of ["rotated", "listed"]) await written(marker);
  for (const name of rotated()) rmSync(join(directory, name));
  assert.deepEqual(await open(), ['prefix "e/"', 'watch "b"']);
  observer.destroy();
  while ((await open()).length === 2) await written("left");
  assert.deepEqual(await open(), ['watch "b"']);
  session.destroy();
  await server.close();
  assert.deepEqual(await open(), []);
});
