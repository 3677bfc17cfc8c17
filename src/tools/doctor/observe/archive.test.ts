// Goal: `doctor collect` rejects a file that it could not write before it spends minutes on an observation. Method: the
// command gets flags that throw when they are read.
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import type { Invocation } from "../../../cli/command.ts";
import { temporaryDirectory } from "../../../node/testing/temporary-directory.ts";
import { runCollect } from "../command.ts";

test("the name of an archive is checked before anything is observed", async () => {
  const directory = temporaryDirectory();
  const flags = new Proxy({}, { get: () => assert.fail("the observation has begun") });
  const collect = (path: string) => runCollect({ flags, args: [path] } as unknown as Invocation);
  await assert.rejects(collect(directory), /it exists already; name a new file/);
  await assert.rejects(collect(join(directory, "missing", "a.json.gz")), /its directory does not exist/);
  await assert.rejects(collect(join(directory, "a.json.gz")), /the observation has begun/);
});
