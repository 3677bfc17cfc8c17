// Goal: `cairn restore-keys` writes only into the cluster of the backup, replaces no value unasked, and gives up a damaged
// value only if no member can read it. Method: its flags, a backup in memory, and a model of the cluster's keys.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { errors } from "../../base/errors.ts";
import type { Invocation } from "../../cli/command.ts";
import { commandTree, execute } from "../../cli/execute.ts";
import type { GetOptions } from "../../client/services/kv.ts";
import type { ServiceClient } from "../../client/services/service-client.ts";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import { AlarmType, type TxnRequest } from "../../wire/generated/etcdserverpb.ts";
import type { Catalog } from "../backup/catalog.ts";
import { withTask } from "../backup/flags.ts";
import { runLine } from "../backup/testing/command-line.ts";
import { MemoryBackup } from "../backup/testing/memory-cluster.ts";
import { WORK } from "../backup/testing/memory-store.ts";
import { snapshotOf } from "../backup/testing/model.ts";
import { type Change, type History, rpcError } from "../host/testing/history.ts";
import { wishOf } from "../restore/point-flags.ts";
import { restorePart } from "./from-backup.ts";
import { restoreFromFile } from "./from-file.ts";
import { restoreLostFromFile, restoreLostFromStore } from "./lost.ts";
import { ROOT } from "./main.ts";
import type { WithCluster } from "./running-cluster.ts";

const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString();

/** `damaged` has the keys whose value the member cannot read, and `respondsAs` is the id in its responses. */
type Member = { id: bigint; damaged: readonly string[]; respondsAs?: bigint; isDown?: boolean };

/** The command's endpoint is the first member. */
class Cluster {
  readonly history: History;
  clusterId = 0xcn;
  members: Member[] = [{ id: 1n, damaged: [] }];
  alarms: { alarm: number }[] = [];
  /** What another client writes between the command's reads and its first write. */
  meanwhile: Change[] = [];
  /** The command's changes, with the value and the lease if the key begins with "shown". */
  readonly writes: string[] = [];

  constructor(history: History) {
    this.history = history.copy();
  }

