// A member's volume is full, because of another program's file.
import { execFileSync } from "node:child_process";
import { existsSync, rmSync } from "node:fs";
import { join } from "node:path";
import { moveToSmallVolume, volumeOf } from "../engine/disk-faults.ts";
import type { Lesson } from "../lesson.ts";

/** The file is beside the data directory, like core dumps, logs and images on real machines. */
const FILLER_FILE = "core.4711";

export const diskFull: Lesson = {
  name: "disk-full",
  title: "A member's disk is full",
  see: "An etcd member exits with `no space left on device`. A Cairn member keeps running but cannot write to its log. The other members continue.",
  diagnose: ["cairn doctor", "On m2: df -h /var/lib/etcd/default", "cairn lab member logs m2"],
  fix: [
    "Find the largest files on that volume and delete those that do not belong to etcd: du -xah DIRECTORY | sort -rh | head",
    "Start the member on m2: cairn member start --apply",
  ],
  verify: "df -h   # more than 20 % free; etcdctl endpoint health --cluster",
  takeaway: "Give etcd a dedicated volume, and alert at 80 %. Never delete files below its data directory.",
  node: "m2",
  expected: ["disk.full"],
  needsIsolation: true,
  inject: async (lab) => {
    const volume = await moveToSmallVolume(lab, "m2");
    // dd writes until the volume is full, so it is expected to fail.
    const file = join(volume, FILLER_FILE);
    execFileSync("sh", ["-c", `dd if=/dev/zero of='${file}' bs=64k 2>/dev/null; true`]);
    await lab.work("writes", {
      kind: "writes",
      clients: 4,
      valueBytes: 16_000,
      keys: 2000,
      prefix: "/lab/fill/",
    });
  },
  byHand: {
    cause: "disk",
    what: "the core dump that filled the volume was deleted",
    do: async (lab) => {
      await lab.ask({ op: "end", id: "writes" });
      rmSync(join(volumeOf(lab, "m2"), FILLER_FILE), { force: true });
    },
    isDone: async (lab) => !existsSync(join(volumeOf(lab, "m2"), FILLER_FILE)),
  },
  solve: async (lab) => {
    await diskFull.byHand!.do(lab);
    await lab.member("restart", "m2");
  },
};
