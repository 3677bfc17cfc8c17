// Goal: the history of a Prometheus reaches the findings, without the series of other clusters, and every wrong
// address is reported. Method: a server that answers like Prometheus's HTTP API.

import assert from "node:assert/strict";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import { test } from "node:test";
import { listenOnLoopback } from "../../../../node/testing/listen.ts";
import type { Observation } from "../../model/observation.ts";
import { leaderFlapping } from "../../rules/findings/leader/flapping.ts";
import { occurrencesOf } from "../../testing/finding-cases.ts";
import { healthy } from "../../testing/observe.ts";
import { Deadline } from "./deadline.ts";
import { historyOf, readHistory } from "./history.ts";

const GIBIBYTE = 1024 ** 3;
const LIMIT_MILLIS = 60_000;

type Answer = (request: IncomingMessage, response: ServerResponse) => void;

async function withServer<T>(answer: Answer, body: (url: string) => Promise<T>): Promise<T> {
  const server = createServer(answer);
  try {
    return await body(`127.0.0.1:${await listenOnLoopback(server)}`);
  } finally {
    server.closeAllConnections();
    server.close();
  }
}

/** Values that grow evenly over the requested time, for a member and for one of another cluster. */
const prometheus: Answer = ({ url = "", headers }, response) => {
  const { pathname, searchParams } = new URL(url, "http://localhost");
  assert.equal(pathname, "/prefix/api/v1/query_range");
  assert.equal(headers.authorization, `Basic ${Buffer.from("name:secret").toString("base64")}`);
  const query = searchParams.get("query")!;
  const [start, end, step] = ["start", "end", "step"].map((name) => Number(searchParams.get(name)));
  const growth: Readonly<Record<string, number>> = {
    etcd_mvcc_db_total_size_in_bytes: GIBIBYTE / 3600,
    etcd_server_leader_changes_seen_total: 1 / 120,
  };
  const values: (readonly [number, string])[] = [];
  for (let at = start!; at <= end!; at += step!)
    values.push([at, String(Math.floor((at - start!) * (growth[query] ?? 0)))]);
  const series = (instance: string) => ({ metric: { __name__: query, instance, job: "etcd" }, values });
  const result = [series("10.0.0.1:2379"), series("10.9.9.9:2379")];
  response.end(JSON.stringify({ status: "success", data: { resultType: "matrix", result } }));
};

test("findings use the history of the cluster's own members", async () => {
  const { history, gaps } = await withServer(prometheus, (host) =>
    readHistory(`http://name:secret@${host}/prefix/`, new Deadline(LIMIT_MILLIS)),
  );
  assert.deepEqual(gaps, []);
  assert.doesNotMatch(history!.url, /secret/);
  const own = historyOf(history, healthy().members).history!;
  assert.ok(Object.keys(own.series).every((series) => series.includes('instance="10.0.0.1:2379"')));
  const observation: Observation = { ...healthy(), takenAt: new Date().toISOString(), history: own };
  assert.match(occurrencesOf("db.full-soon", observation)[0]!.summary, /full in/);
  assert.equal(leaderFlapping.check(observation).occurrences[0]!.severity, "critical");
});

test("a Prometheus that has only other clusters' series is a gap", () => {
  const url = "http://prometheus";
  const series = { 'etcd_mvcc_db_total_size_in_bytes{instance="10.9.9.9:2379"}': [[1, 1] as const] };
  const { history, gaps } = historyOf({ url, series }, healthy().members);
  assert.equal(history, undefined);
  assert.match(gaps[0]!.why, /address of a member/);
});

const WRONG: readonly (readonly [what: string, answer: Answer, why: RegExp])[] = [
  ["a login page", (_, response) => response.end("<html>"), /not one of Prometheus/],
  ["a refusal", (_, response) => response.writeHead(401).end(), /HTTP 401/],
  ["half an answer", (_, response) => void response.writeHead(200).write("{", () => response.destroy()), /./],
  [
    "a Prometheus without etcd",
    (_, response) => response.end('{"status":"success","data":{"result":[]}}'),
    /no metrics of etcd/,
  ],
];

for (const [what, answer, why] of WRONG)
  test(`${what} is one gap with advice`, async () => {
    const { gaps, history } = await withServer(answer, (host) =>
      readHistory(`http://${host}`, new Deadline(LIMIT_MILLIS)),
    );
    assert.equal(history, undefined);
    assert.equal(gaps.length, 1);
    assert.match(gaps[0]!.why, why);
    assert.notEqual(gaps[0]!.advice, "");
  });

test("a Prometheus that hangs is a gap at the deadline", async () => {
  const { gaps } = await withServer(
    () => undefined,
    (host) => readHistory(`http://${host}`, new Deadline(100)),
  );
  assert.match(gaps[0]!.why, /no response within/);
});
