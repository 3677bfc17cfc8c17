// Goal: `cairn audit` shows exactly the requests that its flags select, and says what may be missing. Method: the command
// line, on files with prepared lines.
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { gzipSync } from "node:zlib";
import { commandTree, execute } from "../../cli/execute.ts";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import { ROOT } from "./main.ts";
import { restoreCommand, undoAllText } from "./undo.ts";

async function audit(...args: string[]): Promise<string> {
  let text = "";
  const print = (part: string | Uint8Array): void => {
    text += part;
  };
  // Only on Linux does the command look for a member on this machine.
  const { platform } = process;
  Object.defineProperty(process, "platform", { value: "darwin" });
  await execute(commandTree(ROOT), ["audit", ...args], { out: print, err: print }).finally(() =>
    Object.defineProperty(process, "platform", { value: platform }),
  );
  return text;
}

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

const REQUESTS = [
  { method: "LeaseGrant", user: "ann", details: { lease: "1f", ttl: 60 }, atRevision: 1 },
  {
    method: "Put",
    certificate: "app",
    keys: [{ op: "put", key: "a/1", lease: "1f", prevKv: true }],
    revision: 2,
  },
  {
    method: "Range",
    kind: "read",
    keys: [{ op: "get", key: "a", end: "b" }],
    atRevision: 2,
    count: 3,
    millis: 1000,
  },
  {
    method: "Txn",
    keys: [
      { op: "compare", key: "a/1" },
      { op: "delete", key: "c", end: "\\x00" },
    ],
    succeeded: false,
    deleted: 2,
    revision: 3,
  },
  {
    method: "Authenticate",
    kind: "administration",
    details: { user: "ann" },
    result: "InvalidArgument",
    error: "wrong",
    atRevision: 3,
  },
  {
    method: "Put",
    keys: [{ op: "put", key: "b", end: "d", widened: true }],
    result: "Canceled",
    undecided: true,
    atRevision: 3,
  },
  {
    method: "LeaseExpire",
    address: undefined,
    keys: [{ op: "delete", key: "a/1" }],
    details: { lease: "1f" },
    deleted: 1,
    revision: 4,
  },
].map((fields, second) => lineAt(second, { address: "h:1", kind: "write", result: "OK", ...fields }));

test("each flag selects its requests, also from the files that logrotate has left", async (t) => {
  t.mock.method(Date, "now", () => Date.parse("2026-03-01T09:30:07Z"));
  const files = { log: REQUESTS.slice(2).join(""), "log.1": REQUESTS[1]!, "log-2026": REQUESTS[0]! };
  const path = join(
    temporaryDirectory({ ...files, "log.other": lineAt(9, { method: "Put", result: "OK", revision: 9 }) }),
    "log",
  );
  for (const [flags, seconds] of Object.entries({
    "--limit=0": "0123456",
    "--by-user=ann": "04",
    "--by-user=app": "1",
    "--kind=read": "123",
    "--kind=write --exact-key=b": "5",
    "--exact-key=a/1 --deletions": "6",
    "--exact-key=a/": "2",
    "--prefix=a/ --exact-key=z": "3",
    "--revision=3": "3",
    "--revision=3..": "36",
    "--revision=..3": "13",
    "--until=2026-03-01T09:30:01Z": "012",
    "--since=2s": "56",
  })) {
    const expected = [...seconds].map((second) => REQUESTS[Number(second)]).join("");
    assert.equal(await audit(path, "--output=json", ...flags.split(" ")), expected, flags);
  }
  assert.match(await audit(path, "--limit=1"), /^\S+ {2}LeaseExpire.*Not shown: 6 earlier/s);
  assert.match(await audit(path, "--by-user=nobody"), /^No request matches, among 9 requests/);
  assert.match(await audit(temporaryDirectory({ log: "other\n" })), /^Error: there are no audit lines/);
  for (const flag of ["--kind=all", "--revision=.."]) assert.match(await audit(path, flag), /^Error: --/);
});

