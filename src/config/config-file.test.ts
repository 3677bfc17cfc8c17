// Goal: unusual configuration files are accepted or rejected as in etcd. Method: each case records the exit code and
// first error of the real etcd 3.7.4 for that file.
import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeYaml } from "../node/decode-text.ts";
import { type Outcome, parseConfig } from "./parse.ts";

function read(file: string): Outcome {
  return parseConfig({
    args: ["etcd", "--config-file", "x.yaml"],
    environment: {},
    readFile: () => file,
    defaultHost: () => ({ problem: "none" }),
  });
}

function resultOf(file: string): string {
  const outcome = read(file);
  if (outcome.kind === "config") return "starts";
  if (outcome.kind === "printed") return `${outcome.exitCode} ${outcome.stderr.split("\n")[0]}`;
  const errors = outcome.logged.lines
    .map(({ fields }) => fields?.["error"])
    .filter((error) => error !== undefined);
  return `${outcome.exitCode} ${errors[0]}`;
}

/** The beginnings of Go's common error messages. */
const SHORT: readonly (readonly [string, string])[] = [
  ["JSON ", "1 error unmarshaling JSON: while decoding JSON: json: cannot unmarshal "],
  ["YAML ", "1 error converting YAML to JSON: "],
];

const FILES: readonly (readonly [string, string])[] = [
  ["name: *x\n", "YAML yaml: unknown anchor 'x' referenced"],
  ["name: &x a\ninitial-cluster-token: *x\n", "starts"],
  [
    "client-transport-security:\n  client-cert-auth: 'yes'\n",
    "JSON string into Go struct field securityConfig.configJSON.client-transport-security.client-cert-auth of type bool",
  ],
  ["auto-compaction-mode:\n", "starts"],
  [
    "advertise-client-urls: foo\n",
    "1 unexpected error setting up advertise-peer-urls: URL scheme must be http, https, unix, or unixs: foo",
  ],
  ["name: a\n  x: 1\n", "YAML yaml: line 2: mapping values are not allowed in this context"],
  [
    "listen-peer-urls: 'http://a b:1'\n",
    '1 unexpected error setting up listen-peer-urls: parse "http://a b:1": invalid character " " in host name',
  ],
  [
    "listen-client-urls: foo\n",
    "1 unexpected error setting up listen-client-urls: URL scheme must be http, https, unix, or unixs: foo",
  ],
  ["\u0000\u0001\u0002\n", "YAML yaml: control characters are not allowed"],
  ["\ufeffname: a\n", "starts"],
  ["name: yes\n", "JSON bool into Go struct field configYAML.Config.name of type string"],
  ["cipher-suites: a\n", "JSON string into Go struct field configYAML.Config.cipher-suites of type []string"],
  ["client-transport-security:\npeer-transport-security:\n  auto-tls: false\n", "starts"],
  [
    "peer-transport-security:\n  allowed-cn: a\n",
    "JSON string into Go struct field securityConfig.configJSON.peer-transport-security.allowed-cn of type []string",
  ],
  ["name: a: b\n", "YAML yaml: mapping values are not allowed in this context"],
  ["# nothing\n", "starts"],
  ["name: a\u0007b\n", "YAML yaml: control characters are not allowed"],
  [
    "cors: foo\n",
    "2 panic: new UniqueURLs should never fail: URL scheme must be http, https, unix, or unixs: foo",
  ],
  ["name: a\r\npre-vote: true\r\n", "starts"],
  ["name: !foo a\n", "starts"],
  ["name: 2020-01-01\n", "starts"],
  [
    "discovery-config:\n  token: 5\n",
    "JSON number into Go struct field DiscoveryConfig.Config.discovery-config.token of type string",
  ],
  [
    "discovery-config: []\n",
    "JSON array into Go struct field configYAML.Config.discovery-config of type v3discovery.DiscoveryConfig",
  ],
  ["discovery-config:\n  token: a\n", "1 both --discovery-token and --discovery-endpoints must be set"],
  ["name: a\nNAME: b\n", "starts"],
  ["client-transport-security:\n  cert-file: a\n  cert-file: b\n", "starts"],
  ["name: a\nname: b\n", "starts"],
  ["grpc-keepalive-min-time: 5000000000\n", "starts"],
  [
    "auto-compaction-retention: 1\n",
    "JSON number into Go struct field configYAML.Config.auto-compaction-retention of type string",
  ],
  [
    "grpc-keepalive-min-time: 5s\n",
    "JSON string into Go struct field configYAML.Config.grpc-keepalive-min-time of type time.Duration",
  ],
  ["peer-transport-security: {}\n", "starts"],
  [
    "peer-transport-security: ''\n",
    "JSON string into Go struct field configYAML.configJSON.peer-transport-security of type embed.securityConfig",
  ],
  ["", "starts"],
  ["experimental-initial-corrupt-check: true\n", "starts"],
  // etcd 3.7 does not recognize these keys, so it accepts any value.
  ...["1", "'true'", "t", '""', "1.0", "[true]", "{a: 1}", "0x1", "~"].map(
    (value) => [`experimental-initial-corrupt-check: ${value}\n`, "starts"] as const,
  ),
  ["experimental-compaction-sleep-interval: 10ms\n", "starts"],
  ["experimental-compaction-batch-limit: 5\ncompaction-batch-limit: 7\n", "starts"],
  ["experimental-initial-corrupt-check: true\nfeature-gates: InitialCorruptCheck=false\n", "starts"],
  ["experimental-initial-corrupt-check: !!bool 1\n", "YAML yaml: cannot decode !!int `1` as a !!bool"],
  ["pre-vote: !!bool x\n", "YAML yaml: cannot decode !!str `x` as a !!bool"],
  ...["yes", "Yes", "y", "n", "on", "ON", "off", "True", "TRUE", "~", "null", "", "Y", "!!bool yes"].map(
    (value) => [`pre-vote: ${value}\n`, "starts"] as const,
  ),
  ...["1", "0", "1.0", "0x1"].map(
    (value) =>
      [
        `pre-vote: ${value}\n`,
        "JSON number into Go struct field configYAML.Config.pre-vote of type bool",
      ] as const,
  ),
  ...["'true'", '"1"', "t", "T", '""', "tRue", "!!str true", "'yes'"].map(
    (value) =>
      [
        `pre-vote: ${value}\n`,
        "JSON string into Go struct field configYAML.Config.pre-vote of type bool",
      ] as const,
  ),
  [
    "heartbeat-interval: 100.5\n",
    "JSON number 100.5 into Go struct field configYAML.Config.heartbeat-interval of type uint",
  ],
  ["heartbeat-interval: 1e2\n", "starts"],
  ["heartbeat-interval: 100.0\n", "starts"],
  ["{name: a, }\n", "starts"],
  [
    "feature-gates: {X: true}\n",
    "JSON object into Go struct field configYAML.configJSON.feature-gates of type string",
  ],
  ["feature-gates: X=true\n", "1 unrecognized feature gate: X"],
  ["quota-backend-bytes: 0x10\n", "starts"],
  [
    "quota-backend-bytes: 99999999999999999999999\n",
    "JSON number 1e+23 into Go struct field configYAML.Config.quota-backend-bytes of type int64",
  ],
  ["snapshot-count: .inf\n", "YAML json: unsupported value: +Inf"],
  ['{"name": "a"', "YAML yaml: line 1: did not find expected ',' or '}'"],
  ['{"name": "a", "listen-peer-urls": null}\n', "starts"],
  ["[a]: b\n", 'YAML yaml: invalid map key: []interface {}{"a"}'],
  [
    "peer-transport-security: []\n",
    "JSON array into Go struct field configYAML.configJSON.peer-transport-security of type embed.securityConfig",
  ],
  [
    "listen-client-urls: [http://127.0.0.1:2379]\n",
    "JSON array into Go struct field configYAML.configJSON.listen-client-urls of type string",
  ],
  ["- a\n", "JSON array into Go value of type embed.configYAML"],
  ["listen-client-urls: http://127.0.0.1:2379\n", "starts"],
  ["log-format: xml\n", "1 unknown log format: xml, supported values json, console"],
  ["log-level: loud\n", '2 panic: unrecognized level: "loud"'],
  ["log-outputs: [null]\n", "starts"],
  ["log-outputs: [1]\n", "JSON number into Go struct field configYAML.Config.log-outputs of type string"],
  [
    "log-outputs: stderr\n",
    "JSON string into Go struct field configYAML.Config.log-outputs of type []string",
  ],
  ["max-txn-ops: -5\n", "JSON number -5 into Go struct field configYAML.Config.max-txn-ops of type uint"],
  ["base: &b {name: a}\n<<: *b\n", "starts"],
  ["snapshot-count: .nan\n", "YAML json: unsupported value: NaN"],
  [
    "heartbeat-interval: -1\n",
    "JSON number -1 into Go struct field configYAML.Config.heartbeat-interval of type uint",
  ],
  ["client-transport-security:\npeer-transport-security:\n", "1 invalid peer-transport-security"],
  ["client-transport-security:\n", "starts"],
  ["data-dir:\n", "starts"],
  ["discovery-config:\n", "starts"],
  ["null\n", "starts"],
  ["heartbeat-interval:\n", "starts"],
  ["initial-cluster:\n", "starts"],
  ["~: a\n", 'YAML unsupported map key of type: %!s(<nil>), key: <nil>, value: "a"'],
  ["listen-client-urls:\n", "starts"],
  ["log-outputs:\n", "starts"],
  ["name:\n", "starts"],
  ["peer-transport-security:\n", "1 invalid peer-transport-security"],
  ["socket-options:\n", "starts"],
  ["client-transport-security:\n  cert-file:\n", "starts"],
  ["pre-vote: 1\n", "JSON number into Go struct field configYAML.Config.pre-vote of type bool"],
  ["5: a\n", "starts"],
  ["name: 5\n", "JSON number into Go struct field configYAML.Config.name of type string"],
  ["snapshot-count: 010\n", "starts"],
  ["5\n", "JSON number into Go value of type embed.configYAML"],
  ["initial-cluster-state:\n", "starts"],
  ["initial-cluster-state: maybe\n", '1 unexpected clusterState "maybe"'],
  ["pre-vote: 'true'\n", "JSON string into Go struct field configYAML.Config.pre-vote of type bool"],
  [
    "heartbeat-interval: '100'\n",
    "JSON string into Go struct field configYAML.Config.heartbeat-interval of type uint",
  ],
  [
    "socket-options: x\n",
    "JSON string into Go struct field configYAML.Config.socket-options of type transport.SocketOpts",
  ],
  ["hello\n", "JSON string into Go value of type embed.configYAML"],
  ["name:\ta\n\tx: 1\n", "YAML yaml: line 2: found a tab character that violates indentation"],
  ["name: !!binary aGVsbG8=\n", "starts"],
  ["name: !!int '5'\n", "JSON number into Go struct field configYAML.Config.name of type string"],
  ["tls-min-version: TLS9\n", '1 unexpected TLS version "TLS9" (must be one of: TLS1.2, TLS1.3)'],
  ["true: a\n", "starts"],
  ["name: a\n---\nname: b\n", "starts"],
  ["name: [a\n", "YAML yaml: line 1: did not find expected ',' or ']'"],
  ["name: 'a\n", "YAML yaml: line 2: found unexpected end of stream"],
  ["name: e1\ndata-dir: .\n", "starts"],
  [
    "snapshot-count: -0.0\n",
    "JSON number -0 into Go struct field configYAML.Config.snapshot-count of type uint64",
  ],
  ["snapshot-count: 1_000\n", "starts"],
  ["client-transport-security:\n  nosuch: 1\n", "starts"],
  ["no-such-key: 1\nname: a\n", "starts"],
  ["wal-dir: 5\n", "JSON number into Go struct field configYAML.Config.wal-dir of type string"],
  ["feature-gates: 5x\npeer-transport-security:\n", "1 missing bool value for 5x"],
  ["listen-peer-urls: foo\npeer-transport-security:\n", "1 invalid peer-transport-security"],
  [
    "discovery-config: {client: {dial-timeout: x}}",
    "JSON string into Go struct field ConfigSpec.Config.discovery-config.client.dial-timeout of type time.Duration",
  ],
  [
    "discovery-config: {client: {secure: {cert: 5}}}",
    "JSON number into Go struct field SecureConfig.Config.discovery-config.client.secure.cert of type string",
  ],
  [
    "discovery-config: {client: 5}",
    "JSON number into Go struct field DiscoveryConfig.Config.discovery-config.client of type clientv3.ConfigSpec",
  ],
];

