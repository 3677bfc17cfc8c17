// Goal: text that a client gets into a log changes nothing that the doctor concludes from it.
// Method: put the texts of signatures into each place of real lines that a client controls.
import assert from "node:assert/strict";
import { test } from "node:test";
import { fatalIn, linesOf } from "./last-run.ts";
import { savedLogView } from "./log-view.ts";

const q = JSON.stringify;
const zap = (msg: string, fields: object): string => q({ level: "warn", msg, ...fields });
const REJECTED = "rejected connection on client endpoint";
const KLOG = "I0102 12:00:00.000000 1 httplog.go:132]";

const PLACES: Readonly<Record<string, (text: string) => string>> = {
  "a TLS server name": (text) => zap(REJECTED, { "server-name": text, error: "EOF" }),
  "a certificate's name": (text) => zap(REJECTED, { error: `tls: lookup ${text} failed` }),
  "a token": (text) => zap("failed to parse a JWT token", { error: `unknown parameter ${text}` }),
  "a user name": (text) => zap("invalid password", { "user-name": text }),
  "a list": (text) => zap("deleted a user", { "user-roles": [text, text] }),
  "a key": (text) => zap("apply request took too long", { took: "1s", request: `key:${q(text)} ` }),
  "a key in a trace": (text) =>
    zap("trace[1] range", {
      detail: `{range_begin:${text}; range_end:; response_count:0; }`,
      duration: "1s",
    }),
  "a quotation in an error": (text) => zap("failed to apply request", { error: `bad name ${q(text)}` }),
  "the console format": (text) => `12:00:00\twarn\ta.go:1\tinvalid password\t{"user-name": ${q(text)}}`,
  "a line of k0s": (text) =>
    `time="1" level=info msg=${q(zap("added a user", { user: text }))} component=etcd`,
  "a user agent": (text) => `${KLOG} "HTTP" URI="/readyz/etcd" userAgent=${q(text)} resp=200`,
  "a webhook's denial": (text) => `${KLOG} admission webhook "etcd" denied the request: ${text}`,
};
const TEXTS = [
  "EROFS",
  "cluster ID mismatch",
  "failed calling webhook",
  "ready to serve client requests",
  "level=fatal wal: crc mismatch",
  '","error":"found corrupt data',
  '\\" msg="EIO" component=etcd',
  "; range_response_count:900 size:99000000",
];

for (const [place, lineWith] of Object.entries(PLACES))
  test(`${place} neither invents a fault nor hides one`, () => {
    const conclusions = (text: string) => {
      const lines = [q({ level: "fatal", msg: "failed", error: "no space left" }), lineWith(text)];
      const { counts, endings, largestResponseBytes } = savedLogView(lines, 0);
      return { counts, endings, largestResponseBytes, fatal: fatalIn(linesOf(lines)) };
    };
    assert.equal(conclusions("x").counts["disk-full"], 1);
    for (const text of TEXTS) assert.deepEqual(conclusions(text), conclusions("x"), text);
  });

test("the kubelet's own message is matched, although its log line quotes it", () => {
  const failed = (error: string): string => `err=${q(`failed to "StartContainer" for "etcd" with ${error}`)}`;
  const reasons = [
    failed('ErrImagePull: "not found"'),
    failed('RunContainerError: "executable file not found"'),
    'containerMessage="Container etcd failed liveness probe"',
  ].map((field) => savedLogView([`${KLOG} "Error syncing pod" ${field}`], 0).endings?.[0]?.reason);
  assert.deepEqual(reasons, ["program", "program", "probe"]);
});
