// Goal: an error loses the objects and credentials that it quotes, but not its meaning. Method: planted values in the
// formats of kubectl and the API server, and the samples of the error table.
import assert from "node:assert/strict";
import { test } from "node:test";
import { lookUpError } from "../../rules/errors/table.ts";
import { ERROR_SAMPLES } from "../../testing/error-samples.ts";
import { errorIn } from "./error-output.ts";

test("objects, values and credentials are removed", () => {
  for (const output of [
    'Error from server: error when applying patch:\n{"data":{"a":"b for: planted"}}\nto:\nName: "a"\nfor: "a.yaml": kept',
    "error: kept. Printing more information for debugging the template:\n\tmap[a:b\nplanted]",
    'The Secret "a" is invalid: data[a]: Invalid value: "a\\"planted": kept',
    'Invalid value: map[string]interface {}{"a":"}: planted"}: kept',
    'error: unable to parse "a: planted": kept',
    'kept: {"a":{},"b":"planted',
    'kept\n  core.PodSpec{\n- Value: "planted"',
    'I0101 00:00:00.0 1 a.go:1] "Response Body" body=<\n\tplanted\n >\nerror: kept',
    '{"data":{"a":"planted"},"message":"planted"}\n{"level":"warn","request":"planted","error":"kept"}',
    "apiVersion: v1\nitems:\n- data:\n    a: planted\nerror: kept",
    "$ etcdctl put a planted\nError: kept",
    "kept: failed to run kubectl --token planted",
    "kept: Authorization: Bearer planted-1",
  ]) {
    assert.doesNotMatch(errorIn(output), /planted/);
    assert.match(errorIn(output), /kept/, output);
  }
  assert.equal(errorIn("Warning: old\n\x1b[31mdenied:\x07planted", ["planted"]), "denied: …");
  assert.equal(errorIn("long ".repeat(2000)).length, 4000);
});

test("every sample of the table still selects its row", () => {
  const changed = ERROR_SAMPLES.filter(
    ([, , text]) => lookUpError(errorIn(text))?.row !== lookUpError(text)?.row,
  );
  assert.deepEqual(
    changed.map(([, , text]) => [text, errorIn(text)]),
    [],
  );
});

test("an error keeps neither the value that a template has rejected, nor the body of a failed response", () => {
  for (const output of [
    `error: error executing template "{{range .p}}{{end}}": template: output:1:13: executing "output" at <.p>: range can't iterate over LEAK`,
    'Error from server (InternalError): an error on the server ("DB=\\"LEAK\\"") has prevented the request from succeeding',
    'Error from server (InternalError): an error on the server ("<html>LEAK<h1>502 Bad Gateway") has prevented the request',
  ]) {
    assert.match(errorIn(output), /^error/i);
    assert.doesNotMatch(errorIn(output), /LEAK/);
  }
});