  readonly reach: WithCluster = (_, use) => use(this.#client(0), ([url]) => this.#client(Number(url)));

  #client(at: number): ServiceClient {
    const { id, damaged, respondsAs = id, isDown } = this.members[at]!;
    const call =
      <A extends unknown[]>(respond: (...args: A) => object) =>
      async (...args: A) => {
        if (isDown) throw rpcError(errors.timeout);
        const header = { clusterId: this.clusterId, memberId: respondsAs, revision: this.history.revision };
        return { header, ...respond(...args) };
      };
    const get = (start: Uint8Array, { fromKey, rangeEnd, keysOnly, revision }: GetOptions = {}) => {
      this.history.readable(revision);
      const [first, end] = [text(start), rangeEnd ? text(rangeEnd as Uint8Array) : `${text(start)}\0`];
      const all = this.history.keysAt(Infinity);
      const keys = [...all.keys()].filter((key) => key >= first && (fromKey || key < end)).sort();
      if (!keysOnly && keys.some((key) => damaged.includes(key))) throw rpcError(errors.corrupt);
      return { kvs: keys.map((key) => all.get(key)), count: keys.length, more: false };
    };
    const members = this.members.map(({ id }, n) => ({ id, name: `m${id}`, clientUrls: [`${n}`] }));
    return {
      kv: { get: call(get), txn: call((request: TxnRequest) => ({ succeeded: this.#txn(request) })) },
      watch: (_: unknown, { revision }: { revision: number }) =>
        Object.assign([{ compactRevision: 0, events: this.history.between(revision, Infinity) }], {
          cancel() {},
        }),
      lease: {
        timeToLive: call((id: bigint) => ({ ttl: id === 1n ? 0 : -1 })),
        grant: call((ttl: number) => ({ id: BigInt(this.writes.push(`grant ${ttl}`) + 100) })),
      },
      cluster: { memberList: call(() => ({ members })) },
      maintenance: { status: call(() => ({})), alarmList: call(() => ({ alarms: this.alarms })) },
    } as unknown as ServiceClient;
  }

  #txn({ compare, success }: TxnRequest): boolean {
    for (const change of this.meanwhile.splice(0)) this.history.write(change);
    const keys = this.history.keysAt(Infinity);
    if (
      compare.some(({ key, targetUnion }) => (keys.get(text(key))?.modRevision ?? 0) !== targetUnion?.value)
    )
      return false;
    for (const { request } of success) {
      if (request?.case === "requestPut") {
        const { key, value, lease, ignoreLease } = request.value;
        const content = `=${text(value)} lease ${ignoreLease ? "kept" : lease}`;
        this.writes.push(`put ${text(key)}${text(key).startsWith("shown") ? content : ""}`);
      }
      if (request?.case === "requestDeleteRange") this.writes.push(`delete ${text(request.value.key)}`);
    }
    return true;
  }
}

/** The flags, the cluster's difference from the backup, the expected writes, and the error, if the command must fail. */
type Row = readonly [flags: string, arrange: (cluster: Cluster) => unknown, writes: string, error?: RegExp];

async function restoreKeys(invocation: Invocation, { reach }: Cluster, catalog: Catalog): Promise<void> {
  const { flags, args } = invocation;
  const fromFile = flags.bool("lost-values") ? restoreLostFromFile : restoreFromFile;
  if (args[0] !== undefined) return withTask((task) => fromFile(task, args[0]!, reach))(invocation);
  const restore = flags.bool("lost-values") ? restoreLostFromStore : restorePart;
  return withTask((task) =>
    restore({ ...task, work: WORK, repository: catalog.repository }, catalog, wishOf(flags), reach),
  )(invocation);
}

/** Each of the `changes` is a revision of the backup, from 2 on. FILE in a row is a snapshot of the last one. */
async function judge(t: TestContext, changes: readonly Change[], rows: readonly Row[]): Promise<void> {
  const backup = new MemoryBackup(t);
  await backup.once();
  for (const change of changes) backup.cluster.write(change);
  await backup.once();
  const [catalog, file] = [await backup.catalog(), join(temporaryDirectory(), "snapshot.db")];
  writeFileSync(file, snapshotOf(backup.cluster.history));
  for (const [flags, arrange, writes, expected = /^$/] of rows) {
    const cluster = new Cluster(backup.cluster.history);
    arrange(cluster);
    const run = (invocation: Invocation): Promise<void> => restoreKeys(invocation, cluster, catalog);
    const tree = commandTree({ ...ROOT, commands: [{ ...ROOT.commands![0]!, run }] });
    const words = flags.split(" ").map((word) => (word === "FILE" ? file : word));
    const messages: unknown[] = [];
    await execute(tree, ["restore-keys", ...words], { out: () => {}, err: (part) => messages.push(part) });
    const error = messages.join("");
    assert.match(error, expected, `${flags}: ${error}`);
    assert.equal(cluster.writes.join(), writes, flags);
  }
}

const unchanged = (): void => {};
const after =
  (change: Change, more: Partial<Cluster> = {}) =>
  (cluster: Cluster) =>
    Object.assign(cluster, more).history.write(change);

test("selected keys are written only with --apply, into their cluster, and over no other value", (t) => {
  const changes = [
    { key: "a/1", value: "old" },
    { key: "a/2", value: "old" },
    { key: "lock", value: "", lease: 1n },
  ];
  const [deleted, changed] = [after({ key: "a/1" }), after({ key: "a/1", value: "new" })];
  const foreign = after({ key: "a/1" }, { clusterId: 0xdn });
  const raced = (cluster: Cluster): void => {
    cluster.history.write({ key: "a/1" }, { key: "a/2" });
    cluster.meanwhile.push({ key: "a/1", value: "new" });
  };
  return judge(t, changes, [
    ["--prefix=a/", deleted, ""],
    ["--prefix=a/ --apply", deleted, "put a/1"],
    ["--prefix=a/ --apply", foreign, "", /not from cluster d/],
    ["--prefix=a/ --apply --adopt", foreign, "put a/1"],
    ["--prefix=a/ --apply", changed, ""],
    ["--prefix=a/ --apply --overwrite", changed, "put a/1"],
    ["--prefix=a/ --apply --overwrite", raced, "put a/2", /skipped 1 key that changed/],
    ["--prefix=lock --apply", after({ key: "lock" }), ""],
    ["--prefix=lock --apply --with-leased", after({ key: "lock" }), "put lock"],
    ["--prefix= --apply", deleted, "", /is empty/],
    ["--prefix=a/ --prefix=b/ --apply", deleted, "", /no key began with "b\/"/],
    ["--exact-key=a/ --apply", deleted, "", /no key of --exact-key/],
    ["--exact-key=a/ --exact-key=a/1 --apply", deleted, "put a/1"],
  ]);
});

test("a deletion is undone only if it has happened, and was not repeated later", (t) => {
  const put = { key: "a", value: "" };
  return judge(
    t,
    [put, { key: "a" }, put, { key: "a" }],
    [
      ["--deleted-at=5 --apply", unchanged, "put a"],
      ["--deleted-at=4,5 --apply", unchanged, "", /revision 4 has deleted no key/],
      ["--deleted-at=3 --apply", unchanged, ""],
    ],
  );
});

test("a namespace is restored only from before its deletion began, and only after that has ended", (t) => {
  const [key, pod, leaving] = ["namespaces/shop", "pods/shop/p", "pods/shop/q"].map(
    (path) => `/registry/${path}`,
  ) as [string, string, string];
  const value = '{"metadata":{"uid":"1"}}';
  const terminating = '{"metadata":{"uid":"1","deletionTimestamp":"2026-03-01T09:30:00Z"}}';
  const changes = [
    { key, value },
    { key: pod, value },
    { key: leaving, value: terminating },
    { key, value: terminating },
    { key: pod },
    { key: leaving },
    { key: "/registry/namespaces/secret", value: "k8s:enc:aescbc:v1:key:" },
  ];
  const gone = after({ key });
  return judge(t, changes, [
    ["-n shop --apply", gone, `put ${pod},put ${key}`],
    ["-n shop --apply", unchanged, "", /is still Terminating/],
    ["-n shop --revision=4 --apply", gone, `put ${pod},put ${key}`],
    ["-n shop --revision=5 --apply", gone, "", /was already Terminating/],
    ["-n shop --revision=1 --apply", gone, "", /did not exist at that point/],
    ["-n secret --apply", unchanged, "", /is encrypted/],
  ]);
});

test("where the backup is behind, the cluster's history decides what may return", (t) => {
  const [shop, secret] = ["/registry/namespaces/shop", "/registry/secrets/shop/db"];
  const value = '{"metadata":{"uid":"1"}}';
  const later =
    (compacted: number, ...changes: Change[]) =>
    ({ history }: Cluster) => {
      for (const change of changes) history.write(change);
      history.compacted = compacted;
    };
  const deletion = [
    { key: shop, value: '{"metadata":{"uid":"1","deletionTimestamp":"x"}}' },
    { key: secret },
    { key: shop },
  ];
  const whole = `put ${secret},put ${shop}`;
  return judge(
    t,
    [{ key: shop, value }, { key: secret, value }, { key: "a", value }, { key: "a" }],
    [
      ["--deleted-at=5 --apply", later(5, { key: "b", value }), "put a"],
      ["--deleted-at=5 --apply", later(0, { key: "a", value }, { key: "a" }), ""],
      [
        "--deleted-at=5 --apply",
        later(6, { key: "b", value }),
        "",
        /deleted again after revision 5.*compacted/,
      ],
      ["-n shop --apply", later(5, { key: "b", value }, ...deletion), whole],
      ["-n shop --apply", later(0, { key: secret }, ...deletion), "", /has changed after revision 5/],
      ["-n shop --apply", later(7, ...deletion), "", /compacted.*add --revision 5/],
      ["-n shop --revision=5 --apply", later(7, ...deletion), whole],
      ["-n shop --apply FILE", later(7, ...deletion), whole],
    ],
  );
});

test("each namespace returns from before its own deletion, and a Service only to a free address", (t) => {
  const object = (spec = {}, more = {}): string => JSON.stringify({ metadata: { uid: "1", ...more }, spec });
  const [blog, shop, role, web, pay] = [
    "namespaces/blog",
    "namespaces/shop",
    "rolebindings/shop/r",
    "services/specs/blog/web",
    "services/specs/shop/pay",
  ].map((path) => `/registry/${path}`) as [string, string, string, string, string];
  const deletion = (key: string, service: string): Change[] => [
    { key, value: object({}, { deletionTimestamp: "x" }) },
    { key: service },
    { key },
  ];
  const changes = [
    ...[blog, shop, role].map((key) => ({ key, value: object() })),
    { key: web, value: object({ clusterIP: "None", ports: [{ nodePort: 30080 }] }) },
    ...deletion(blog, web),
    { key: role },
    { key: pay, value: object({ clusterIPs: ["10.96.0.21"], ports: [{ port: 80 }] }) },
    ...deletion(shop, pay),
  ];
  const other = (value: string) => after({ key: "/registry/services/specs/bank/other", value });
  const both = `put ${web},put ${pay},put ${blog},put ${shop}`;
  return judge(t, changes, [
    ["-n blog -n shop --apply", other(object({ clusterIP: "None", ports: [{ nodePort: 30081 }] })), both],
    ["-n blog -n shop --apply FILE", unchanged, both],
    ["-n shop --apply", other(object({ clusterIP: "10.96.0.21" })), `put ${shop}`, /skipped 1 Service/],
    ["-n blog --apply", other(object({ healthCheckNodePort: 30080 })), `put ${blog}`, /skipped 1 Service/],
    ["-n blog --apply", other("k8s:enc:aescbc:v1:key:"), `put ${blog}`, /skipped 1 Service/],
    [`--exact-key=${web} --revision=5 --apply`, other("k8s:enc:aescbc:v1:key:"), `put ${web}`],
  ]);
});

test("after a suspected accident, keys come only from a point that the operator names", (t) => {
  const keys = Array.from({ length: 19 }, (_, at) => `k${at + 10}`);
  return judge(
    t,
    [...keys.map((key) => ({ key, value: "" })), ...keys.slice(1).map((key) => ({ key }))],
    [
      ["--prefix=k1 --apply", unchanged, "", /repeat your command with --timeline 1 --revision 20\n/],
      ["--exact-key=k11 --timeline=1 --revision=20 --apply", unchanged, "put k11"],
    ],
  );
});

test("a damaged value is replaced by another one only with --accept-loss, and if every member lacks it", (t) => {
  const lost =
    (key: string, more: Partial<Cluster> = {}) =>
    (cluster: Cluster) =>
      Object.assign(cluster, { members: [{ id: 1n, damaged: [key] }] }, more);
  /** The key was written after the backup, and that value is damaged on the first member. */
  const unsaved = (key: string, other: Partial<Member> = {}) =>
    after(
      { key, value: "new" },
      {
        members: [
          { id: 1n, damaged: [key] },
          { id: 2n, damaged: [key], ...other },
        ],
      },
    );
  const strangers = lost("a", { members: [{ id: 2n, damaged: ["a"] }] });
  const [apply, accept] = ["--lost-values --apply", "--lost-values --apply --accept-loss"];
  return judge(
    t,
    ["a", "b"].map((key) => ({ key, value: "old" })),
    [
      ["--lost-values --accept-loss", lost("a"), ""],
      [apply, lost("a"), "put a"],
      [apply, lost("a", { meanwhile: [{ key: "a", value: "new" }] }), ""],
      [apply, lost("a", { alarms: [{ alarm: AlarmType.CORRUPT }] }), "", /has a CORRUPT alarm/],
      [apply, lost("a", { alarms: [{ alarm: AlarmType.NOSPACE }] }), "put a"],
      [apply, lost("a", { clusterId: 0xdn }), "", /not from cluster d/],
      [`${apply} --adopt`, lost("a", { clusterId: 0xdn }), "put a"],
      [`${apply} FILE`, lost("a"), "put a"],
      [`${apply} FILE`, strangers, "", /lists no member of the cluster/],
      [`${apply} FILE --adopt`, strangers, "put a"],
      [apply, unsaved("a"), "", /lacks the newest value of 1 key/],
      [accept, unsaved("a"), "put a"],
      [apply, unsaved("c"), "", /lacks the newest value of 1 key/],
      [accept, unsaved("c"), "delete c"],
      [accept, unsaved("a", { damaged: [] }), "", /m2 may have a sound copy \(it can read "a"/],
      [accept, unsaved("a", { isDown: true }), "", /m2 may have a sound copy \(.*timed out/],
      [accept, unsaved("a", { respondsAs: 1n }), "", /m2 may have a sound copy \(member 1 responds/],
    ],
  );
});

test("keys return in order of creation with their last values, and an expired lease is granted once more", (t) => {
  const changes = [
    { key: "shown3", value: "first" },
    { key: "shown1", value: "a", lease: 1n },
    { key: "shown2", value: "b", lease: 2n },
    { key: "shown4", value: "c", lease: 2n },
    { key: "shown1" },
    { key: "shown3", value: "second" },
    { key: "shown3" },
  ];
  const emptied = ({ history }: Cluster) => history.write({ key: "shown2" }, { key: "shown4" });
  const damaged = (cluster: Cluster) =>
    Object.assign(cluster, { members: [{ id: 1n, damaged: ["shown4"] }] });
  const [one, three] = ["put shown1=a lease 1", "put shown3=second lease 0"];
  return judge(t, changes, [
    [
      "--range=shown2.. --with-leased --apply",
      emptied,
      "grant 1002,put shown2=b lease 101,put shown4=c lease 101",
    ],
    ["--range=shown1..shown3 --revision=5 --with-leased --apply", unchanged, one],
    ["--exact-key=shown\\x33 --revision=6 --apply", unchanged, "put shown3=first lease 0"],
    ["--deleted-at=8,6 --with-leased --apply", unchanged, `${three},${one}`],
    ["--lost-values --apply", damaged, "put shown4=c lease kept"],
    ["--deleted-at=1", unchanged, "", /needs revisions/],
    ["--deleted-at=6 --prefix=shown", unchanged, "", /mutually exclusive/],
    ["--range=a..b..c", unchanged, "", /needs START..END/],
  ]);
});

test("a command line needs one source and a selection, and no flag that would be ignored", async () => {
  for (const [line, expected] of [
    ["--set-aside=d file", /specify one source/],
    ["--set-aside=d --deleted-at=2", /does not apply/],
    ["--set-aside=d --revision=2", /does not apply/],
    ["--lost-values file --overwrite", /mutually exclusive/],
    ["--lost-values file --store=s", /specify one source/],
    ["--lost-values file --revision=2", /needs --store/],
    ["file --store=s --prefix=a", /specify one source/],
    ["--store=s --overwrite", /select keys with/],
    ["--store=s --prefix=a --accept-loss", /needs --lost-values/],
  ] as const)
    assert.match(await runLine(ROOT, `restore-keys ${line}`), expected);
});
