// Goal: a client cannot hide a key or an open watch from the policy or from a search, nor break a line, whatever bytes
// it sends. A reader recognizes a damaged line. Method: generated keys, and tables of rules and lines.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { latin1FromBytes } from "../../base/bytes.ts";
import { contains, endOfPrefix, overlaps } from "../../base/key-range.ts";
import { readYaml } from "../../config/yaml-text.ts";
import type { SlotList, SlotView } from "../../core/mvcc/contract.ts";
import { projectFile } from "../../node/testing/project-files.ts";
import { compare, op, putRequest } from "../../sim/client.ts";
import { ManualClock } from "../../sim/manual-clock.ts";
import { SeededRandom } from "../../sim/random.ts";
import { createRangeRequest, encodeTxnRequest, type TxnRequest } from "../../wire/generated/etcdserverpb.ts";
import { requestOf } from "../testing/requests.ts";
import { KeyUses } from "./key-uses.ts";
import {
  beginningOf,
  type KeyUse,
  type Kind,
  LineBuilder,
  parseLine,
  type RequestLine,
  textJson,
} from "./line.ts";
import { OpenWatches } from "./open-watches.ts";
import { isRecorded, type Policy, policyOf } from "./policy.ts";
import { AUDIT_ROWS } from "./requests.ts";

function policy(text: string): Policy | string {
  return policyOf((readYaml(text) as { content: unknown }).content);
}

test("any keys make a bounded line of ASCII, whose ranges include them all", () => {
  for (let seed = 1; seed <= 15; seed++) {
    const random = new SeededRandom(seed);
    const bytes = (): Uint8Array =>
      Uint8Array.from({ length: random.pick([1, 3, 20, 1025, 3000]) }, () =>
        random.pick([0, 10, 34, 92, 120, 255]),
      );
    const given = Array.from({ length: random.pick([1, 5, 300]) }, () => {
      const op = random.pick(["get", "put", "delete"] as const);
      const [key, end] = [bytes(), bytes()].sort(Buffer.compare);
      return { op, key: key!, end: random.once(2) && Buffer.compare(key!, end!) < 0 ? end : undefined };
    });
    const uses = new KeyUses();
    for (const { op, key, end } of given) uses.add(op, key, end);
    const line = new LineBuilder().keys(uses.list);
    const name = textJson(`"}\n\u001b\ud800${"é".repeat(1000)}`);
    const text = `{"time":"2026-01-01T00:00:00.000Z","member":${name},"method":"Txn"${latin1FromBytes(line.bytes.subarray(0, line.length))},"result":"OK","revision":2}`;
    assert.match(text, /^[ -~]{1,128000}$/);
    const { keys } = parseLine(text) as RequestLine;
    for (const { op, key, end } of given) {
      const range = { key: latin1FromBytes(key), end: end && latin1FromBytes(end) };
      assert.ok(
        keys!.some((use) => use.op === op && contains(use, range)),
        `seed ${seed}`,
      );
    }
  }
});

test("a read is found in a transaction of any depth and length", () => {
  const get = (key: string) => ({
    request: { case: "requestRange" as const, value: { ...createRangeRequest(), key: Buffer.from(key) } },
  });
  for (const [depth, padding] of [
    [0, 0],
    [3, 200],
    [50, 0],
    [0, 10_000],
  ] as const) {
    let txn: TxnRequest = { compare: [], success: Array(padding).fill(get("a")), failure: [get("secret")] };
    for (let level = 0; level < depth; level++)
      txn = { compare: [], success: [{ request: { case: "requestTxn", value: txn } }], failure: [] };
    const list = AUDIT_ROWS["/etcdserverpb.KV/Txn"].describe!(requestOf(encodeTxnRequest(txn)), {
      user: () => undefined,
    }).keys!;
    assert.deepEqual(new KeyUses().addBranches(txn).list, list);
    assert.ok(
      list.some((use) => use.op === "get" && overlaps(use, { key: "secret" })),
      `${depth}, ${padding}`,
    );
    assert.equal(
      list.some((use) => overlaps(use, { key: "z" })),
      padding > 4096,
    );
  }
});

