// Goal: the overview counts what clients ask for, once, and its parts agree. Method: the metrics of three members,
// written by hand.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Client } from "../../../client/client.ts";
import { keptSeries } from "../../doctor/facts/metrics-view.ts";
import type { MemberView } from "../../doctor/model/observation.ts";
import { sourceAt } from "../testing/source.ts";
import { pointOf, sampleOf } from "./figures.ts";
import { Viewer } from "./viewers.ts";

function page(updates: number, ranges: number, streams: number): string {
  const received = (method: string, type: string, count: number): string =>
    `grpc_server_msg_received_total{grpc_method="${method}",grpc_service="etcdserverpb.KV",grpc_type="${type}"} ${count}\n`;
  return `etcd_server_proposals_applied_total ${updates}
etcd_mvcc_range_total ${updates + ranges + streams}
${received("Range", "unary", ranges)}${received("RangeStream", "server_stream", streams)}${received("Txn", "unary", updates)}`;
}

test("a member's row has its release of Cairn, and none for etcd", () => {
  const views = ['cairn_build_info{release="0.2.0+aa"} 1\n', "cairn_device_full 0\n", page(0, 0, 0)].map(
    (text): MemberView => ({
      ...{ id: text, name: text, endpoint: text, reachable: true },
      metrics: { first: keptSeries(text), last: keptSeries(text), seconds: 10 },
    }),
  );
  assert.deepEqual(
    sampleOf("1", views).members.map(({ release }) => release),
    ["0.2.0+aa", "unknown", ""],
  );
});

test("the comparison of a transaction, which every member evaluates, is not plotted as a read", () => {
  const views = ["a", "b", "c"].map(
    (id): MemberView => ({
      ...{ id, name: id, endpoint: id, reachable: true },
      metrics: { first: keptSeries(page(0, 0, 0)), last: keptSeries(page(2000, 90, 10)), seconds: 10 },
    }),
  );
  const { writes, reads } = pointOf(0, views, sampleOf("1", views));
  assert.deepEqual({ writes, reads }, { writes: 200, reads: 30 });
});

test("under overload the verdict, the plot, the members and the load agree", async (t) => {
  const view = (id: string, applied: number): MemberView => {
    const at = (seconds: number) =>
      keptSeries(`etcd_server_has_leader 1
etcd_server_is_leader ${id === "b" ? 1 : 0}
etcd_server_proposals_committed_total ${3500 * seconds}
etcd_server_proposals_applied_total ${applied * seconds}
etcd_disk_wal_write_bytes_total ${30e6 * seconds}
`);
    return {
      id,
      name: id,
      endpoint: id,
      reachable: true,
      metrics: { first: at(0), last: at(10), seconds: 10 },
    };
  };
  const views = [view("a", 2900), view("b", 3001), view("c", 3001)];
  const row = (name: string, writes: number) => ({ name, writes, reads: 0, lists: 0, bytes: 1000 * writes });
  const report = { prefixes: [row("/loop", 1200)], callers: [row("10.0.0.7", 900), row("10.0.0.8", 300)] };
  const client = { maintenance: { load: async () => report } } as unknown as Client;
  const source = sourceAt(["127.0.0.1:1"]);
  t.after(source.close);
  const sample = sampleOf("1", views);
  const overview = { ...sample, backup: null, points: [pointOf(0, views, sample)] };
  const shared = { overview, views, target: source.target };
  const { verdict, points, members, load } = await new Viewer(client, "", 0).overviewOf(shared);

  const text = JSON.stringify(verdict);
  assert.equal(points[0]!.writes, 3001);
  assert.match(text, /clients write 3001 times .*75 % by 10\.0\.0\.7/);
  assert.deepEqual(load.callers[0], { name: "10.0.0.7", share: 0.75, written: 0.75, reads: 0, lists: 0 });
  assert.deepEqual(
    members.map(({ lag }) => lag),
    [1010, null, 0],
  );
  assert.match(text, /b has not yet applied 4990 committed entries/);
  assert.doesNotMatch(text, /find the client|behind/);
});

test("a member that is far behind, or has stopped applying, does not count for the quorum", () => {
  const view = (name: string, before: number, now: number, seconds: number): MemberView => {
    const reading = (applied: number) =>
      keptSeries(
        `etcd_server_has_leader 1\netcd_server_is_leader ${Number(name === "a")}\netcd_server_proposals_applied_total ${applied}\n`,
      );
    const metrics = { first: reading(before), last: reading(now), seconds };
    return { id: name, name, endpoint: name, reachable: true, metrics };
  };
  const toleranceWith = (applied: number, seconds: number): string =>
    sampleOf("1", [
      view("a", 29_000, 30_000, seconds),
      view("b", 29_000, 30_000, seconds),
      view("c", applied, applied, seconds),
    ]).tolerance;
  assert.match(toleranceWith(6400, 0), /No more members may fail/);
  assert.match(toleranceWith(28_900, 10), /No more members may fail/);
  assert.match(toleranceWith(28_900, 1), /1 more member may fail/);
  assert.match(toleranceWith(29_900, 10), /1 more member may fail/);
});

test("the members' conditions decide how many more may fail", () => {
  const view = (name: string, value: number): MemberView => {
    const last = keptSeries(`etcd_server_has_leader 1\ncairn_member_condition{name="${name}"} ${value}\n`);
    return { id: name, name, endpoint: name, reachable: true, metrics: { first: last, last, seconds: 1 } };
  };
  const beside = (third: MemberView) => sampleOf("1", [view("lagging", 0), view("degraded", 1), third]);
  const { members, tolerance } = beside(view("diskStalled", 1));
  assert.deepEqual(
    members.map(({ conditions }) => conditions[0]?.tone),
    [undefined, "warning", "critical"],
  );
  assert.match(tolerance, /2 of 3. No more members may fail/);
  assert.match(beside(view("diskStalled", 0)).tolerance, /1 more member may fail/);
  assert.match(
    beside({ id: "c", name: "c", endpoint: "c", reachable: true }).tolerance,
    /of c, it is unknown/,
  );
});
