// Goal: a password file must be private, except on Windows, which reports every file as readable by all. Method: a real
// file, and an imitation of Windows.
import assert from "node:assert/strict";
import { chmodSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { IMITATION, imitate } from "../testing/other-systems.ts";
import { temporaryDirectory } from "../testing/temporary-directory.ts";
import { passwordFor } from "./credentials.ts";

test("the mode of a password file is checked, but not on Windows", IMITATION, async (context) => {
  const home = temporaryDirectory({ ".pgpass": "*:*:*:*:secret\n" });
  chmodSync(join(home, ".pgpass"), 0o666);
  const password = () => passwordFor({ parameters: {}, home } as never, { name: "db", port: 5432 } as never);
  await assert.rejects(password(), /has group or world access/);
  context.after(imitate("win32"));
  assert.equal(await password(), "secret");
});
