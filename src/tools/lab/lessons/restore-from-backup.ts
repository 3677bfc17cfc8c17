// The learner takes a backup, and then all three members lose their data. The restore loses every later write.
import { existsSync } from "node:fs";
import { MEMBER_NAMES, memberPaths, NODE_PATHS, paths } from "../../lab-state/layout.ts";
import { askDoctor, healthCommand, kubectlFails, verifySteps } from "../course.ts";
import { backUp, operate } from "../engine/backup.ts";
import { labCommand } from "../engine/environment.ts";
import type { Lab } from "../engine/lab.ts";
import { acknowledge, acknowledged, writtenUntil } from "../engine/ledger.ts";
import type { Lesson, Setting, Step, Text } from "../lesson.ts";

const on = "m1";
const SAVE = `etcdctl snapshot save ${NODE_PATHS.backup}`;
const RESTORE = `cairn restore ${NODE_PATHS.backup}`;

export const restoreFromBackup: Lesson = {
  name: "restore-from-backup",
  title: "All three data disks are lost, and only a backup is left",
  text,
  takeaway:
    "A restore loses every write since the backup, so it is the last resort. Take backups often, and keep them off the nodes. If one member has survived, use its data: see the lesson restore-from-survivor. On real machines, one command makes all the steps that you have made: cairn restore FILE --ssh m1,m2,m3 --apply",
  expected: ["member.wiped", "quorum.lost"],
  needsIsolation: true,
  apiServerVia: on,
  prelude: backUp,
  inject: async (lab) => {
    const revision = await backupRevision(lab);
    await lab.moreWrites();
    const saved = await lab.with((client) => writtenUntil(client, revision));
    await Promise.all(MEMBER_NAMES.map((name) => lab.wipe(name)));
    const { ledger, destroyed } = paths(lab.directory);
    const writes = acknowledged(ledger);
    // The response to one more write may be on its way.
    for (const number of [...writes, writes.at(-1)! + 1])
      if (!saved.has(number)) acknowledge(destroyed, number);
  },
  solve: async (lab) => {
    await operate(lab, on, [...RESTORE.split(" "), "--apply"]);
    for (const name of ["m2", "m3"]) await operate(lab, name, ["cairn", "member", "join", "--apply"]);
  },
};

async function backupRevision(lab: Lab): Promise<number> {
  if (!existsSync(memberPaths(lab.directory, on).backup))
    throw new Error(
      `without a backup, all data would be lost. First run: ${labCommand(lab.directory)} shell ${on} ${SAVE}`,
    );
  const status = await operate(lab, on, [
    "etcdutl",
    "snapshot",
    "status",
    NODE_PATHS.backup,
    "--write-out=json",
  ]);
  return (JSON.parse(status) as { revision: number }).revision;
}

function text(setting: Setting): Text {
  const { hasApiServer } = setting;
  const write = (name: string): string =>
    hasApiServer ? `kubectl create configmap ${name}` : `etcdctl put /shop/${name} paid`;
  const join = (node: string): Step => ({
    text: `Let ${node} join the restored cluster. It fetches the data from there.`,
    on: node,
    command: "cairn member join --apply",
  });
  return {
    see: "The cluster is still healthy. You take a backup, and then all three members lose their data directories. The backup is on another volume of m1.",
    begin: [
      { text: "Write something that the backup will have.", on, command: write("before-backup") },
      { text: "Take the backup.", on, command: SAVE, shows: "Snapshot saved" },
      { text: "Write something that it will not have.", on, command: write("after-backup") },
      { text: "Lose the three disks.", command: "cairn lab break" },
      ...(hasApiServer ? [kubectlFails(on)] : []),
      { text: "Check the member on m1.", on, command: healthCommand(setting), shows: "is unhealthy" },
      askDoctor(
        on,
        "member.wiped",
        "It waits up to a minute for members that are down. It sees only this node, and asks about the others before it advises a restore. The hints show a shorter way.",
      ),
    ],
    diagnose: [
      ...MEMBER_NAMES.map((node, at) => ({
        text:
          at === 0
            ? "Before a restore, make sure that no member has data, which would be newer than the backup."
            : `Look on ${node} too.`,
        on: node,
        command: `ls ${NODE_PATHS.data}`,
        shows: "No such file or directory",
      })),
      {
        text: "Check that the backup is readable.",
        on,
        command: `etcdutl snapshot status ${NODE_PATHS.backup} -w table`,
        shows: "REVISION",
      },
    ],
    fix: [
      { text: "Read the plan of the restore. Without --apply, nothing is changed.", on, command: RESTORE },
      {
        text: `Restore the backup on m1 only, which starts as a cluster of one.${hasApiServer ? " The API servers need a restart after a restore, which the lab does for you." : ""}`,
        on,
        command: `${RESTORE} --apply`,
      },
      join("m2"),
      join("m3"),
    ],
    verify: verifySteps(setting, on, {
      text: "See which of your writes is gone.",
      on,
      command: hasApiServer ? "kubectl get configmaps" : "etcdctl get --prefix /shop/",
      shows: "before-backup",
      lacks: "after-backup",
    }),
  };
}
