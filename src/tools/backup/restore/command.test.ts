// Goal: a restore never reports success for another point or place than it was asked for. Method: its command line.
import assert from "node:assert/strict";
import { mkdirSync, readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { HOUR, Rig } from "../testing/rig.ts";

test("a log directory inside the member's stays with the new data, and one around it is refused", async (context) => {
  const rig = new Rig(context);
  await rig.once(await rig.cluster());
  const data = join(rig.directory, "data");
  const restore = (wal: string) => rig.command("restore", "--apply", "--data-dir", data, "--wal-dir", wal);
  for (const name of ["member/wal", "member/logs/wal", "member-wal"]) {
    rmSync(data, { recursive: true, force: true });
    mkdirSync(join(data, name), { recursive: true });
    assert.match((await restore(join(data, name))).text, /Restored to/);
    assert.match(readdirSync(join(data, name)).join(), /\.wal/);
  }
  for (const wal of [rig.directory, data, join(data, "member")])
    assert.match((await restore(wal)).text, /directory of its own/);
});

test("an empty or impossible point, or the plan of a later one, restores nothing", async (context) => {
  const rig = new Rig(context);
  const cairn = await rig.cluster();
  for (const hours of [10, 12]) {
    await cairn.client().put("a", "");
    await rig.once(cairn, { wallTime: () => hours * HOUR });
  }
  const restore = (...words: string[]) =>
    rig.command("restore", "--data-dir", join(rig.directory, "data"), ...words);
  const time = "--time=1970-01-01T11:00:00Z";
  assert.match((await restore(time, "--plan=b2-r3-n2000000000")).text, /--plan is not/);
  assert.equal((await restore(time, "--plan=b1-r2-n2000000000")).code, 0);
  for (const wrong of ["", "2026-02-30T00:00:00Z"])
    assert.match((await restore("--time", wrong)).text, /--time needs/);
});
