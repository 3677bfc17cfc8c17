// Some bytes of one member's database have changed, and no checksum shows it. On etcd a disk error is enough; on Cairn it
// takes a bug, or a memory error before the checksum was computed.
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { MEMBER_NAMES, memberPaths } from "../../lab-state/layout.ts";
import { forgeValue } from "../engine/data-faults.ts";
import { fill } from "../engine/fill.ts";
import type { Lab } from "../engine/lab.ts";
import type { Lesson } from "../lesson.ts";

const PREFIX = "/lab/valuable/";
const RIGHT = "x".repeat(64);
const WRONG = "y".repeat(64);

export const corruptData: Lesson = {
  name: "corrupt-data",
  title: "One member's data differs from that of the others",
  see: "The same read returns different results on different members, or one member refuses to serve requests.",
  diagnose: [
    "cairn doctor",
    "etcdctl endpoint hashkv --cluster -w table   # one hash differs",
    "etcdctl alarm list",
  ],
  fix: [
    "Two members agree, and the values on m2 are wrong. Tell the doctor which copy is right: cairn doctor --keep m1",
    "On m2, see what would be lost: cairn member join",
    "On m2, discard its copy and fetch the data from the others: cairn member join --accept-loss --apply",
  ],
  verify: "etcdctl endpoint hashkv --cluster -w table   # equal hashes",
  takeaway:
    "You can find this only by comparing the members, which etcd does not do by default. No checksum shows which copy is right, so you have to decide.",
  node: "m2",
  decision: "--keep m1",
  expected: ["data.hash-differs", "data.corrupt-alarm"],
  inject: async (lab) => {
    await lab.with((client) => fill(client, { prefix: PREFIX, values: 50, valueBytes: RIGHT.length }));
    await lab.with(({ kv }) => kv.get(PREFIX), "m2");
    await (lab.state.etcd === "" ? changeCairn : changeEtcd)(lab, memberPaths(lab.directory, "m2").data);
    await lab.member("start", "m2").catch(() => undefined);
  },
  healed: {
    holds: async (lab) => {
      const hashes = await Promise.all(
        MEMBER_NAMES.map((name) => lab.with((client) => hashOf(client, lab), name)),
      );
      return new Set(hashes).size === 1;
    },
    otherwise: "the members' data still differs",
  },
  solve: async (lab) => {
    await lab.replaceMember("m2");
    await lab.with(async ({ maintenance }) => void (await maintenance.alarmDisarm()));
  },
};

/** Hash all members at the same revision, because the check's own writes would change the hashes. */
async function hashOf({ maintenance }: ReturnType<Lab["client"]>, lab: Lab): Promise<number> {
  const revisions = await Promise.all(
    MEMBER_NAMES.map((name) =>
      lab.with(async (one) => (await one.maintenance.status()).header!.revision, name),
    ),
  );
  return (await maintenance.hashKv(Math.min(...revisions))).hash;
}

/** etcd's database stores values verbatim. Its WAL is not modified. */
async function changeEtcd(lab: Lab, directory: string): Promise<void> {
  await lab.member("stop", "m2");
  const path = join(directory, "member", "snap", "db");
  writeFileSync(path, readFileSync(path, "latin1").replaceAll(RIGHT, WRONG), "latin1");
}

async function changeCairn(lab: Lab, directory: string): Promise<void> {
  await lab.moreWrites();
  await lab.member("kill", "m2");
  forgeValue(directory, RIGHT);
  // Otherwise the member would notice the difference, and refuse to start.
  lab.changeFlags("m2", { "feature-gates": "InitialCorruptCheck=false" });
}
