// Goal: findings about a full database distinguish a justified alarm from a stale one, and print the commands
// that fit the server.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { GrownRow } from "../../../../../wire/load.ts";
import { withPremises } from "../../../advice/premises.ts";
import type { Observation } from "../../../model/observation.ts";
import { findingOf, occurrencesOf } from "../../../testing/finding-cases.ts";
import {
  healthy,
  IDS,
  type Kind,
  withDown,
  withMember,
  withMetrics,
  withStatus,
} from "../../../testing/observe.ts";

const GIB = 1024 ** 3;

function alarmed(kind: Kind, share: number): Observation {
  const observation = withMember(healthy(kind), "all", { alarms: [{ memberId: IDS.b, alarm: "NOSPACE" }] });
  return withStatus(observation, "all", { dbSize: share * 8 * GIB, dbSizeInUse: share * 8 * GIB });
}

const commands = (observation: Observation): string[] =>
  withPremises(observation, occurrencesOf("db.nospace", observation)[0]!).fix.flatMap(({ command }) =>
    command === undefined ? [] : [command],
  );

test("a full database of etcd is compacted, defragmented with the leader last, and disarmed", () => {
  const observation = alarmed("etcd", 0.99);
  const [found] = occurrencesOf("db.nospace", observation);
  assert.equal(found!.severity, "critical");
  assert.match(found!.evidence[0]!.value, /by b/);
  const words = commands(observation).map((command) =>
    command.replace(/^etcdctl --endpoints=(\S+) .*--key=\S+ /, "$1 "),
  );
  const all = "https://10.0.0.1:2379,https://10.0.0.2:2379,https://10.0.0.3:2379";
  assert.deepEqual(words, [
    `${all} --command-timeout=10m compact --physical 500000`,
    "https://10.0.0.1:2379 --command-timeout=10m defrag",
    "https://10.0.0.3:2379 --command-timeout=10m defrag",
    "https://10.0.0.2:2379 --command-timeout=10m defrag",
    `${all} alarm disarm`,
  ]);
  assert.deepEqual(findingOf("db.alarm-stale").check(observation), { occurrences: [] });
});

test("the alarm of a Cairn member that is down must be disarmed by hand", () => {
  assert.match(commands(withDown(alarmed("cairn", 0.99), "b")).at(-1)!, /alarm disarm$/);
  assert.match(commands(withDown(alarmed("cairn", 0.99), "c")).at(-1)!, /alarm list$/);
});

test("on Cairn there is nothing to defragment or to disarm", () => {
  assert.doesNotMatch(commands(alarmed("cairn", 0.99)).join("\n"), /defrag|disarm|physical/);
  assert.equal(occurrencesOf("db.alarm-stale", alarmed("cairn", 0.3))[0]!.severity, "warning");
});

test("a compaction that has been done is not asked for again, and a huge one goes in steps", () => {
  const compacted = (compactRevision: number, revision: number): string =>
    commands(
      withStatus(
        withMember(alarmed("etcd", 0.99), "all", { hash: { revision, hash: 1, compactRevision } }),
        "all",
        { revision },
      ),
    )[0]!;
  assert.match(compacted(500_000, 500_000), /defrag$/);
  assert.match(
    compacted(1_000_000, 20_500_000),
    /^for r in \$\(seq 2000000 1000000 20500000\) 20500000; do etcdctl /,
  );
});

test("an alarm without a full database is reported as stale", () => {
  const observation = alarmed("etcd", 0.3);
  assert.deepEqual(findingOf("db.nospace").check(observation), { occurrences: [] });
  const [found] = occurrencesOf("db.alarm-stale", observation);
  assert.equal(found!.severity, "critical");
  assert.match(found!.fix[0]!.command!, /alarm disarm$/);
});

