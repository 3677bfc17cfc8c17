// The database has reached its quota, so the cluster rejects writes.
import { errors } from "../../../base/errors.ts";
import { askDoctor, healthCommand, verifySteps } from "../course.ts";
import { fill } from "../engine/fill.ts";
import type { Lesson, Setting, Step, Text } from "../lesson.ts";

const on = "m1";
const PUT = "etcdctl put /lab/history/new x";
const EXCEEDED = "database space exceeded";

export const nospace: Lesson = {
  name: "nospace",
  title: "The database has reached its quota",
  text,
  takeaway:
    "etcd keeps the alarm until it is disarmed, while Cairn clears it when there is space again. Monitor the sizes by prefix, and limit a known culprit with --prefix-quota-bytes.",
  expected: ["db.nospace"],
  flags: { "quota-backend-bytes": "16777216" },
  inject: async (lab) => {
    // Small values leave the loop its share of the reserve, and the other prefixes theirs.
    const history = { prefix: "/lab/history/", keys: 4, values: 1000, valueBytes: 50_000 };
    const refusal = await lab
      .with((client) => fill(client, history))
      .then(() => "no write was rejected", String);
    if (!refusal.includes(errors.noSpace.message)) throw new Error(`the quota was not reached: ${refusal}`);
    // The ordinary client creates keys below another prefix.
    if (lab.state.etcd === "") await lab.moreWrites();
  },
  healed: {
    holds: (lab) => lab.with(async ({ maintenance }) => (await maintenance.alarmList()).alarms.length === 0),
    otherwise: "an alarm is still raised",
  },
  solve: async (lab) => {
    await lab.compactAndDefragment();
    await lab.with(async ({ maintenance }) => void (await maintenance.alarmDisarm()));
  },
};

function text(setting: Setting): Text {
  const { isEtcd, hasApiServer } = setting;
  const command = "kubectl create configmap test";
  const kubectl: Step = isEtcd
    ? { text: "kubectl can still read, but every write fails.", on, command, shows: EXCEEDED }
    : {
        text: "kubectl can still write: Cairn has absorbed the fault, for as long as its reserve lasts. On etcd every write would fail.",
        on,
        command,
        shows: "created",
      };
  const onEtcd: Step[] = [
    {
      text: "Give the free pages back. This takes one member at a time, which serves nothing meanwhile.",
      on,
      command: "etcdctl defrag --cluster",
      shows: "Finished defragmenting",
    },
    { text: "Allow writes again.", on, command: "etcdctl alarm disarm" },
  ];
  return {
    see: `A client has updated four keys below /lab/history/ until their history filled the quota, and has then given up. ${
      isEtcd
        ? "etcd now rejects every write except deletions."
        : "Cairn rejects the writes to that prefix, and keeps a reserve for the others."
    }`,
    begin: [
      ...(hasApiServer ? [kubectl] : []),
      { text: "Write as that client did.", on, command: PUT, shows: EXCEEDED },
      { text: "Check the member on m1.", on, command: healthCommand(setting), shows: "NOSPACE" },
      askDoctor(on, "db.nospace"),
    ],
    diagnose: [
      { text: "List the alarms.", on, command: "etcdctl alarm list", shows: "NOSPACE" },
      {
        text: "Compare the size of the database with its quota.",
        on,
        command: "etcdctl endpoint status -w fields | grep DBSize",
        shows: '"DBSizeQuota" : 16777216',
      },
    ],
    fix: [
      {
        text: `Drop the history up to the current revision, which the inner command prints.${isEtcd ? "" : " Cairn then frees the space and clears the alarm by itself."}`,
        on,
        command: "etcdctl compact --physical $(etcdctl get x -w fields | grep -w Revision | tr -dc 0-9)",
        shows: "compacted revision",
      },
      ...(isEtcd ? onEtcd : []),
    ],
    verify: verifySteps(setting, on, {
      text: "The rejected write now succeeds.",
      on,
      command: PUT,
      shows: "OK",
    }),
  };
}
