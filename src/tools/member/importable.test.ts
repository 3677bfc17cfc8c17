// Goal: a move that would not fit into the member's memory is refused, with a limit that is then accepted, and so is one of
// a corrupt database. Method: the checks alone. The interop case "import: a dry run" has a real etcd in a cgroup.
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import type { Row } from "../../storage/bbolt/rows.ts";
import { encodeRevision } from "../../storage/etcdfile/key-row.ts";
import { database, put, TABLES } from "../../storage/etcdfile/testing/database.ts";
import { checkMemory, requireImportable } from "./importable.ts";

const MIB = 2 ** 20;

test("a refusal for lack of memory names a limit that suffices, in the terms of the member's supervisor", () => {
  const supervisors = [
    [{ pod: { manifest: "/etcd.yaml", aside: "" } }, /limits\.memory to (\d+)Mi in \/etcd\.yaml/],
    [{ unit: "etcd.service" }, /systemctl set-property etcd\.service MemoryMax=(\d+)M/],
    [{}, /needs a limit of (\d+) MiB/],
  ] as const;
  for (const [settings, advice] of supervisors)
    for (const indexBytes of [40 * MIB, 55 * MIB, 150 * MIB]) {
      const check = (limit: number | undefined) => checkMemory({ name: "m1", settings }, indexBytes, limit);
      const [, advised] = advice.exec(check(192 * MIB)!.message)!;
      assert.equal(check(Number(advised) * MIB), undefined);
      assert.equal(check(undefined), undefined);
    }
  assert.equal(checkMemory({ name: "m1", settings: {} }, MIB, 64 * MIB), undefined);
});

test("a busy etcd is switched only if Cairn can import its snapshot", async () => {
  const check = (row: Row): Promise<void> => {
    const bytes = database(
      { ...TABLES, scheduledCompactRevision: undefined, finishedCompactRevision: undefined },
      [row],
    );
    const snapshot = async function* () {
      yield { blob: Buffer.concat([bytes, createHash("sha256").update(bytes).digest()]) };
    };
    const network = { connect: () => ({ maintenance: { snapshot }, close: () => {} }) };
    const asker = {
      local: { name: "a", settings: {} },
      access: { network },
      print: () => {},
      here: () => ({}),
    };
    const facts = {
      dataDirectory: temporaryDirectory(),
      walDirectory: "",
      condition: "busy",
      use: { pids: [] },
    };
    return requireImportable(asker as never, facts as never, { own: { endpoint: "a" }, others: [] } as never);
  };
  await check(put(2, "k", "v"));
  await assert.rejects(
    check({ key: encodeRevision(2, 0), value: Uint8Array.of(0xff) }),
    /its database is corrupt/,
  );
});
