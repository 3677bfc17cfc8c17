// Goal: a move that would not fit into the member's memory is refused, with a limit that is then accepted. Method: the
// check alone. The interop case "import: a dry run" has a real etcd in a cgroup.
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkMemory } from "./importable.ts";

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
