// Goal: a survey finds every member that serves, however incomplete the list is with which it begins.
import assert from "node:assert/strict";
import { test } from "node:test";
import { startCairn } from "../../../testkit/index.ts";
import type { Access } from "./ask.ts";
import { memberAt } from "./peer.ts";
import { survey } from "./survey.ts";

test("a member that is stored without client URLs is asked at those that the others list", async (t) => {
  const cairn = await startCairn({ members: 3 });
  t.after(() => cairn.close());
  const access: Access = { options: {}, peerTls: undefined, timeoutMillis: 120_000 };
  const contact = memberAt(cairn.endpoint);
  const stored = (await survey([contact], access)).map(({ id, name, peerUrls }) => ({
    id,
    name,
    peerUrls,
    clientUrls: [],
    isLearner: false,
  }));
  const peers = await survey([...stored, contact], access);
  assert.deepEqual(
    peers.map(({ state }) => state),
    ["serving", "serving", "serving"],
  );
});
