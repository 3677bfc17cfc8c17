// Goal: keys are taken only from one copy that is whole and readable. Method: the files of a member, renamed as a join
// leaves them.
import assert from "node:assert/strict";
import { test } from "node:test";
import { REBUILDING_NAME } from "../../member/damage/rebuild/set-aside.ts";
import { memberFiles } from "../../member/testing/snapshots.ts";
import { temporaryDirectory, writeFiles } from "../../node/testing/temporary-directory.ts";
import { WORK } from "../backup/testing/memory-store.ts";
import { withSetAside } from "./set-aside.ts";

test("a copy that is incomplete, ambiguous or in the middle of a rebuild gives no keys", async () => {
  const root = temporaryDirectory({ ...(await memberFiles()), "other/snap/db": "" });
  const read = (...names: string[]): Promise<void> =>
    withSetAside(
      names.map((name) => `${root}/${name}`),
      WORK,
      () => Promise.reject(new Error("used")),
    );
  await assert.rejects(read("member"), /there is no whole copy/);
  await assert.rejects(read("other"), /there is no whole copy/);
  writeFiles(root, { "member/snap/.touch": "" });
  await assert.rejects(read("member"), { message: "used" });
  await assert.rejects(read("member", "other"), /are two copies/);
  writeFiles(root, { [`member/cairn/${REBUILDING_NAME}`]: "" });
  await assert.rejects(read("member"), /cannot be read: .* has an unfinished rebuild/);
});
