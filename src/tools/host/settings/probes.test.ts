// Goal: a probe is reported only if it certainly cannot reach its program. Method: a table of probes and listeners.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { MemberFlags } from "./member-settings.ts";
import { misdirectedAtApiServer, misdirectedAtMember, probesOf } from "./probes.ts";

const metrics = (url: string): MemberFlags => ({ "listen-metrics-urls": url });
const own = { host: "127.0.0.1", port: 2381 };
const secure = { "listen-client-urls": "https://127.0.0.1:2379" };
const atClientPort = { ...own, port: 2379, scheme: "HTTPS" };

// biome-ignore format: a table
const ROWS: readonly [when: string, target: object, flags: MemberFlags, isWrong: boolean][] = [
  ["kubeadm's defaults", own, metrics("http://127.0.0.1:2381"), false],
  ["a wildcard", own, metrics("http://0.0.0.0:2381"), false],
  ["one of two URLs", own, metrics("http://10.0.0.1:2381,http://localhost:2381"), false],
  ["a name that is not resolved", { ...own, host: "cp1" }, metrics("http://10.0.0.1:2381"), false],
  ["the pod's address", { port: 2381 }, metrics("http://10.0.0.1:2381"), false],
  ["the default client URL", { ...own, port: 2379 }, {}, false],
  ["TLS without client certificates", atClientPort, secure, false],
  ["another host", own, metrics("http://10.0.0.1:2381"), true],
  ["another port", own, metrics("http://127.0.0.1:2382"), true],
  ["another port, by its name", { ...own, port: "probe-port" }, metrics("http://127.0.0.1:2382"), true],
  ["another scheme", own, metrics("https://127.0.0.1:2381"), true],
  ["no metrics URL", own, {}, true],
  ["the pod's address, and a loopback listener", { port: 2381 }, metrics("http://127.0.0.1:2381"), true],
  ["TLS with client certificates", atClientPort, { ...secure, "trusted-ca-file": "/ca.crt" }, true],
];
for (const [when, httpGet, flags, isWrong] of ROWS)
  test(`each kind of probe ${isWrong ? "fails" : "works"} with ${when}`, () => {
    const ports = [{ name: "probe-port", containerPort: 2381 }];
    const probe = { httpGet };
    const probes = probesOf({ ports, livenessProbe: probe, startupProbe: probe, readinessProbe: probe });
    assert.equal(misdirectedAtMember(probes, flags).length, isWrong ? 3 : 0);
  });

test("the API server's probe must follow its port and address, unless they are not valid", () => {
  const probes = probesOf({ livenessProbe: { httpGet: { host: "10.0.0.1", port: 6443, scheme: "HTTPS" } } });
  const settings = [
    {},
    { "secure-port": "6444" },
    { "bind-address": "127.0.0.1" },
    { "secure-port": "6443x" },
  ];
  assert.deepEqual(
    settings.map((flags) => misdirectedAtApiServer(probes, flags).length),
    [0, 1, 1, 0],
  );
});