test("a request is shown with its author, its keys, its outcome and its undo", async () => {
  const text = await audit(temporaryDirectory({ log: REQUESTS.join("") }), "--store=s3://b", "--s3-region=r");
  const [anonymous, undo] = [
    "by a client without a name from h:1, on member a",
    "undo: cairn restore-keys --store s3://b --s3-region r --deleted-at",
  ];
  assert.deepEqual(
    text.replaceAll("2026-03-01T09:30:0", "").replaceAll("\n    ", "; ").split("\n\n")[0]!.split("\n"),
    [
      '0.000Z  LeaseGrant  OK; by user "ann" from h:1, on member a; lease 1f, ttl 60',
      '1.000Z  Put  OK, revision 2; by certificate "app" from h:1, on member a; put "a/1", with lease 1f, and read what was there',
      `2.000Z  Range  OK; ${anonymous}; get prefix "a"; 3 more requests since 1.000Z`,
      `3.000Z  Txn  OK, the compare failed, revision 3, deleted 2 keys; ${anonymous}; compare "a/1"; delete from "c" on; ${undo} 3`,
      `4.000Z  Authenticate  InvalidArgument: wrong; ${anonymous}; user ann`,
      `5.000Z  Put  Canceled, but it may have been applied later; ${anonymous}; put some keys of: from "b" to before "d"`,
      `6.000Z  LeaseExpire  OK, revision 4, deleted 1 key; by the leader, on member a; delete "a/1"; lease 1f; the lease was granted at 0.000Z to user "ann" from h:1; ${undo} 4; its keys had a lease, so they return only with --with-leased`,
    ],
  );
  assert.doesNotMatch(text, /together|different clients|no line for/);
  assert.match(text, /\n {2}a: \S+:00.000Z to \S+:06.000Z\n$/);
  const gaps = [2, 5].map((second) =>
    lineAt(second, { dropped: second, since: `2026-03-01T09:30:0${second - 1}.000Z` }),
  );
  const directory = temporaryDirectory({ log: gaps.join("") });
  assert.match(await audit(directory), /dropped 7 lines between \S+:01.000Z and \S+:05.000Z/);
  assert.match(await audit(directory, "--since=2026-03-01T09:30:05Z"), /dropped 5 lines/);
});

test("an undo reaches the member's cluster, and joins only deletions that a client has asked for", (t) => {
  const flags = { string: (name: string) => (name === "store" ? "/my backup" : "") } as never;
  const own = { "listen-client-urls": "https://0.0.0.0:1", "cert-file": "/none/c", "key-file": "/none/k" };
  const member = { flags: own, hostPath: String } as never;
  const { env } = process;
  t.after(() => Object.assign(process, { env }));
  process.env = { ETCDCTL_CERT: "c" };
  assert.deepEqual(restoreCommand(flags, member).connection, []);
  process.env = { ETCDCTL_API: "3" };
  const restore = restoreCommand(flags, member);
  const commands = (...lines: object[]) => {
    const all = lines.map((line, at) => ({
      user: "ann",
      method: "Txn",
      deleted: 1,
      revision: at + 2,
      ...line,
    }));
    return undoAllText(all as never, restore)
      .join("\n")
      .match(/cairn (restore-keys|backup run) .*/g);
  };
  const [store, cluster] = [
    "--store '/my backup'",
    "--endpoints https://127.0.0.1:1 --cert /none/c --key /none/k",
  ];
  const [undo, update] = [
    `cairn restore-keys ${store} --deleted-at 2,6 ${cluster}`,
    `cairn backup run ${store} ${cluster} --once`,
  ];
  const skipped = [{ method: "LeaseRevoke" }, { deleted: undefined }, { revision: undefined }];
  assert.deepEqual(commands({}, ...skipped, { method: "DeleteRange" }), [undo, `${undo} --apply`, update]);
  for (const other of [{ certificate: "app" }, { via: "gateway" }])
    assert.deepEqual(commands({}, other), [update]);
  assert.deepEqual(commands({}), [update]);
  assert.equal(commands({ deleted: undefined }), null);
});
