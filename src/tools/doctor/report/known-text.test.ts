// Goal: a marker in any input reaches no archive, although no pattern for secrets matches it. Method: put it into every
// text that the doctor takes from another program, and into every known error.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Observation } from "../model/observation.ts";
import { parseCommand } from "../observe/attempt/command-line.ts";
import { ERROR_ROWS, knownErrorOf, lookUpError } from "../rules/errors/table.ts";
import { ERROR_SAMPLES } from "../testing/error-samples.ts";
import { healthy, withKubernetes, withLog, withMember, withNode } from "../testing/observe.ts";
import { healthyEks } from "../testing/observe-eks.ts";
import { withKnownError, withKnownText } from "./known-text.ts";

const MARKER = "hunter2hunter2";
const text = `connection refused: ${MARKER}`;
const quote = { text, count: 1, caller: "", last: "2026-12-20T12:00:00.000Z" };
const flags = {
  "initial-cluster-token": MARKER,
  [MARKER]: "1",
  "auth-token": `jwt,x=${MARKER}`,
  discovery: MARKER,
};

function marked(): Observation {
  const logged = withLog(healthy(), { "disk-full": 1 }, { "disk-full": text });
  const http = { "/health": { code: 500, body: text, millis: 1 } };
  const node = withNode(withMember(logged, "a", { error: text, readError: text, http }), {
    ...{ flags, nextFlags: flags, apiServerFlags: flags },
    obstacles: [{ reason: "flag", text, quote: text }],
    log: {
      ...logged.node!.log!,
      rejection: quote,
      unknownError: quote,
      commonError: quote,
      endings: [{ reason: "unknown", text }],
    },
  });
  const failure = { kind: "error", text } as const;
  const { eks } = healthyEks();
  const { shown } = parseCommand(["kubectl", "run", "a", `--image=${MARKER}`, `--labels=b=${MARKER}`]);
  return {
    ...withKubernetes(node, {
      replicas: [{ reached: true, error: text, http, reasons: { etcd: text, name: text } }],
      requests: [{ verb: "POST", resource: "pods", millis: [1], failure }],
      apiServices: [{ name: "a", available: false, reason: "Failed", message: text }],
      testedLists: [{ resource: "a", error: text }],
    }),
    target: { ...node.target, variables: { ETCDCTL_OTHER: MARKER } },
    route: { own: { path: "config", error: text } },
    processes: [
      {
        name: "k3s",
        role: "apiserver",
        settings: "",
        state: "absent",
        defects: [{ reason: "file", text }],
        exit: { kind: "error", text, after: text },
        lastError: quote,
        startError: text,
      },
    ],
    eks: { ...eks!, answers: { DescribeCluster: { health: { issues: [{ code: "A", message: text }] } } } },
    gaps: [{ what: "the log", why: text, advice: "" }],
    attempt: { source: "given", command: shown, outcome: "fails", error: `no such thing: ${MARKER}` },
  };
}

test("a marker in any text of another program is not kept, but the known words are", () => {
  const kept = withKnownText(marked());
  assert.deepEqual(JSON.stringify(kept).match(new RegExp(`.{0,40}${MARKER}`, "g")), null);
  assert.equal(kept.members[0]!.error, "connection refused: …");
  assert.deepEqual(kept.members[1], healthy().members[1]);
});

test("a known error is stored as its row, without what follows or precedes it", () => {
  assert.equal(new Set(ERROR_ROWS.map(({ meaning }) => meaning)).size, ERROR_ROWS.length);
  for (const [, , sample] of ERROR_SAMPLES) {
    const error = `${sample} (${MARKER})`;
    const stored = withKnownError({ source: "pasted", outcome: "fails", error });
    assert.doesNotMatch(JSON.stringify(stored), new RegExp(MARKER), sample);
    assert.equal(knownErrorOf(stored)?.row, lookUpError(error)?.row, sample);
  }
});
