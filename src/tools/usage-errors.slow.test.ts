// Goal: a common mistake on the command line either works, or leads to the right command within five lines and exits
// with 2. etcd's programs keep etcd's errors. Method: the real executables.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";
import { linuxOnly } from "../node/testing/other-systems.ts";
import { builtFile } from "../node/testing/project-files.ts";
import { temporaryDirectory } from "../node/testing/temporary-directory.ts";

function run(line: string, program = "cairn"): { status: number | null; text: string } {
  const argv = [builtFile(`bin/${program}`), ...line.split(" ")];
  const { status, stdout, stderr } = spawnSync(process.execPath, argv, {
    encoding: "utf8",
    cwd: temporaryDirectory(),
  });
  return { status, text: stdout + stderr };
}

for (const [line, advice] of [
  ["docter", "cairn doctor"],
  ["members list", "cairn member list?"],
  ["member ls", "cairn member list"],
  ["member rm m2", "cairn member remove"],
  ["member restrat m1", "cairn member restart"],
  ["certs renew", "cairn cert renew?"],
  ["status", "cairn doctor"],
  ["start", "cairn serve"],
  ["server --name m1", "cairn serve"],
  ["get foo", "etcdctl get"],
  ["snapshot save a.db", "etcdctl snapshot"],
  ["restore-key --prefix /a", "cairn restore-keys"],
  ["doctor --endpoint 127.0.0.1:1", "--endpoints"],
  ["doctor --json", "--output json"],
  ["doctor -w json", "--output json"],
  ["doctor --ca-cert ca.pem", "--cacert"],
  ["serve --datadir d", "--data-dir"],
  ["--listen-client-url http://127.0.0.1:1", "--listen-client-urls"],
  ["member remove m2 --aply", "--apply"],
  ["member lst", "cairn member list"],
  ["help member lst", "cairn member list"],
  ["get members", "cairn member list"],
  ["backup restore", "cairn restore or"],
  ["restore keys -n shop", "cairn restore-keys"],
  ["ps", "cairn member list"],
  ["rollout restart", "cairn member restart"],
  ["snapshot restore a.db", "cairn restore?"],
  ["doctor --endpiont=127.0.0.1:1", "--endpoints"],
  ["doctor --ca-file ca.pem", "--cacert"],
  ["doctor lst", "cairn doctor list"],
  ["--data-dri d", "--data-dir"],
  ["--apply member restart", "put that command first"],
  ["serve m1", "cairn serve --help"],
  ["cert", "create-ca, issue"],
  ["inspect", "cairn inspect DIR"],
  ["backup status", "--store"],
] as const)
  test(`cairn ${line} leads to ${advice}`, () => {
    const { status, text } = run(line);
    assert.ok(text.includes(advice) && text.trimEnd().split("\n").length <= 5, text);
    assert.equal(status, 2);
  });

for (const [line, expected] of [
  ["help doctor", "cairn doctor [flags]"],
  ["help member add", "cairn member join [flags]"],
  ["version -o json", '"cairn": "'],
  ["-v", "Cairn Version"],
] as const)
  test(`cairn ${line} works`, () => {
    const { status, text } = run(line);
    assert.ok(text.includes(expected), text);
    assert.equal(status, 0);
  });

test("flags before the command reach that command", linuxOnly("cairn member"), () => {
  for (const line of [
    "--endpoints 127.0.0.1:1 doctor --timeout=100ms",
    "--endpoints=127.0.0.1:1 member list --name=no-such-member",
  ])
    assert.match(run(line).text, /127\.0\.0\.1:1\b/);
});

test("etcd, etcdctl and etcdutl print the usage, with etcd's exit codes", () => {
  for (const [program, code] of [
    ["etcd", 2],
    ["etcdctl", 1],
    ["etcdutl", 1],
  ] as const) {
    const { status, text } = run("--data-dri", program);
    assert.match(text, /-data-dri\nUsage:\n/);
    assert.equal(status, code);
  }
  assert.equal(run("get", "etcdctl").status, 128);
});
