// Goal: after known requests the metrics that dashboards read have the correct values. Method: a whole server, this
// package's client, and the text of /metrics. Counters are compared exactly; for histograms, only the sample count is
// compared.
import assert from "node:assert/strict";
import { get } from "node:http";
import { test } from "node:test";
import { ServiceClient } from "../../client/services/service-client.ts";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import type { Server } from "./embed.ts";
import { startTestServer } from "./testing/test-server.ts";

async function withServer(
  more: readonly string[],
  run: (client: ServiceClient, server: Server) => Promise<void>,
): Promise<void> {
  const server = await startTestServer(temporaryDirectory(), ...more);
  const client = new ServiceClient({ endpoints: [server.endpoint] });
  try {
    await run(client, server);
  } finally {
    client.close();
    await server.close();
  }
}

/** Uses HTTP, because a scrape also updates metrics that the registry's text alone would not contain. */
function scrape(server: Server, path = "/metrics"): Promise<string> {
  return new Promise((resolve, reject) => {
    get({ port: server.clientPorts[0], path, agent: false }, (response) => {
      let text = "";
      response.setEncoding("utf8").on("data", (piece: string) => {
        text += piece;
      });
      response.on("end", () => resolve(text));
    }).on("error", reject);
  });
}

/** Returns the value of a series, or undefined if it is missing. */
function reading(text: string, series: string): number | undefined {
  const line = text.split("\n").find((each) => each.startsWith(`${series} `));
  return line === undefined ? undefined : Number(line.slice(series.length + 1));
}

function agree(text: string, wanted: Readonly<Record<string, number | undefined>>): void {
  const got = Object.fromEntries(Object.keys(wanted).map((series) => [series, reading(text, series)]));
  assert.deepEqual(got, wanted);
}

const APPLIED = "etcd_server_apply_duration_seconds_count";

test("puts, ranges, deletes, compactions and leases are counted and timed exactly once each", () =>
  withServer([], async (client, server) => {
    for (let i = 0; i < 40; i++) await client.kv.put(`k${i}`, "value");
    for (let i = 0; i < 25; i++) await client.kv.get(`k${i}`);
    await client.kv.put("k1", "other", { prevKv: true });
    await client.kv.delete("k2");
    await assert.rejects(client.kv.put("x", "y", { lease: 12345n }));
    await client.kv.compact(30, { physical: true });
    const { id } = await client.lease.grant(60);
    await client.lease.keepAliveOnce(id);
    await client.lease.revoke(id);
    await client.maintenance.hashKv(0);
    const text = await scrape(server);
    agree(text, {
      etcd_mvcc_put_total: 41,
      // One range request comes from the compaction, because etcd reads a key for the response header.
      etcd_mvcc_range_total: 27,
      etcd_mvcc_delete_total: 1,
      etcd_mvcc_txn_total: 1,
      etcd_debugging_mvcc_keys_total: 39,
      etcd_debugging_mvcc_current_revision: 43,
      etcd_debugging_mvcc_compact_revision: 30,
      etcd_debugging_mvcc_db_compaction_total_duration_milliseconds_count: 1,
      etcd_debugging_lease_granted_total: 1,
      etcd_debugging_lease_renewed_total: 1,
      etcd_debugging_lease_revoked_total: 1,
      etcd_debugging_lease_ttl_total_sum: 60,
      etcd_mvcc_hash_rev_duration_seconds_count: 1,
      etcd_server_range_duration_seconds_count: undefined,
      'etcd_server_range_duration_seconds_count{success="true"}': 25,
      'etcd_server_request_duration_seconds_count{success="true",type="Put"}': 42,
      [`${APPLIED}{op="Put",success="true",version="v3"}`]: 41,
      [`${APPLIED}{op="Put",success="false",version="v3"}`]: 1,
      [`${APPLIED}{op="DeleteRange",success="true",version="v3"}`]: 1,
      [`${APPLIED}{op="Compaction",success="true",version="v3"}`]: 1,
      'etcd_cluster_version{cluster_version="3.7"}': 1,
      etcd_server_has_leader: 1,
      etcd_server_is_leader: 1,
      etcd_server_leader_changes_seen_total: 1,
      etcd_server_proposals_pending: 0,
      etcd_server_proposals_failed_total: 0,
    });
    assert.ok((reading(text, "etcd_disk_wal_fsync_duration_seconds_count") ?? 0) >= 44);
    assert.ok((reading(text, "etcd_disk_wal_write_bytes_total") ?? 0) > 40 * 50);
    assert.ok((reading(text, "etcd_disk_backend_commit_duration_seconds_count") ?? 0) >= 44);
    assert.equal(
      reading(text, "etcd_server_proposals_applied_total"),
      reading(text, "etcd_server_proposals_committed_total"),
    );
  }));