test("Cairn's alarm for a full disk is not reported as a full database", () => {
  const observation = withMetrics(alarmed("cairn", 0.99), "b", { cairn_device_full: 1 });
  assert.deepEqual(findingOf("db.nospace").check(observation), { occurrences: [] });
  assert.deepEqual(findingOf("db.alarm-stale").check(observation), { occurrences: [] });
});

test("the quota warns before it is reached", () => {
  const severities = [0.5, 0.7, 0.8, 0.9].map(
    (share) => occurrencesOf("db.quota", alarmed("etcd", share))[0]?.severity,
  );
  assert.deepEqual(severities, [undefined, "info", "warning", "critical"]);
});

test("a small database is full when the next write does not fit", () => {
  const observation = withStatus(alarmed("cairn", 1), "all", {
    dbSizeQuota: 8 * 1024 ** 2,
    dbSize: 7 * 1024 ** 2,
  });
  assert.equal(occurrencesOf("db.nospace", observation).length, 1);
  assert.deepEqual(findingOf("db.alarm-stale").check(observation), { occurrences: [] });
});

test("the alarm is read from the health page if a member is too busy to return its status", () => {
  const body = '{"health":"false","reason":"ALARM NOSPACE"}';
  const http = { "/health": { code: 503, body, millis: 3 } };
  const observation = withMember(alarmed("etcd", 1), "all", { alarms: undefined, http });
  assert.match(occurrencesOf("db.nospace", observation)[0]!.evidence[0]!.value, /a, b, c/);
});

test("without a status, the quota is not judged", () => {
  const observation = withMember(healthy(), "all", {
    status: undefined,
    alarms: undefined,
    metrics: undefined,
    http: undefined,
  });
  for (const finding of [findingOf("db.nospace"), findingOf("db.alarm-stale"), findingOf("db.quota")])
    assert.ok(finding.check(observation).missing!.length > 0);
});

