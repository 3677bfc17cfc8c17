// Goal: the plot of operations counts what clients ask for, once. Method: the metrics of three members, written by hand.
import assert from "node:assert/strict";
import { test } from "node:test";
import { keptSeries } from "../../doctor/facts/metrics-view.ts";
import type { MemberView } from "../../doctor/observation.ts";
import { pointOf, sampleOf } from "./figures.ts";

function page(updates: number, ranges: number, streams: number): string {
  const received = (method: string, type: string, count: number): string =>
    `grpc_server_msg_received_total{grpc_method="${method}",grpc_service="etcdserverpb.KV",grpc_type="${type}"} ${count}\n`;
  return `etcd_mvcc_put_total ${updates}
etcd_mvcc_range_total ${updates + ranges + streams}
${received("Range", "unary", ranges)}${received("RangeStream", "server_stream", streams)}${received("Txn", "unary", updates)}`;
}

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
