// Goal: keys and values that are not UTF-8 reach the cluster and a user's command unchanged, and such bytes are refused
// everywhere else. Method: a shell script, because Node cannot pass these bytes to a child.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { promisify } from "node:util";
import { byteProblem, givenArguments } from "../../node/process/given-bytes.ts";
import { projectFile } from "../../node/testing/project-files.ts";
import { startCairn } from "../../testkit/index.ts";

const SCRIPT = String.raw`
u=$(printf 'M\374'); o=$(printf 'M\366'); end=$(printf 'M\377')
etcdctl put "$u" "$o"; etcdctl put "$o" 2; etcdctl put M� 3
etcdctl del --from-key "$end"
printf 'value("%s") = "2"\n\nput "t\\xfe" %s\n\n\n' "$o" "$u" | etcdctl txn
etcdctl get "$o" "$end" --keys-only
etcdctl role add r; etcdctl role grant-permission r read "$u"; etcdctl role get r
V="$o\\n" etcdctl lock l -- sh -c 'printf "%s|" "$V" "$@"; echo' sh "$u" 'a\tb' ''
etcdctl role add "$u" 2>&1
etcdctl --user "root:$u" get a 2>&1
ETCDCTL_USER="root:$u" etcdctl get a 2>&1
echo "$u" | etcdctl user add ada --interactive=false 2>&1
cairn inspect "$u" 2>&1
ETCD_DATA_DIR="$u" etcd 2>&1
true`;

test("etcdctl takes any bytes in keys and values, and every program refuses them elsewhere", {
  skip: process.platform === "linux" ? false : "only Linux has /proc",
}, async (t) => {
  const cairn = await startCairn();
  t.after(() => cairn.close());
  const env = { PATH: `${projectFile("bin")}:${process.env["PATH"]}`, ETCDCTL_ENDPOINTS: cairn.endpoint };
  const { stdout } = await promisify(execFile)("/bin/sh", ["-c", SCRIPT], { env, encoding: "latin1" });
  const stored = (await cairn.client().list()).map(({ keyBytes, value }) =>
    Buffer.concat([keyBytes, Buffer.from("="), value]).toString("latin1"),
  );
  assert.deepEqual(stored, ["M\xef\xbf\xbd=3", "M\xf6=2", "M\xfc=M\xf6", "t\xfe=M\xfc"]);
  for (const part of ["\nM\xf6\n\nM\xfc\n\n", "KV Read:\n\tM\xfc\n", "\nM\xf6\\n|M\xfc|a\\tb||\n"])
    assert.ok(stdout.includes(part), `${JSON.stringify(part)} in ${JSON.stringify(stdout)}`);
  assert.deepEqual(
    [...stdout.matchAll(/^(?:Error: )?([\w -]+) is not valid UTF-8/gm)].map(([, what]) => what),
    ["argument 1", "--user", "ETCDCTL_USER", "the password", "argument 1", "ETCD_DATA_DIR"],
  );
});

test("where the bytes cannot be read, even a key is refused", () => {
  const [plain, replaced] = givenArguments(["\u{10000}", "M\ufffd"], () => []);
  assert.equal(byteProblem("the key", plain!, true), undefined);
  assert.match(byteProblem("the key", replaced!, true)!, /cannot be read on this system/);
});
