// Goal: a full database is one line of the verdict, which names what has grown and hides no other problem.
import assert from "node:assert/strict";
import { test } from "node:test";
import { healthy, IDS, withDown, withMember, withMetrics, withStatus } from "../../doctor/testing/observe.ts";
import { observationOf, verdictOf } from "./verdict.ts";

const GIB = 1024 ** 3;

function problems(code: string, hasAlarm: boolean) {
  const alarms = hasAlarm ? [{ memberId: IDS.b, alarm: "NOSPACE" as const }] : [];
  const full = withStatus(withMember(healthy("cairn"), "all", { alarms }), "all", { dbSize: 8 * GIB });
  const { target, members } = withMetrics(full, "all", {
    [`grpc_server_handled_total{grpc_code="${code}",grpc_method="Put",grpc_type="unary"}`]: [0, 1e6],
  });
  const growth = { seconds: 60, prefixes: [{ prefix: "jobs/", share: 0.1, key: "jobs/hot" }] };
  return verdictOf(observationOf(target, members, { growth })).problems.filter(
    ({ severity }) => severity !== "info",
  );
}

test("a full database is one line, which names the key that has grown", () => {
  const [first, ...others] = problems("ResourceExhausted", true);
  assert.match(first!.summary, /^the database is full .* the key jobs\/hot has grown by 10 % of the quota/);
  assert.deepEqual(others, []);
});

test("requests that fail for another reason, or without the alarm, keep their lines", () => {
  for (const found of [problems("Unavailable", true), problems("ResourceExhausted", false)])
    assert.equal(found.filter(({ title }) => title === "Many requests fail").length, 3);
});

test("a survivor that still names its leader is not taken for a serving cluster", () => {
  for (const leader of [IDS.a, IDS.b]) {
    const unread = withMember(withStatus(healthy(), "all", { leader }), "all", { readMillis: undefined });
    const { target, members } = withDown(withDown(unread, "b"), "c");
    const [first] = verdictOf(observationOf(target, members, {})).problems;
    assert.match(first!.fix[0]!.text, /^start [bc]\b/);
  }
});