test("no series names a member after its removal", () =>
  withServer([], async (client, server) => {
    const { member } = await client.cluster.memberAdd(["http://127.0.0.1:1"], { isLearner: true });
    const label = `="${member!.id.toString(16)}"`;
    const named = async () => (await scrape(server)).split("\n").filter((line) => line.includes(label));
    const body = JSON.stringify({ action: "ACTIVATE", memberID: `${member!.id}`, alarm: "NOSPACE" });
    await fetch(`http://127.0.0.1:${server.clientPorts[0]}/v3/maintenance/alarm`, { method: "POST", body });
    assert.match((await named()).join(), /server_alarms.*known_peers.*peer_sent_bytes/);
    await client.maintenance.alarmDisarm();
    assert.match((await named())[0]!, /server_alarms.* 0$/);
    await client.cluster.memberRemove(member!.id);
    assert.deepEqual(await named(), []);
  }));

test("an active alarm appears in the metrics and in /health; extensive metrics include call latencies", () =>
  withServer(["--quota-backend-bytes", "100000", "--metrics", "extensive"], async (client, server) => {
    assert.doesNotMatch(await scrape(server), /etcd_debugging_server_alarms\{/);
    await client.kv.put("small", "x");
    await assert.rejects(client.kv.put("big", "x".repeat(100_000)), /database space exceeded/);
    while (!(await client.maintenance.alarmList()).alarms.length);
    const text = await scrape(server);
    assert.match(text, /^etcd_debugging_server_alarms\{alarm_type="NOSPACE",server_id="[0-9a-f]+"\} 1$/m);
    assert.equal(
      reading(
        text,
        'grpc_server_handling_seconds_count{grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"}',
      ),
      2,
    );
    const port = server.clientPorts[0]!;
    const health = await fetch(`http://127.0.0.1:${port}/health`);
    assert.equal(health.status, 503);
    assert.match(await health.text(), /ALARM NOSPACE/);
  }));

test("past events are timed like new ones", () =>
  withServer([], async (client, server) => {
    await client.kv.put("a", "1");
    const watcher = client.watch("a", { revision: 1 });
    assert.equal((await watcher.next()).value?.events.length, 1);
    const loop = "etcd_debugging_server_watch_send_loop_watch_stream_duration";
    agree(await scrape(server), { [`${loop}_seconds_count`]: 1, [`${loop}_per_event_seconds_count`]: 1 });
  }));

test("a member exports the probes of Node's internals, with and without a TLS listener", async () => {
  const series = (feature: string): string => `cairn_node_internal_missing{feature="${feature}"}`;
  const peerTls = ["--listen-peer-urls", "https://127.0.0.1:0", "--peer-auto-tls"];
  for (const more of [[], peerTls])
    await withServer(more, async (_client, server) => {
      const text = await scrape(server);
      assert.equal(reading(text, series("certificate-screening")), 0);
    });
});

test("memory is reported by part, and a running thread is counted", () =>
  withServer(["--bcrypt-cost=4"], async (client, server) => {
    agree(await scrape(server), { cairn_worker_threads: 0, 'cairn_memory_bytes{part="list_cache"}': 0 });
    await client.auth.userAdd("someone", "secret");
    const text = await scrape(server);
    agree(text, { cairn_worker_threads: 1 });
    for (const part of ["index", "log_entries", "block_cache", "heap_old", "heap_code"])
      assert.ok(reading(text, `cairn_memory_bytes{part="${part}"}`)! > 0, part);
  }));

test("the gateway's messages count as client traffic, with their size in protobuf, as in etcd", () =>
  withServer([], async (_client, server) => {
    const post = (path: string, body: object) =>
      fetch(`http://127.0.0.1:${server.clientPorts[0]}/v3/${path}`, {
        method: "POST",
        body: JSON.stringify(body),
      });
    const traffic = async (direction: string): Promise<number> =>
      reading(await scrape(server), `etcd_network_client_grpc_${direction}_bytes_total`)!;
    await (await post("kv/put", { key: btoa("a"), value: btoa("x".repeat(10_000)) })).text();
    await (await post("kv/range", { key: btoa("a") })).text();
    // etcd 3.7 reports these numbers. Its 10,073 sent bytes depend on the ids in the headers.
    assert.equal(await traffic("received"), 10_009);
    assert.ok(Math.abs((await traffic("sent")) - 10_073) <= 8);
    await (await post("lease/keepalive", { ID: "1" })).text();
    assert.equal(await traffic("received"), 10_011);
  }));
