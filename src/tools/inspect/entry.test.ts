// Goal: an operator can inspect an entry that a member cannot apply, and skip exactly this entry. Method: a
// member on the real disk whose log contains a malformed request, and then the command on its directory.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import type { EncodedRequest } from "../../base/brand.ts";
import { commandTree, execute } from "../../cli/execute.ts";
import { readSkipped } from "../../member/apply/skipped-entries.ts";
import type { Member } from "../../member/member.ts";
import { CannotContinueError } from "../../member/membership/advice.ts";
import { openMember } from "../../member/open/open.ts";
import { nodeClock } from "../../node/clock.ts";
import { nodeDigest } from "../../node/digest.ts";
import { nodeDisk } from "../../node/disk.ts";
import { nodeRandom } from "../../node/random.ts";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import { silentLogger } from "../../ports/logger.ts";
import { SIM_MEMBER_OPTIONS } from "../../sim/machine.ts";
import { simPasswords } from "../../sim/passwords.ts";
import { ROOT } from "./entry.ts";

async function openAt(dataDirectory: string, fatals: Error[]): Promise<Member> {
  return await openMember(
    { ...SIM_MEMBER_OPTIONS, dataDirectory },
    {
      disk: nodeDisk(),
      clock: nodeClock(),
      digest: nodeDigest(),
      random: nodeRandom(),
      passwords: simPasswords,
      logger: silentLogger,
      lockDatabase: async () => ({ unlock: async () => {} }),
      onFatal: (error) => fatals.push(error),
    },
  );
}

/** Stops the member like an exiting process, without writing anything more. */
async function abandon(member: Member): Promise<void> {
  member.stop();
  await member.replica.log.close();
}

async function cairn(...args: string[]): Promise<{ code: number; text: string }> {
  let text = "";
  const write = (more: string | Uint8Array): void => {
    text += typeof more === "string" ? more : Buffer.from(more).toString();
  };
  const { code } = await execute(commandTree(ROOT), ["entry", ...args], { out: write, err: write });
  return { code, text };
}

test("cairn entry shows an entry that cannot be applied, and skips only that one", async () => {
  const directory = temporaryDirectory();
  const fatals: Error[] = [];
  const first = await openAt(directory, fatals);
  const index = first.replica.log.raft.lastIndex() + 1;
  assert.equal(first.replica.engine.propose(Uint8Array.of(0x2a, 200) as EncodedRequest), undefined);
  while (fatals.length === 0) await turn();
  const [fatal] = fatals;
  assert.ok(fatal instanceof CannotContinueError);
  assert.match(fatal.message, new RegExp(`^cannot apply the entry at index ${index}, term `));
  const busy = await cairn("skip", "--data-dir", directory, "--index", String(index));
  assert.equal(busy.code, 1);
  assert.match(busy.text, /is in use: stop this member first/);
  await abandon(first);

  const shown = await cairn("show", "--data-dir", directory, "--index", String(index));
  assert.equal(shown.code, 0);
  assert.match(
    shown.text,
    new RegExp(
      `^\\d+/${index} EntryNormal 2 bytes: 2ac8\n  cannot be applied: its data is not a valid request`,
    ),
  );
  const indexes = async (...flags: string[]) =>
    (await cairn("show", "--data-dir", directory, ...flags)).text.match(/(?<=^\d+\/)\d+/gm)!.map(Number);
  assert.deepEqual([await indexes("--limit=9"), await indexes("--index=1", "--limit=2")], [[index], [1, 2]]);
  const wrong = await cairn("skip", "--data-dir", directory, "--index", "1");
  assert.equal(wrong.code, 1);
  assert.match(wrong.text, /entry 1 can be applied, so it is not skipped/);
  const forced = await cairn("skip", "--data-dir", directory, "--index", "1", "--force");
  assert.deepEqual(
    [forced.code, forced.text.split("\n").at(-2)],
    [0, "The member will skip entry 1 if it cannot apply it."],
  );
  const beyond = await cairn("show", "--data-dir", directory, "--index", "999");
  assert.match(beyond.text, /the log contains entries 1 to \d+, not 999/);
  assert.equal((await cairn("skip", "--data-dir", directory, "--index", String(index))).code, 0);
  assert.equal((await readSkipped(nodeDisk(), directory)).length, 2);

  const next = await openAt(directory, fatals);
  while (next.replica.engine.appliedIndex <= index) await turn();
  assert.equal(fatals.length, 1);
  await next.close();
});

test("cairn entry creates no directory, and reports missing flags", async () => {
  const missing = await cairn("show", "--data-dir", "/nowhere/at-all");
  assert.equal(missing.code, 1);
  assert.match(missing.text, /\/nowhere\/at-all\/member\/cairn does not exist/);
  assert.match((await cairn("show")).text, /--data-dir is required/);
  assert.match((await cairn("skip", "--data-dir", "/x")).text, /--index is required/);
});
