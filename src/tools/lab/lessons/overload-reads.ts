// A client lists all keys without pagination, repeatedly.
import { askDoctor, GET_NODES, healthCommand, verifySteps } from "../course.ts";
import { fill } from "../engine/fill.ts";
import { stopClient } from "../engine/repairs.ts";
import { READER } from "../engine/work-kinds.ts";
import type { Lesson, Setting, Step, Text } from "../lesson.ts";

const OBJECTS = { prefix: "/lab/objects/", values: 3000, valueBytes: 10_000 };
const on = "m1";
const IN_KUBERNETES = "In Kubernetes you would find it in the API server's audit log, and scale it to zero.";

export const overloadReads: Lesson = {
  name: "overload-reads",
  title: "A client overloads a member by reading all keys",
  text,
  takeaway:
    "A list costs as much as all the values in it, and a health check does not show that. Find the client, and make it read in pages, or watch.",
  expected: ["read.big", "load.apply-slow"],
  apiServerVia: on,
  isHeavy: true,
  // A fast machine serves these reads within the default of 300 ms, and would not log them.
  flags: { "warning-unary-request-duration": "50ms" },
  inject: async (lab) => {
    await lab.with((client) => fill(client, OBJECTS));
    await lab.work("reads", { kind: "big-reads", clients: 6, prefix: OBJECTS.prefix, via: [on] }, on);
  },
  byHand: stopClient("reads", "the client that lists everything was stopped"),
};

function text(setting: Setting): Text {
  const { isEtcd, hasApiServer, isIsolated } = setting;
  const kubectl: Step = {
    text: isEtcd
      ? "kubectl still gets an answer, because this database is small. With reads of gigabytes, etcd can run out of memory, and kubectl then times out."
      : "kubectl gets its answer: Cairn has absorbed the fault. etcd would answer too at this size, but reads of gigabytes can exhaust its memory.",
    on,
    command: GET_NODES,
    shows: "Ready",
  };
  return {
    see: `A client reads 30 MB from m1 again and again, which keeps that member's CPU busy. ${
      isEtcd
        ? "etcd builds each response in memory, and takes hundreds of megabytes. Other requests succeed, but compete with these for the CPU."
        : "Cairn sends the large responses in slices, and serves other requests in between. etcd would build each response in memory, and take hundreds of megabytes."
    }`,
    begin: [
      ...(hasApiServer ? [kubectl] : []),
      {
        text: "A health check passes, so it cannot find this fault.",
        on,
        command: healthCommand(setting),
        shows: "is healthy",
      },
      askDoctor(on, "read.big"),
    ],
    diagnose: [
      {
        text: "See how much CPU time and memory (RES) the member takes, and what else is busy.",
        on,
        command: "top -bn1",
        shows: "%CPU",
      },
      {
        text: "Find a response of more than 10 MB in the member's log. The line names the client as `remote`.",
        on,
        command: "journalctl -u etcd | grep -E 'response size.:[0-9]{8}' | tail -n 1",
        shows: "KV/Range",
      },
      {
        text: "Count the keys that each of these reads returns. Each has a value of 10 kB.",
        on,
        command: `etcdctl get --prefix ${OBJECTS.prefix} --count-only -w fields`,
        shows: `"Count" : ${OBJECTS.values}`,
      },
    ],
    fix: isIsolated
      ? [
          {
            text: "Find the client. It is the other busy process of this node.",
            on,
            command: "ps -eo pid,pcpu,comm --sort=-pcpu",
            shows: READER,
          },
          { text: `Stop it. ${IN_KUBERNETES}`, on, command: `pkill -x ${READER}` },
        ]
      : [
          {
            text: `Stop the client. ${IN_KUBERNETES} Here the lab does that.`,
            command: "cairn lab repair client",
            shows: "was stopped",
          },
        ],
    verify: verifySteps(setting, on),
  };
}
