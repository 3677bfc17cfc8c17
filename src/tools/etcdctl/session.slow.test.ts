// Goal: the everyday commands of bin/etcdctl change the right keys and print what the real one prints. Method: replay
// testdata/session.txt, a shell session with the real etcdctl and etcd 3.7. Each command in the file is followed by its
// standard output, its "Error:" lines, and any nonzero exit code in brackets.
import assert from "node:assert/strict";
import { exec } from "node:child_process";
import { readFileSync } from "node:fs";
import { dirname } from "node:path";
import { test } from "node:test";
import { builtFile, projectFile } from "../../node/testing/project-files.ts";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import { startCairn } from "../../testkit/index.ts";

function transcript(command: string, cwd: string, endpoint: string): Promise<string> {
  const env = {
    PATH: `${builtFile("bin")}:${dirname(process.execPath)}:${process.env["PATH"]}`,
    ETCDCTL_ENDPOINTS: endpoint,
    ETCDCTL_DIAL_TIMEOUT: "5m",
    ETCDCTL_COMMAND_TIMEOUT: "5m",
  };
  return new Promise((resolve) => {
    exec(command, { cwd, env }, (failure, out, err) => {
      const errors = err.match(/^Error: .*\n/gm)?.join("") ?? "";
      const exit = failure === null ? "" : `[${failure.code ?? failure.signal}]\n`;
      resolve(`${command}\n${out.replace(/\b[0-9a-f]{16}\b/g, "ID")}${errors}${exit}`);
    });
  });
}

test("keys, leases, locks, snapshots and permissions behave as with the real etcdctl", async (t) => {
  const cairn = await startCairn({ flags: ["--bcrypt-cost=4"] });
  t.after(() => cairn.close());
  const directory = temporaryDirectory();
  const steps = readFileSync(projectFile("src/tools/etcdctl/testdata/session.txt"), "utf8")
    .split(/^\$ /m)
    .slice(1);
  assert.ok(steps.length > 0);
  for (const step of steps)
    assert.equal(await transcript(step.split("\n")[0]!, directory, cairn.endpoint), step);
});
