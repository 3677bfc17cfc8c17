// Goal: `cairn restore-keys --lost-values` writes the damaged keys and no others, and gives a value up only on request. Method:
// its command line, on a member in this process whose files have flipped bits.
import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { startCairn } from "../../testkit/index.ts";
import { Rig, runTool } from "../backup/testing/rig.ts";
import { flipValue } from "../lab/engine/data-faults.ts";

const BINARY = Uint8Array.of(0, 0xff, 0x27);

async function start(context: TestContext) {
  const rig = new Rig(context);
  const dataDir = join(rig.directory, "data");
  const cairn = await startCairn({ dataDir });
  context.after(() => cairn.close());
  const damage = async (...texts: string[]): Promise<void> => {
    const member = cairn.members[0]!;
    await member.stop();
    for (const text of texts) flipValue(join(dataDir, member.name), text);
    await member.start();
  };
  const restore = (...args: string[]) =>
    runTool("restore-keys", "--lost-values", "--endpoints", cairn.endpoint, ...args);
  return { rig, cairn, client: cairn.client(), damage, restore };
}

for (const kind of ["store", "snapshot file"])
  test(`lost values are restored from a ${kind}, and older ones only with --accept-loss`, async (context) => {
    const { rig, cairn, client, damage, restore } = await start(context);
    const lease = await client.lease.grant(600);
    for (const key of [BINARY, "changed", "changed/sound", "deleted", "recreated"])
      await client.put(key, "old");
    await client.put(BINARY, "saved value", { lease: lease.id });
    await client.delete("recreated");
    await rig.once(cairn);
    const file = join(rig.directory, "snapshot.db");
    await writeFile(file, client.snapshot());
    const source = kind === "store" ? `--store=${rig.store.url}` : file;
    await client.put("changed", "newer value");
    await client.put("recreated", "unsaved value");
    await client.put("changed/sound", "new");
    await client.delete("deleted");
    await damage("saved value", "newer value", "unsaved value");

    const plan =
      /restore +"\\x00\\xff'".*\n +replace +"changed".*older value, of revision 3\n +delete +"recreated".*\nLost: .* 2 keys/;
    assert.match((await restore(source, "--accept-loss")).text, plan);
    const careful = await restore(source, "--apply");
    assert.equal(careful.code, 1);
    assert.match(careful.text, /Restored 1 key\.\n.*--accept-loss/);
    await assert.rejects(client.get("changed"), /corrupt cluster/);
    const { text } = await restore(source, "--apply", "--accept-loss");
    assert.match(text, /Restored 1 key, and deleted 1\./);
    const { kvs } = await client.kv.get("", { prefix: true });
    assert.deepEqual(
      kvs.map(({ value }) => Buffer.from(value).toString()),
      ["saved value", "old", "new"],
    );
    assert.equal(kvs[0]!.lease, lease.id);

    await assert.rejects(writeFile(`${file}.2`, client.snapshot()), /corrupt cluster/);
    await client.kv.compact(Number(/compact --physical (\d+)\n$/.exec(text)![1]), { physical: true });
    await client.maintenance.hashKv(0);
    await writeFile(`${file}.3`, client.snapshot());

    assert.match((await restore(source, "--overwrite")).text, /mutually exclusive/);
  });

test("the backup of another cluster is refused", async (context) => {
  const rig = new Rig(context);
  const [cairn, other] = [await rig.cluster(), await rig.cluster(3)];
  const file = join(rig.directory, "snapshot.db");
  await rig.once(cairn);
  await writeFile(file, cairn.client().snapshot());
  // The first member has the same id in every test cluster.
  const { endpoint } = other.members[1]!;
  await other.members[0]!.stop();
  await other.simulate(6000);
  await other.client({ endpoints: [endpoint] }).cluster.memberRemove(other.members[0]!.id);
  for (const source of [file, `--store=${rig.store.url}`])
    assert.match(
      (await runTool("restore-keys", source, "--lost-values", "--endpoints", endpoint)).text,
      /--adopt/,
    );
});