test("unusual files have the same result as in etcd", () => {
  for (const [file, result] of FILES) {
    const short = SHORT.find(([start]) => result.startsWith(start));
    const expected = short === undefined ? result : short[1] + result.slice(short[0].length);
    assert.equal(resultOf(file), expected, JSON.stringify(file));
  }
});

test("bytes that are not valid UTF-8 are rejected, but not the character that replaces them", () => {
  assert.equal(resultOf(decodeYaml(Buffer.from("# \ufffd\nname: a"))), resultOf("name: a"));
  const file = decodeYaml(Buffer.from([0x6e, 0x3a, 0x20, 0xff]));
  assert.equal(resultOf(file), "1 error converting YAML to JSON: yaml: invalid leading UTF-8 octet");
});

test("the file configures discovery like the flags do", () => {
  const outcome = read(`
discovery-config:
  token: t
  client:
    endpoints: [http://a:1, http://b:1]
    dial-timeout: 3000000000
    secure: { cacert: ca.pem, insecure-skip-tls-verify: true }
    auth: { username: u, password: p }
`);
  assert(outcome.kind === "config", JSON.stringify(outcome));
  const { discovery } = outcome.config;
  assert.deepEqual(discovery?.endpoints, ["http://a:1", "http://b:1"]);
  assert.equal(discovery.dialTimeoutMillis, 3000);
  assert.deepEqual([discovery.caFile, discovery.insecureSkipVerify], ["ca.pem", true]);
  assert.deepEqual([discovery.user, discovery.password, discovery.token], ["u", "p", "t"]);
});
