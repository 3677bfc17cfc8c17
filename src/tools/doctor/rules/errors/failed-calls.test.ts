// Goal: a failed call or a denial gets the cause that its text or a measurement proves, and repairs precede bypasses.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { rootCertificates } from "node:tls";
import { serveApi } from "../../observe/collect/kubernetes/testing/api-server.ts";
import { type Webhook, withCertificates } from "../../observe/collect/kubernetes/webhooks.ts";
import { healthy, withKubernetes } from "../../testing/observe.ts";
import { webhookCause } from "./failed-calls.ts";
import { lookUpError } from "./table.ts";

const hook: Webhook = {
  name: "check.example",
  failurePolicy: "Fail",
  timeoutSeconds: 10,
  catchAll: false,
  configuration: "validatingwebhookconfiguration policy",
  index: 0,
  service: "policy/check",
  pod: "check-0",
};
const causeOf = (error: string, webhook = hook) =>
  webhookCause({ name: hook.name, error }, withKubernetes(healthy(), { webhooks: [webhook] }));

test("each transport error of a webhook has its own cause, and the bypass comes last", () => {
  for (const [error, summary, repair] of [
    ["x509: certificate signed by unknown authority", /caBundle/, /get secret .* patch .*caBundle/],
    ["x509: certificate has expired or is not yet valid", /expired/, /get pods/],
    ['service "check" not found', /does not exist/, /describe service check/],
    ["proxyconnect tcp: dial tcp 10.0.0.9:80: connect: connection refused", /proxy/, /get pods/],
  ] as const) {
    const cause = causeOf(error)!;
    assert.match(cause.summary, summary);
    assert.match(cause.fix.at(-2)!.command!, repair);
    assert.match(cause.fix.at(-1)!.caution!, /policy off/);
  }
  assert.match(causeOf("connection refused", { ...hook, hasEndpoints: false })!.summary, /no ready pod/);
  assert.equal(causeOf("something new"), undefined);
});

test("the served certificate is compared with the caBundle only after a failure", async (t) => {
  const { port, directory, close } = await serveApi(() => assert.fail("a request was sent"));
  t.after(close);
  const measure = async (pem: string, failure = '"check.example"') =>
    (
      await withCertificates(
        [{ ...hook, address: `127.0.0.1:${port}`, caBundle: btoa(pem) }],
        [failure],
        60_000,
      )
    )[0]!;
  assert.equal((await measure(readFileSync(`${directory}/cert.pem`, "utf8"))).certificate?.isTrusted, true);
  assert.match(causeOf("", await measure(rootCertificates[0]!))!.summary, /caBundle/);
  assert.equal((await measure(rootCertificates[0]!, "")).certificate, undefined);
});

test("a tenant is granted only the denied request, unless another authorizer has denied it", () => {
  const lastStep = (reason: string) => {
    const { row, captures } = lookUpError(
      `User "a$(id)" cannot patch resource "deployments/scale" in API group "apps" in the namespace "shop"${reason}`,
    )!;
    return row.cause!(captures, healthy())!.fix.at(-1)!;
  };
  assert.match(
    lastStep("").command!,
    /-n shop create role [\w-]+ --verb=patch --resource=deployments.apps\/scale .* --user='a\$\(id\)'$/,
  );
  assert.equal(lastStep(": outside of office hours").command, undefined);
});
