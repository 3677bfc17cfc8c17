// One bit of a value flips on a member's disk. The member fetches the value from the others, and only the disk is left
// for the operator.
import { existsSync, rmSync } from "node:fs";
import { historyPath } from "../../../member/damage/repair/repair-history.ts";
import { memberPaths } from "../../lab-state/layout.ts";
import { flipValue } from "../engine/data-faults.ts";
import type { Lab } from "../engine/lab.ts";
import type { Lesson } from "../lesson.ts";

const KEY = "/lab/balance";
const VALUE = "1000000 euros";

export const flippedBit: Lesson = {
  name: "flipped-bit",
  title: "A bit flips on one member's disk, and the member repairs it",
  see: "No request fails, and there is no alarm. Only the log and the metrics of one member show that something happened.",
  diagnose: [
    "cairn doctor",
    "On m2: journalctl -u etcd | grep damaged   # found, then repaired",
    "On m2: grep -a -o '[0-9]* euros' /var/lib/etcd/default/member/cairn/*.damaged   # what the disk returned",
    `etcdctl get ${KEY}   # what clients get`,
  ],
  fix: [
    "The data is already repaired: m2 has fetched the value from the others, and has set the damaged file aside.",
    "Look for disk and memory errors with dmesg and smartctl, and replace what is failing.",
    "In the lab: cairn lab repair disk",
  ],
  verify: "cairn doctor   # compares the members' hashes at one revision",
  takeaway:
    "A checksum shows which copy is wrong, so Cairn repairs it as long as another member has an intact copy. A single member needs a backup.",
  node: "m2",
  expected: ["data.repaired"],
  impossible: (etcd) =>
    etcd === "" ? undefined : "etcd has no checksums of values; see the lesson corrupt-data",
  inject: async (lab) => {
    await lab.with(({ kv }) => kv.put(KEY, VALUE), "m2");
    await lab.moreWrites();
    // A running member would still have the value in its cache.
    await lab.member("stop", "m2");
    flipValue(dataOf(lab), VALUE);
    await lab.member("start", "m2");
    await lab.until(async () => (await hasValue(lab)) && hasRepaired(lab), "m2 to repair the value");
  },
  healed: {
    holds: hasValue,
    otherwise: "m2 does not serve the right value of the damaged key",
  },
  byHand: {
    cause: "disk",
    what: "the member's disk was replaced, and its repair counter was reset",
    do: async (lab) => {
      await lab.member("stop", "m2");
      rmSync(historyPath(dataOf(lab)), { force: true });
      await lab.member("start", "m2");
    },
    isDone: async (lab) => !hasRepaired(lab),
  },
};

function dataOf(lab: Lab): string {
  return memberPaths(lab.directory, "m2").data;
}

function hasRepaired(lab: Lab): boolean {
  return existsSync(historyPath(dataOf(lab)));
}

async function hasValue(lab: Lab): Promise<boolean> {
  const { kvs } = await lab.with(({ kv }) => kv.get(KEY), "m2");
  return kvs.some(({ value }) => Buffer.from(VALUE).equals(value));
}
