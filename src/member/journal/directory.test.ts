// Goal: a replica can move its data aside on Windows too. Method: a simulated disk that, like Windows, refuses to rename
// a directory while the lock file in it is open.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Disk, DiskError } from "../../ports/disk.ts";
import { SimDisk } from "../../sim/disk.ts";
import { SeededRandom } from "../../sim/random.ts";
import { LOCK_NAME, logDirectory } from "../../storage/log/files/paths.ts";
import { setAside } from "./directory.ts";

test("the data is moved aside even if the system does not rename a directory with an open file", async () => {
  const simulated = new SimDisk({ random: new SeededRandom(1) });
  const log = logDirectory("/data", "");
  simulated.place(`${log}/file`, Uint8Array.of(1));
  const disk: Disk = {
    ...simulated.attach(),
    async rename(from, to) {
      const lock = await simulated.lock(`${log}/${LOCK_NAME}`).catch(() => undefined);
      if (lock === undefined) throw new DiskError("EPERM", from, "operation not permitted");
      await lock.unlock();
      await simulated.rename(from, to);
    },
  };
  const place = await setAside(disk, "/data", "replaced");
  assert.deepEqual(await disk.list(logDirectory(place, "")), ["file"]);
});
