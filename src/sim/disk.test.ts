// Goal: the simulated disk loses as much as a real disk may. Method: random power losses after each kind of operation.
// Synced data must survive; other data must sometimes survive, sometimes be lost, and sometimes survive in part.
import assert from "node:assert/strict";
import { test } from "node:test";
import { PROCESS_IS_DEAD, SimDisk } from "./disk.ts";
import { SeededRandom } from "./random.ts";

const SEEDS = 60;

/** Runs the same history with many random seeds, cuts the power, and returns the different results. */
async function outcomes<T>(
  history: (disk: SimDisk) => Promise<void>,
  look: (disk: SimDisk) => T,
): Promise<Set<T>> {
  const seen = new Set<T>();
  for (let seed = 1; seed <= SEEDS; seed++) {
    const disk = new SimDisk({ random: new SeededRandom(seed) });
    await disk.makeDirectory("/d");
    await history(disk);
    disk.crash();
    disk.restart();
    seen.add(look(disk));
  }
  return seen;
}

function textOf(disk: SimDisk, path: string): string {
  return Buffer.from(disk.bytesOf(path)).toString("latin1");
}

test("synced bytes under a synced name survive every power loss", async () => {
  const seen = await outcomes(
    async (disk) => {
      const file = await disk.open("/d/a", "create");
      await file.write([Buffer.from("safe")], 0);
      await file.sync();
      await disk.syncDirectory("/d");
    },
    (disk) => textOf(disk, "/d/a"),
  );
  assert.deepEqual([...seen], ["safe"]);
});

test("unsynced sectors are lost or kept, and never change synced ones", async () => {
  const seen = await outcomes(
    async (disk) => {
      const file = await disk.open("/d/a", "create");
      await file.allocate(2048);
      await file.write([Buffer.from("old")], 0);
      await file.sync();
      await disk.syncDirectory("/d");
      await file.write([Buffer.alloc(1024, "n")], 512);
    },
    (disk) => {
      const text = textOf(disk, "/d/a");
      assert.equal(text.slice(0, 3), "old");
      assert.equal(text.length, 2048);
      return `${text[512]}${text[1024]}`.replaceAll("\0", "-");
    },
  );
  assert.deepEqual([...seen].sort(), ["--", "-n", "n-", "nn"]);
});

test("a name is durable only after its directory is synced, and a rename is atomic", async () => {
  const seen = await outcomes(
    async (disk) => {
      for (const [path, text] of [
        ["/d/now", "old"],
        ["/d/next", "new"],
      ] as const) {
        const file = await disk.open(path, "create");
        await file.write([Buffer.from(text)], 0);
        await file.sync();
      }
      await disk.syncDirectory("/d");
      await disk.rename("/d/next", "/d/now");
    },
    (disk) => textOf(disk, "/d/now"),
  );
  assert.deepEqual([...seen].sort(), ["new", "old"]);
});

test("a new file may be lost until its directory is synced", async () => {
  const lists: string[] = [];
  await outcomes(
    async (disk) => {
      const file = await disk.open("/d/a", "create");
      await file.sync();
    },
    (disk) => {
      void disk.list("/d").then((names) => lists.push(names.join()));
    },
  );
  assert.deepEqual([...new Set(lists)].sort(), ["", "a"]);
});

test("kill -9 loses no written byte; handles and locks of the process become invalid", async () => {
  const disk = new SimDisk({ random: new SeededRandom(1) });
  const process = disk.attach();
  await process.makeDirectory("/d");
  const file = await process.open("/d/a", "create");
  await file.write([Buffer.from("x")], 0);
  await process.lock("/d/LOCK");
  await assert.rejects(disk.attach().lock("/d/LOCK"), { code: "EAGAIN" });
  disk.killProcess();
  assert.equal(textOf(disk, "/d/a"), "x");
  // The simulation tells these errors from damage by their message.
  const dead = { code: "EIO", message: RegExp(PROCESS_IS_DEAD) };
  await assert.rejects(file.write([Buffer.from("y")], 0), dead);
  await assert.rejects(process.remove("/d/a"), dead);
  disk.crash();
  await assert.rejects(disk.remove("/d/a"), dead);
  disk.restart();
  await disk.attach().lock("/d/LOCK");
});

test("on a full disk files cannot grow but can be overwritten", async () => {
  const disk = new SimDisk({ random: new SeededRandom(1), capacityBytes: 1000 });
  await disk.makeDirectory("/d");
  const file = await disk.open("/d/a", "create");
  await file.allocate(900);
  assert.equal(await disk.freeBytes("/d"), 100);
  await assert.rejects(file.allocate(1001), { code: "ENOSPC" });
  await file.write([Buffer.alloc(900)], 0);
  await assert.rejects(file.write([Buffer.alloc(200)], 900), { code: "ENOSPC" });
});

test("a bad sector fails the reads that touch it, survives a power loss, and ends when it is written", async () => {
  const disk = new SimDisk({ random: new SeededRandom(1) });
  disk.place("/d/a", new Uint8Array(1024).fill(1));
  disk.inodes.get("/d/a")!.damage({ kind: "bad sector", from: 512, to: 1024 });
  disk.crash();
  disk.restart();
  const file = await disk.open("/d/a", "write");
  assert.equal(file.readSync(new Uint8Array(512), 0), 512);
  assert.throws(() => file.readSync(new Uint8Array(512), 1), { code: "EIO" });
  file.writeSync([new Uint8Array(511).fill(2)], 513);
  assert.equal(file.readSync(new Uint8Array(512), 1), 512);
  assert.equal(disk.inodes.get("/d/a")!.damages.length, 1, "one byte is still lost");
  file.writeSync([Uint8Array.of(2)], 512);
  assert.deepEqual(disk.inodes.get("/d/a")!.damages, []);
});