test("the first matching rule decides, and a range is omitted only if all of it is", () => {
  const rules = policy(`rules:
    - { prefixes: [/events/], record: false }
    - { prefixes: [/secrets/], kinds: [read], record: true }
    - { users: [batch], record: false }`) as Policy;
  const put = (key: string, prevKv = false): KeyUse => ({ op: "put", key, prevKv });
  const list = (key: string): KeyUse => ({ op: "get", key, end: endOfPrefix(key) });
  const rows: [[Policy, string, Kind, KeyUse[]], boolean][] = [
    [[[], "", "write", [put("a")]], true],
    [[[], "", "administration", []], true],
    [[[], "", "read", [list("/secrets/")]], false],
    [[[], "", "renewal", []], false],
    [[rules, "", "write", [put("/events/a")]], false],
    [[rules, "", "write", [put("/events/a"), put("b")]], true],
    [[rules, "", "write", [{ op: "delete", key: "/events/", end: "/f" }]], true],
    [[rules, "batch", "read", [list("/")]], true],
    [[rules, "batch", "read", [list("/pods/")]], false],
    [[rules, "batch", "write", [put("/secrets/a")]], false],
    [[rules, "batch", "write", [put("/secrets/a", true)]], true],
    [[rules, "batch", "write", [put("b"), list("/secrets/a")]], true],
  ];
  for (const [[rules, user, kind, keys], expected] of rows)
    assert.equal(
      isRecorded(rules, { user, certificate: "" }, kind, keys),
      expected,
      JSON.stringify([user, kind, keys]),
    );
});