test("a full database names what fills it, and has objects deleted first if a compaction cannot help", () => {
  const full = (bytes: number, liveBytes: number) => {
    const prefixes = [
      { prefix: "/registry/leases/", keys: 9000, writes: 90_000, bytes: 1e6, liveBytes: 1e5 },
      { prefix: "/blobs/", keys: 7000, writes: 7000, bytes, liveBytes },
    ];
    return occurrencesOf("db.nospace", {
      ...alarmed("etcd", 0.99),
      keys: { sinceRevision: 0, prefixes, busiest: [] },
      load: { written: { name: "/blobs/", share: 1 }, writers: { name: "10.0.0.7", share: 1 } },
    })[0]!;
  };
  assert.match(
    full(7 * GIB, 7 * GIB).summary,
    /; \/blobs\/ takes about 7.0 GiB, written by 10.0.0.7; it is unknown what has grown$/,
  );
  assert.match(full(7 * GIB, 7 * GIB).fix[0]!.text, /^delete what nobody needs in \/blobs\//);
  assert.match(full(7 * GIB, 7 * GIB).fix[0]!.command!, /--keys-only .* \/blobs\/$/);
  assert.match(full(7 * GIB, GIB).fix[0]!.command!, /compact/);
  assert.doesNotMatch(full(1e7, 1e7).summary, /blobs/);
});

test("only the client of a prefix that is known to have grown is to be stopped", () => {
  const advice = (grownBytes: number, grown: GrownRow[] = []): string => {
    const prefixes = [
      {
        prefix: "/registry/secrets/",
        keys: 9000,
        writes: 9000,
        bytes: 6 * GIB,
        liveBytes: 6 * GIB,
        grownBytes: 0,
      },
      { prefix: "/registry/configmaps/", keys: 1, writes: 7000, bytes: 2 * GIB, liveBytes: 1e5, grownBytes },
    ];
    const load = { growth: { seconds: 60, prefixes: grown } };
    const observation = { ...alarmed("etcd", 0.99), keys: { prefixes }, load };
    const stopped = ["db.nospace", "db.quota"].map((id) => {
      const { fix } = occurrencesOf(id, observation)[0]!;
      return /stop the client that \w+ ([^,]+)/.exec(fix.map(({ text }) => text).join())?.[1] ?? "none";
    });
    return [...new Set(stopped)].join();
  };
  assert.equal(advice(0), "none");
  assert.equal(advice(2 * GIB), "/registry/configmaps/");
  assert.equal(
    advice(0, [{ prefix: "/registry/configmaps/", share: 0.1, key: "/registry/configmaps/hot" }]),
    "/registry/configmaps/hot",
  );
});

test("Cairn's alarm names a full memory quota or an open snapshot as its cause", () => {
  const summary = (observation: Observation) => occurrencesOf("db.nospace", observation)[0]!.summary;
  const short = withMetrics(alarmed("cairn", 0.3), "b", { cairn_memory_quota_used_ratio: 1.02 });
  assert.match(summary(short), /the memory limit of b/);
  assert.deepEqual(findingOf("db.alarm-stale").check(short), { occurrences: [] });
  const held = withMetrics(alarmed("cairn", 0.99), "c", { cairn_compaction_held_seconds: 30 });
  assert.match(summary(held), /a snapshot or another long read of c/);
});

test("a member that is out of memory needs a larger limit, and does not make the database full", () => {
  const figures = { cairn_memory_quota_used_ratio: 1.5, cairn_memory_needed_bytes: 300 * 2 ** 20 };
  const observation = withMetrics(healthy("cairn"), "b", figures);
  assert.match(occurrencesOf("mem.out", observation)[0]!.fix[0]!.text, /at least 300 MiB/);
  assert.deepEqual(findingOf("mem.out").check(healthy("cairn")), { occurrences: [] });
  for (const id of ["db.quota", "db.nospace", "mem.quota"])
    assert.deepEqual(occurrencesOf(id, observation), [], id);
});

const BLOBS = { prefix: "/blobs/", keys: 7000, writes: 7000, bytes: 7 * GIB, liveBytes: 7 * GIB };

test("a compaction that follows a deletion asks for the revision when it runs", () => {
  for (const kind of ["etcd", "cairn"] as const)
    for (const compactRevision of [0, 500_000]) {
      const hash = { revision: 500_000, hash: 1, compactRevision };
      const [list, compact] = commands({
        ...withMember(alarmed(kind, 0.99), "all", { hash }),
        keys: { prefixes: [BLOBS] },
      });
      assert.match(list!, /--keys-only/);
      assert.match(compact!, /compact (--physical )?\$\(etcdctl --endpoints.* get x -w fields \| awk .*\)$/);
    }
});

test("the growth of a prefix comes with its size, and a scan says what it has counted", () => {
  const load = { growth: { seconds: 4, prefixes: [{ prefix: "/blobs/", share: 0.12 }] } };
  const found = (scan: { sinceRevision?: number }) =>
    occurrencesOf("db.nospace", {
      ...alarmed("cairn", 0.99),
      load,
      keys: { prefixes: [BLOBS], ...scan },
    })[0]!;
  assert.match(found({}).summary, /grown by 12 % of the quota within 4.0 s, and takes about 88 % of it$/);
  assert.deepEqual(
    [{}, { sinceRevision: 0 }, { sinceRevision: 7 }].map((scan) => found(scan).evidence.at(-1)!.span),
    [
      "in the stored revisions",
      "since each key's creation, without deleted keys",
      "since revision 7, without deleted keys",
    ],
  );
});

test("a full Cairn without old revisions is not compacted first, although the sample has only some of its keys", () => {
  const first = (cairn_old_revisions: number) => {
    const full = withMetrics(alarmed("cairn", 0.99), "all", { cairn_old_revisions });
    return withPremises(full, occurrencesOf("db.nospace", full)[0]!).fix[0]!.text;
  };
  assert.doesNotMatch(first(0), /old revisions/);
  assert.match(first(1e6), /^remove old revisions/);
});
