// A member's volume is full, because of another program's file.

import { rmSync, statfsSync } from "node:fs";
import { join } from "node:path";
import { execFileSync } from "../../../node/programs.ts";
import { askDoctor, GET_NODES, healthCommand, kubectlFails, verifySteps } from "../course.ts";
import { moveToSmallVolume, volumeOf } from "../engine/disk-faults.ts";
import { fill } from "../engine/fill.ts";
import type { Lab } from "../engine/lab.ts";
import type { Lesson, Setting, Step, Text } from "../lesson.ts";

/** The file is beside the data directory, like core dumps, logs and images on real machines. */
const FILLER_FILE = "core.4711";
/** A member first uses the space that it has preallocated. All rounds together fit into the repaired volume. */
const ROUND = { prefix: "/lab/fill/", values: 64, valueBytes: 16_000 };
const ROUNDS_MAX = 32;
const FREE_SHARE_MIN = 0.1;
const on = "m2";

export const diskFull: Lesson = {
  name: "disk-full",
  title: "A member's disk is full",
  text,
  takeaway: "Give etcd a dedicated volume, and alert at 80 %. Never delete files below its data directory.",
  node: on,
  apiServerVia: on,
  expected: ["disk.full"],
  needsIsolation: true,
  inject: async (lab) => {
    const volume = await moveToSmallVolume(lab, on);
    await lab.makeLeader("m1");
    fillUp(volume);
    for (let round = 0; round < ROUNDS_MAX && !(await hasFailed(lab)); round++)
      await lab.with((client) => fill(client, ROUND), "m1");
    await lab.until(() => hasFailed(lab), "m2 to run out of space");
    // Cairn deletes its reserve when the disk is full.
    await lab.moreWrites();
    fillUp(volume);
  },
  byHand: {
    cause: "disk",
    what: "the core dump that filled the volume was deleted",
    do: async (lab) => {
      rmSync(join(volumeOf(lab, on), FILLER_FILE), { force: true });
      await lab.member("start", on);
    },
    isDone: async (lab) => {
      const { bavail, blocks } = statfsSync(volumeOf(lab, on));
      return bavail > FREE_SHARE_MIN * blocks;
    },
  },
};

/** dd writes until the volume is full, so it is expected to fail. */
function fillUp(volume: string): void {
  execFileSync("sh", ["-c", 'dd if=/dev/zero bs=64k >> "$0" 2> /dev/null; true', join(volume, FILLER_FILE)]);
}

/** etcd exits, and Cairn reports an error. */
async function hasFailed(lab: Lab): Promise<boolean> {
  if (lab.state.etcd !== "") return !(await lab.members()).find(({ name }) => name === on)!.isRunning;
  const { errors } = await lab.with(({ maintenance }) => maintenance.status(), on);
  return errors.length > 0;
}

function text(setting: Setting): Text {
  const { isEtcd, hasApiServer } = setting;
  const absorbed: Step = {
    text: "kubectl works: Cairn has absorbed the fault, and m2 serves from memory. etcd would have exited, and kubectl would hang, because the API server uses only this member.",
    on,
    command: GET_NODES,
    shows: "Ready",
  };
  const kubectl = isEtcd ? kubectlFails(on) : absorbed;
  const start: Step = { text: "Start the member.", on, command: "cairn member start --apply" };
  return {
    see: isEtcd
      ? "etcd on m2 has exited with `no space left on device`. The other two members still have a quorum."
      : "The member on m2 cannot write its log. It keeps running, where etcd would exit, and its health check reports NOSPACE, as for a full quota. Only the other two members store the writes. One more failure would stop the cluster.",
    begin: [
      ...(hasApiServer ? [kubectl] : []),
      { text: "Check the member on m2.", on, command: healthCommand(setting), shows: "is unhealthy" },
      askDoctor(
        on,
        "disk.full",
        "It also reports disk.kind, because the lab's small volume is a tmpfs; ignore that.",
      ),
    ],
    diagnose: [
      { text: "See how full etcd's volume is.", on, command: "df -h /var/lib/etcd", shows: "100%" },
      {
        text: "Find what takes the space. Only the directory `default` belongs to etcd.",
        on,
        command: "du -sh /var/lib/etcd/*",
        shows: FILLER_FILE,
      },
    ],
    fix: [
      {
        text: `Delete the core dump.${isEtcd ? "" : " The member then catches up by itself, without a restart."}`,
        on,
        command: `rm /var/lib/etcd/${FILLER_FILE}`,
      },
      ...(isEtcd ? [start] : []),
    ],
    verify: verifySteps(setting, on),
  };
}