test("a policy with a typo is refused", () => {
  for (const [text, message] of [
    ["", /needs a list named "rules"/],
    ["kind: Policy\nrules: []", /unknown field "kind"/],
    ["rules: [{ users: [a] }]", /rule 1 needs "record/],
    ["rules: [{ record: true }, { user: [a], record: false }]", /rule 2 has the unknown field "user"/],
    ["rules: [{ users: a, record: false }]", /needs a list/],
    ["rules: [{ prefixes: [], record: false }]", /needs a list/],
    ["rules: [{ kinds: [reads], record: true }]", /unknown kind "reads"/],
  ] as const)
    assert.match(String(policy(text)), message);
});

test("the policy for Kubernetes records everything that does not come from the API server", () => {
  const rules = policy(readFileSync(projectFile("deploy/audit-policy-kubernetes.yaml"), "utf8")) as Policy;
  const secret: KeyUse[] = [{ op: "get", key: "/registry/secrets/shop/db" }];
  const backup = { user: "", certificate: "backup" };
  assert.equal(isRecorded(rules, backup, "read", [{ op: "get", key: "\0" }]), false);
  assert.equal(isRecorded(rules, backup, "read", [{ op: "get", key: "\0", end: "\0" }]), true);
  for (const kind of ["read", "write", "renewal"] as const) {
    assert.equal(
      isRecorded(rules, { user: "", certificate: "kube-apiserver-etcd-client" }, kind, secret),
      false,
    );
    assert.equal(
      isRecorded(rules, { user: "kube-apiserver-etcd-client", certificate: "contractor" }, kind, secret),
      true,
    );
    assert.equal(isRecorded(rules, { user: "", certificate: "" }, kind, []), true);
  }
});

test("keys are widened only beyond 128, 1,024 bytes each or 16 KiB in all", () => {
  for (const [count, length, widened] of [
    [128, 1, false],
    [129, 1, true],
    [16, 1024, false],
    [17, 1024, true],
    [1, 1025, true],
  ] as const) {
    const { list } = new KeyUses().addListed(Array(count).fill(new Uint8Array(length)));
    assert.equal(list.at(-1)!.widened, widened, `${count} keys of ${length} bytes`);
  }
});

test("a reader tells damaged lines from those of other logs, and knows from when a line applies", () => {
  const head = { time: "1970-01-01T00:00:10Z", member: "a" };
  const line = {
    ...head,
    method: "Put",
    kind: "write",
    keys: [],
    result: "OK",
    revision: 2,
    millis: 3000,
  } as const;
  for (const sound of [line, { ...head, dropped: 1, since: "" }, { ...head, event: "start", id: "" }])
    assert.deepEqual(parseLine(`stdout F ${JSON.stringify(sound)}`), sound);
  for (const fault of [
    { time: "x" },
    { member: 1 },
    { result: 1 },
    { revision: "2" },
    { dropped: 1 },
    { event: "start" },
    { keys: [{ op: "get", key: "" }, { op: "get" }] },
  ])
    assert.equal(parseLine(JSON.stringify({ ...line, ...fault })), "damaged");
  assert.deepEqual(['{"time":"1970', '{"level":"info"}'].map(parseLine), ["damaged", undefined]);
  assert.deepEqual(
    [{}, { count: 2 }, { stillOpen: true }].map((more) => beginningOf({ ...line, ...more })),
    [10_000, 7000, 7000],
  );
});

test("a widened range includes the last of many rows and remembers prev_kv, and nested compares are listed", () => {
  const view = { isTombstone: () => true, keyOf: (slot: number) => Buffer.from(`k${1000 + slot}`) };
  const rows = { slots: Int32Array.from({ length: 300 }, (_, slot) => slot), length: 300 };
  const uses = new KeyUses().addRows(view as unknown as SlotView, rows as SlotList);
  for (const key of ["k1000", "k1127", "k1128", "k1129", "k1299"])
    assert.ok(
      uses.list.some((use) => contains(use, { key })),
      key,
    );
  for (const prevKv of [false, true, false]) uses.addPut(putRequest("a", "", { prevKv }));
  assert.equal(uses.list.at(-1)!.prevKv, true);
  const request = { compare: [], success: [], failure: [] };
  const nested = op.txn({ ...request, compare: [compare("a", 3, 0, { case: "version", value: 0 }, "b")] });
  const { op: used, key, end } = new KeyUses().addPlan({ request, ops: [nested] }).list[0]!;
  assert.deepEqual([used, key, end], ["compare", "a", "b"]);
  for (const many of [
    new KeyUses().addListed(Array(4097).fill(Uint8Array.of(1))),
    new KeyUses().addOwners("put", Buffer.alloc(1025, "z")),
  ])
    assert.ok(many.list.some((use) => contains(use, { key: `${"z".repeat(1025)}/1` })));
});

test("each long listing has every open watch once, in slices, with its user and its age", () => {
  const clock = Object.assign(new ManualClock(), { wall: () => 0 });
  const lines: string[] = [];
  const write = ({ bytes, length }: LineBuilder): void => {
    const { user, watch, millis, id } = JSON.parse(`{${Buffer.from(bytes.subarray(1, length))}}`);
    lines.push(id ?? `${user} ${watch} ${millis}`);
  };
  const watches = new OpenWatches(clock, { write }, () => 1);
  const keys: KeyUse[] = [{ op: "watch", key: "k".repeat(40_000) }];
  const open = (id: bigint) =>
    watches.open(clock, id, {
      user: "u",
      client: new Uint8Array(0),
      method: "Watch",
      keys,
      details: undefined,
    });
  clock.advance(5);
  for (const id of [1n, 2n, 3n]) open(id);
  for (const count of [0, 1000]) watches.list(count);
  open(4n);
  clock.advance(20);
  watches.end(clock, 1n);
  watches.list(1000);
  watches.close();
  assert.deepEqual(
    [lines, clock.pendingTimers],
    [["u 0.1.1 0", "u 0.1.2 0", "u 0.1.3 20", "0.1.1", "u 0.1.2 20", "u 0.1.3 20", "0.1"], 0],
  );
});
