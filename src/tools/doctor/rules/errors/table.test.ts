// Goal: every row of the error table is selected by a sample, noise never selects one, and advice fits the user's command.
import assert from "node:assert/strict";
import { test } from "node:test";
import { errors } from "../../../../base/errors.ts";
import type { Observation } from "../../model/observation.ts";
import { ERROR_SAMPLES } from "../../testing/error-samples.ts";
import { ETCD_ERRORS } from "./etcd-errors.ts";
import { adviceFor, ERROR_ROWS, lookUpError } from "./table.ts";

const NOISE = `E1230 11:08:31.206143 7 memcache.go:287] couldn't get resource list for metrics.k8s.io/v1beta1: the server is currently unable to handle the request
Warning: version difference between client (1.37) and server (1.30) exceeds the supported minor version skew of +/-1\n`;
const REFUSED = "The connection to the server a:1 was refused - did you specify the right host or port?";

function advise(command: string, error: string): ReturnType<typeof adviceFor> {
  const observation: Observation = {
    format: 2,
    takenAt: "2026-03-02T10:00:00Z",
    target: {
      kind: "kubernetes",
      foundBy: "flags",
      endpoints: [],
      etcdctlFlags: [],
      supervisor: { kind: "unknown", logs: "" },
    },
    members: [],
    gaps: [],
    kubernetes: { server: "https://b:6443", replicas: [{ reached: true, http: {} }] },
    attempt: { source: "given", outcome: "fails", command, error },
  };
  return adviceFor(lookUpError(error)!, observation);
}

test("each sample selects its row, and no row is shadowed", () => {
  const unused = new Set(ERROR_ROWS);
  const wrong = ERROR_SAMPLES.flatMap(([hop, meaning, text]) => {
    const row = lookUpError(text)?.row;
    unused.delete(row!);
    return row?.meaning.includes(meaning) && row.hop === hop ? [] : `${text} => ${row?.meaning}`;
  });
  assert.deepEqual([...wrong, ...[...unused].map(({ meaning }) => `no sample: ${meaning}`)], []);
});

test("every error of etcd has a row, also if the API server relays it", () => {
  for (const { message } of Object.values(errors).filter(({ message }) =>
    /^(etcdserver|auth):/.test(message),
  ))
    for (const prefix of ["Error: ", "Error from server: rpc error: code = Unknown desc = "])
      assert.ok(ETCD_ERRORS.includes(lookUpError(prefix + message)!.row), message);
});

test("warnings replace neither a known error nor an unknown one", () => {
  assert.equal(lookUpError(NOISE + REFUSED)?.line, REFUSED);
  assert.equal(lookUpError(`${NOISE}error: something new`), undefined);
});

test("a network error that the server quotes is not the client's", () => {
  assert.notEqual(lookUpError("Error from server: dial tcp: lookup a: no such host")?.row.hop, "lookup");
});

test("commands carry the user's kubeconfig and context, and quote what the error names", () => {
  const { measurement } = advise(
    "kubectl get po --kubeconfig 'a b' --context=c",
    'error: context "c" does not exist',
  );
  assert.equal(measurement.command, "kubectl --kubeconfig 'a b' --context=c config get-contexts");
  assert.equal(
    advise("kubectl apply", 'error: the path "$(id)" does not exist').measurement.command,
    "ls -ld -- '$(id)'",
  );
});

test("a rejected --token is not blamed on the kubeconfig", () => {
  const error = "error: You must be logged in to the server (Unauthorized)";
  assert.match(advise("kubectl get po --token=a", error).cause!.summary, /--token/);
  assert.equal(advise("kubectl get po", error).cause, undefined);
});

test("no advice has a missing value, or switches off TLS verification first", () => {
  for (const [, , text] of ERROR_SAMPLES) {
    const advice = advise("kubectl get po", text);
    assert.doesNotMatch(JSON.stringify(advice), /undefined/, text);
    assert.doesNotMatch(advice.cause?.fix[0]?.command ?? "", /insecure/, text);
  }
});

test("kubectl's pointer to its help does not replace the error", () => {
  const error =
    "error: exactly one NAME is required, got 2\nSee 'kubectl create secret generic -h' for help and examples";
  assert.match(lookUpError(error)!.line, /^error: exactly one NAME/);
});
