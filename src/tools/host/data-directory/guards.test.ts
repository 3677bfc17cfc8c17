// Goal: a command changes a directory only if no member may be using it, and its user may write there.
// Method: the checks alone, with the facts on each side of them.
import assert from "node:assert/strict";
import { test } from "node:test";
import { isRunning } from "../procedure/service.ts";
import type { DirectoryFacts } from "./facts.ts";
import { requireOwner, requireStopped } from "./guards.ts";

const FACTS: DirectoryFacts = {
  ...{ dataDirectory: "/data", walDirectory: "", condition: "whole", isLogMissing: false },
  ...{ owner: undefined, use: { state: "free", pids: [] } },
};

test("a directory counts as stopped only if there is no sign of a member", async () => {
  const unknown = { state: "unknown", pids: [] } as const;
  const doubted = { ...FACTS, use: { ...unknown, doubt: "etcd may run" } };
  requireStopped(FACTS);
  requireStopped({ ...FACTS, use: unknown });
  assert.throws(() => requireStopped({ ...FACTS, use: { state: "in-use", pids: [] } }), /is in use/);
  assert.throws(() => requireStopped(doubted), /etcd may run/);
  assert.equal(await isRunning({ ...FACTS, modelFacts: () => ({ ...FACTS, use: unknown }) }), false);
  await assert.rejects(isRunning({ ...FACTS, modelFacts: () => doubted }), /etcd may run/);
});

test("only root writes into another user's directory, unless it is an empty one of root", (t) => {
  for (const [user, uid, condition, isRefused] of [
    [7, 7, "whole", false],
    [0, 7, "whole", false],
    [8, 7, "empty", true],
    [8, 0, "empty", false],
    [8, 0, "whole", true],
  ] as const) {
    const { mock } = t.mock.method(process as { geteuid(): number }, "geteuid", () => user);
    const check = (): void => requireOwner({ ...FACTS, condition, owner: { uid, gid: uid } });
    if (isRefused) assert.throws(check, /belongs to user/);
    else check();
    mock.restore();
  }
});
