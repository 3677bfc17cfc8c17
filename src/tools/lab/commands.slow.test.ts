// Goal: a lab can be played from start to stop, never reports success while the fault remains or a write is lost, and
// deletes only its own files. Method: bin/cairn with real members and the quickest lesson; `cairn lab run` plays the
// other lessons.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { linuxOnly, testWith } from "../../node/testing/other-systems.ts";
import { builtFile } from "../../node/testing/project-files.ts";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import { paths } from "../lab-state/layout.ts";
import { Lab } from "./engine/lab.ts";
import { acknowledge, acknowledged, ledgerKey } from "./engine/ledger.ts";

const test = testWith(linuxOnly("the lab"));

const CAIRN = builtFile("bin/cairn");

/** Returns the exit code, a space, and the output. */
function run(directory: string, ...args: string[]): string {
  const argv = [CAIRN, "lab", "--dir", directory, ...args];
  const { status, stdout, stderr } = spawnSync(process.execPath, argv, { encoding: "utf8" });
  return `${status} ${stdout}${stderr}`;
}

test("a lab is healed only when its fault is gone and every acknowledged write is intact", async (t) => {
  const directory = join(tmpdir(), `lab-${process.pid}`);
  t.after(() => Lab.stop(directory));
  assert.match(
    run(directory, "start", "member-down", "--seed=7", "--no-isolation"),
    /^0 .*One member is down \(seed 7\)/s,
  );
  assert.match(run(directory, "status"), /m1 .* is running .*\n +m2 .* is down\n +m3 .* is running /);
  assert.match(run(directory, "check"), /^1 .*m2 is not running/);
  assert.match(run(directory, "hint"), /^0 How to diagnose/);
  assert.match(run(directory, "hint"), /^0 How to fix/);
  assert.match(run(directory, "shell", "m2", "echo $ETCDCTL_ENDPOINTS; exit 3"), /^3 http:[^,]+$/);
  assert.equal(run(directory, "shell", "m1", "echo", "--prefix", "-h", "--dir"), "0 --prefix -h --dir\n");
  assert.match(run(directory, "break"), /^1 .*has already happened/);
  assert.match(run(directory, "repair", "network"), /^1 .*not the cause/);
  assert.match(run(directory, "solve"), /^0 .*The cluster is healed\./s);
  assert.match(run(directory, "member", "restart", "m2"), /^0 m2 is serving requests/);

  const lab = Lab.open(directory);
  const { ledger } = paths(directory);
  const changed = ledgerKey(acknowledged(ledger)[0]!);
  const neverWritten = 99_999_999;
  acknowledge(ledger, neverWritten);
  // On a busy machine an election can delay both the write and the verdict.
  const overwrite = () =>
    lab
      .with((client) => client.kv.put(changed, "wrong"))
      .then(
        () => true,
        () => false,
      );
  await lab.until(overwrite, "a write");
  let verdict = "";
  await lab.until(async () => {
    verdict = run(directory, "check");
    return verdict.includes("acknowledged writes");
  }, "a verdict on the writes");
  assert.match(
    verdict,
    new RegExp(`^1 .*2 of \\d+ acknowledged writes are missing: ${changed}, ${ledgerKey(neverWritten)}`),
  );

  const members = await lab.members();
  assert.equal(members.length, 3);
  assert.match(run(directory, "stop"), /^0 The lab was stopped and deleted/);
  assert.equal(existsSync(directory), false);
  for (const { pid } of members) assert.throws(() => process.kill(pid, 0), { code: "ESRCH" });
});

test("start and stop do not touch a directory that is not a lab", () => {
  const directory = temporaryDirectory();
  writeFileSync(join(directory, "notes"), "mine");
  writeFileSync(paths(directory).state, "{}");
  const started = run(directory, "start", "member-down");
  run(directory, "stop");
  assert.match(started, /^1 .*is not empty/s);
  assert.equal(readFileSync(join(directory, "notes"), "utf8"), "mine");
});
