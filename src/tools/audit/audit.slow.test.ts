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
import { gzipSync } from "node:zlib";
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

test("files of several members are merged and filtered, and what may be missing is reported", async () => {
  const line = (second: number, member: string, fields: object): string =>
    `${JSON.stringify({ time: `2026-03-01T09:30:0${second}.000Z`, member, ...fields })}\n`;
  const put = (second: number, member: string, user: string): string =>
    line(second, member, {
      ...{ user, address: "10.0.0.9:1", method: "Put", kind: "write", result: "OK", revision: second },
      keys: [{ op: "put", key: `k/${second}` }],
    });
  const directory = temporaryDirectory({
    "a/audit-2026-03-01T09-30-02.000.log.gz": gzipSync(put(1, "a", "ann")),
    "a/audit-2026-03-01T09-30-04.000.log": put(3, "a", "bob"),
    "a/audit-2026-03-01T09-30-04.000.log.gz": "still being written",
    "a/audit.log": put(5, "a", "ann") + line(7, "a", { dropped: 12, since: "2026-03-01T09:30:06.000Z" }),
    "b/copy.log.1": put(5, "a", "ann"),
    "b/0.log": `{"level":"info"}\n2026-03-01T09:30:02Z stdout F ${put(2, "b", "\u001b[2J")}{"time":"20\n${put(4, "b", "bob")}`,
  });
  const files = [join(directory, "a/audit.log"), join(directory, "a"), join(directory, "b")];
  const revisions = async (...args: string[]): Promise<string> =>
    [...(await audit(...files, ...args)).matchAll(/revision (\d)/g)].map(([, digit]) => digit).join("");
  assert.equal(await revisions(), "12345");
  assert.equal(await revisions("--by-user=bob"), "34");
  assert.equal(await revisions("--by-user=bob", "--by-user=nobody"), "34");
  assert.equal(await revisions("--exact-key=k/2", "--exact-key=other"), "2");
  assert.equal(await revisions("--prefix=k/", "--revision=2..4", "--limit=2"), "34");
  assert.equal(await revisions("--since=2026-03-01T10:30:02+01:00", "--until=2026-03-01T09:30:03Z"), "23");
  assert.equal(await revisions("--kind=read"), "");
  const text = await audit(...files, "--limit=4");
  assert.match(text, /Not shown: 1 earlier request.*a dropped 12 lines.*Line 3 of .*0\.log is incomplete/s);
  assert.match(text, /^[ -~\n]*$/);
  assert.doesNotMatch(await audit(...files, "--until=2026-03-01T09:30:05Z"), /dropped/);
  assert.match(await audit(...files, "--since=yesterday"), /--since needs a time with its zone/);
  assert.match(await audit(join(directory, "typo")), /no such file/);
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
  assert.match(await shell(`${undo} --apply`), /the backup ends at revision 7, and the cluster is at 8/);
  assert.deepEqual(shown(await client.list("a/")), ["a/settings=v"]);
});

function lineAt(second: number, fields: object): string {
  return `${JSON.stringify({ time: `2026-03-01T09:30:0${second}.000Z`, member: "a", ...fields })}\n`;
}

test("deletions are joined only if one client has made them", async () => {
  for (const [both, second, isJoined] of [
    [{}, {}, true],
    [{}, { address: "10.0.0.9:2" }, false],
    [{ address: "@" }, {}, false],
    [{ user: "ann" }, { address: "10.0.0.9:2" }, true],
    [{ user: "ann" }, { address: "10.0.0.8:1" }, false],
    [{ user: "ann" }, { userAgent: "worker" }, false],
    [{ user: "ann" }, { user: "bob" }, false],
  ] as const) {
    const deletion = { address: "10.0.0.9:1", method: "DeleteRange", result: "OK", deleted: 1, ...both };
    const log = lineAt(1, { ...deletion, revision: 2 }) + lineAt(2, { ...deletion, ...second, revision: 3 });
    assert.equal((await audit(temporaryDirectory({ log }))).includes("--deleted-at 2,3"), isJoined, log);
  }
});

test("a range is not blamed for a key, and the undo of a lease's end names the flag that it needs", async () => {
  const report = (method: string, range: object): Promise<string> => {
    const line = { method, result: "OK", deleted: 1, revision: 2, keys: [{ op: "delete", ...range }] };
    return audit(temporaryDirectory({ log: lineAt(1, line) }));
  };
  assert.match(await report("DeleteRange", { key: "a", end: "b" }), /which keys a range contained/);
  assert.doesNotMatch(await report("DeleteRange", { key: "a" }), /a range contained|its keys had a lease/);
  assert.match(await report("LeaseRevoke", { key: "a" }), /deleted-at 2\n +its keys had a lease/);
});

test("a search by time finds the watches that were open and the requests that were counted then", async () => {
  const request = { address: "10.0.0.9:1", method: "Watch", result: "OK", atRevision: 1 };
  const watch = (second: number, user: string, id: string, more = {}): string =>
    lineAt(second, { ...request, user, watch: id, ...more });
  const lines = [
    watch(1, "canceled", "r.1.1"),
    watch(1, "crashed", "r.1.2"),
    watch(1, "left", "r.3.3"),
    watch(1, "elsewhere", "r.1.1", { member: "b" }),
    lineAt(2, { event: "watchEnd", id: "r.1.1" }),
    watch(3, "crashed", "r.1.2", { stillOpen: true, millis: 2000 }),
    watch(3, "old", "r.0.0", { stillOpen: true, millis: 9000 }),
    lineAt(4, { event: "watchEnd", id: "r.3" }),
    lineAt(6, { event: "start", id: "s" }),
    watch(8, "new", "s.1.1"),
    lineAt(9, { method: "Unlisted", result: "Refused", atRevision: 1, count: 12, millis: 2000 }),
  ];
  for (const order of [lines, lines.toReversed()]) {
    const directory = temporaryDirectory({ log: order.join("") });
    for (const [second, users] of [
      [0, "old"],
      [3, "crashed,elsewhere,left,old"],
      [5, "crashed,elsewhere,old"],
      [7, "elsewhere"],
      [9, "elsewhere,new"],
    ] as const) {
      const time = `2026-03-01T09:30:0${second}Z`;
      const text = await audit(directory, `--since=${time}`, `--until=${time}`);
      assert.equal(
        [...text.matchAll(/user "(\w+)"/g)]
          .map(([, name]) => name)
          .sort()
          .join(),
        users,
      );
      assert.equal(text.includes("only a count for 12 requests"), second >= 7);
    }
  }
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

test("a search by key shows copies, Raft streams that were opened earlier, and revisions without a line", async () => {
  const line = (second: number, method: string, key: string): string => {
    const caller = { member: "a", certificate: "thief", address: `10.0.0.9:${second}`, via: "peer" };
    const rest = { method, keys: [{ op: "get", key }], result: "OK", atRevision: second };
    return `${JSON.stringify({ time: `2026-03-01T09:30:0${second}.000Z`, ...caller, ...rest })}\n`;
  };
  const log =
    line(1, "PeerStream", "k") +
    line(2, "PeerStream", "k") +
    line(4, "PeerCopies", "k") +
    line(5, "PeerCopies", "other");
  const text = await audit(temporaryDirectory({ log }), "--exact-key=k", "--since=2026-03-01T09:30:03Z");
  assert.deepEqual(text.match(/\d\.000Z {2}Peer\w+/g), ["2.000Z  PeerStream", "4.000Z  PeerCopies"]);
  assert.match(text, /through the peer port.*no line for 3 revisions: 3\.\.5/s);
});
