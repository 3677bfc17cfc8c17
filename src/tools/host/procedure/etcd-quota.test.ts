// Goal: data that would exceed etcd's quota is refused with a quota that is then accepted, and other data is not. Method:
// the check alone. The interop cases "etcd's quota:" have a real etcd.

import assert from "node:assert/strict";
import { test } from "node:test";
import { commandOn } from "../command.ts";
import type { MemberSettings } from "../settings/member-settings.ts";
import { needsMoreThanDefault, requireEtcdQuota } from "./etcd-quota.ts";
import { Refusal } from "./plan.ts";

const MIB = 2 ** 20;
type Target = Parameters<typeof requireEtcdQuota>[1];

/** Returns the refusal, or else what was printed. Cairn counts half of `fileBytes`. */
async function outcome(given: Partial<MemberSettings>, target: Target, fileBytes: number): Promise<string> {
  const printed: string[] = [];
  const settings = { kind: "process", source: "process 7", flags: {}, ...given };
  const print = (line: string): void => void printed.push(line);
  const asker = { local: { name: "m1", settings }, print, again: () => commandOn("m1", []) };
  const incoming = { bytes: fileBytes / 2, measure: async () => fileBytes };
  return await requireEtcdQuota(asker as never, target, incoming).then(
    () => printed.join(),
    (error: unknown) => (error instanceof Refusal ? `Refused: ${error.message}` : Promise.reject(error)),
  );
}

const quota = (bytes: number | string) => ({ "quota-backend-bytes": `${bytes}` });
const SWITCH: Target = { format: "cairn", server: "etcd" };

test("a refusal names a quota that suffices, in the terms of the member's settings", async () => {
  const places: readonly (readonly [Partial<MemberSettings>, RegExp])[] = [
    [{ file: { path: "/pod", form: "manifest" } }, /Set --quota-backend-bytes=(\d+) in \/pod/],
    [{ file: { path: "/env", form: "environment" } }, /Set ETCD_QUOTA_BACKEND_BYTES=(\d+) in \/env/],
    [{ file: { path: "/yml", form: "yaml" } }, /Set "quota-backend-bytes: (\d+)" in \/yml/],
    [
      {
        file: { path: "/env", form: "environment" },
        source: "/unit",
        launch: () => ({ args: ["--quota-backend-bytes=0"], variables: {} }),
      },
      /Set --quota-backend-bytes=(\d+) in the command line in \/unit/,
    ],
    [{}, /Restart m1 \(process 7\) with --quota-backend-bytes=(\d+)/],
    [{ kind: "file" }, /default quota.*ETCD_QUOTA_BACKEND_BYTES=(\d+) in the environment/],
  ];
  for (const [place, advice] of places)
    for (const fileBytes of [1900 * MIB, 5000 * MIB]) {
      const refusal = await outcome(place, SWITCH, fileBytes);
      const [, advised] = advice.exec(refusal)!;
      assert.ok(fileBytes / Number(advised) < 0.65, "the doctor would report db.quota");
      assert.match(refusal, /all other members the same quota/);
      assert.equal(refusal.includes("needs no restart"), place.file !== undefined);
      assert.match(
        await outcome({ ...place, nextFlags: quota(advised!) }, SWITCH, 1.1 * fileBytes),
        /^On etcd/,
      );
    }
});

test("only a member that will run etcd is refused, and only near its quota", async () => {
  const flags = quota(100 * MIB);
  const rows: readonly (readonly [RegExp, Partial<MemberSettings>, Target, number])[] = [
    [/^Refused: .*91 % of the quota of m1/, { flags }, SWITCH, 91],
    [/^On etcd/, { flags }, SWITCH, 89],
    [/^$/, { flags }, SWITCH, 30],
    [/^On etcd/, { kind: "file" }, SWITCH, 30],
    [/^$/, { flags: quota(-1) }, SWITCH, 9000],
    [/^Refused/, { flags: quota(0) }, SWITCH, 2048],
    [/^Refused/, { flags: quota("0x100000") }, SWITCH, 1],
    [/^Refused/, { flags: quota(-1), nextFlags: flags }, SWITCH, 150],
    [/^Refused/, { flags }, { format: "etcd" }, 150],
    [/^$/, { flags }, { format: "cairn" }, 150],
    [/^Refused/, { flags, image: "registry.k8s.io/etcd:3.7.5-0" }, { format: "cairn" }, 150],
    [/^$/, { flags, image: "example/etcd:3.7.5-cairn.0.1.0" }, { format: "etcd" }, 150],
    [/^Warning: if m1 runs etcd/, { flags }, { format: undefined }, 150],
  ];
  for (const [at, [expected, settings, target, mib]] of rows.entries())
    assert.match(await outcome(settings, target, mib * MIB), expected, `row ${at}`);
});

test("only data near the default quota needs another", () => {
  assert.deepEqual([16_384, 1000 * MIB, 1400 * MIB].map(needsMoreThanDefault), [false, false, true]);
});
