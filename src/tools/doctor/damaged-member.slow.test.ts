// Goal: the doctor names the damage of a member's directory and the recovery, and no I/O error makes it exit. Method:
// the files of a real member are damaged, and each file system call fails in turn.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readdirSync, readFileSync, truncateSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { ServiceClient } from "../../client/services/service-client.ts";
import { moduleUrl } from "../../node/process/module-url.ts";
import { temporaryDirectory, writeFiles } from "../../node/testing/temporary-directory.ts";
import { startTestServer } from "../../server/embed/testing/test-server.ts";
import { CLOSED_URL, problemsOf } from "./testing/stopped-machine.ts";

const FLAGS = [
  "--name=a",
  "--initial-advertise-peer-urls=http://127.0.0.1:2",
  `--advertise-client-urls=${CLOSED_URL}`,
];

async function damagedMachine(): Promise<string> {
  const root = temporaryDirectory({
    "/etc/kubernetes/manifests/etcd.yaml": JSON.stringify({
      spec: { containers: [{ command: ["etcd", "--data-dir=/data", ...FLAGS] }] },
    }),
    "/var/log/pods/kube-system_etcd-a_1/etcd/0.log": "",
    "/backup/old.db": "x".repeat(32),
  });
  const server = await startTestServer(join(root, "data"), ...FLAGS);
  const client = new ServiceClient({ endpoints: [server.endpoint] });
  for (const key of "abcd") await client.kv.put(key, `<${key}>`.padEnd(5000));
  client.close();
  await server.close();
  const log = join(root, "data/member/cairn");
  for (const name of readdirSync(log)) {
    const offset = readFileSync(join(log, name)).indexOf("<d>");
    if (offset >= 0) truncateSync(join(log, name), offset);
  }
  return root;
}

test("a truncated log is reported, with the command that salvages it", async () => {
  const { summary, fix } = (await problemsOf(await damagedMachine()))[0]!.occurrence;
  assert.match(summary, /damaged/);
  assert.doesNotMatch(summary, /Keep the directory|of a cluster/);
  assert.match(fix[0]!.text, /salvage the data of a .*3 keys/);
  assert.equal(fix[0]!.command, "cairn restore --from-member");
});

test("members that wait for each other name the one to restore", async () => {
  const root = await damagedMachine();
  const plain = "cairn restore --from-member --data-dir='/b c'";
  for (const [command, printed] of [
    [plain, plain],
    [`${plain}; reboot`, "cairn restore --from-member"],
  ]) {
    const report = { why: "the log is damaged on a, b", "not-compared": [], "best-member": "b", command };
    writeFiles(root, {
      "/data/member/cairn/REBUILDING": "",
      "/data/member/cairn/WAITING": JSON.stringify(report),
    });
    const { summary, fix } = (await problemsOf(root))[0]!.occurrence;
    assert.match(summary, /the log is damaged on a, b/);
    assert.deepEqual([fix.at(-1)!.on, fix.at(-1)!.command], ["b", printed]);
  }
});

test("the doctor survives EIO from each file system call, and blames the disk", {
  skip: process.platform !== "linux",
}, async () => {
  const program = fileURLToPath(moduleUrl("./testing/failing-files.ts", import.meta.url));
  const { stdout } = await promisify(execFile)(process.execPath, [program, await damagedMachine(), "/data"]);
  const { calls, findings } = JSON.parse(stdout);
  assert.ok(calls > 20, stdout);
  assert.equal(findings[0], "disk.read-only", stdout);
});
