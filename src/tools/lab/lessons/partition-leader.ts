// A firewall separates the leader from the other members. Clients still reach all three.
import { MEMBER_NAMES } from "../../lab-state/layout.ts";
import { askDoctor, healthCommand, kubectlFails, verifySteps } from "../course.ts";
import { cutOff, DELETE_RULE, openFirewall } from "../engine/firewall.ts";
import type { Lesson, Setting, Step, Text } from "../lesson.ts";

const on = "m1";

export const partitionLeader: Lesson = {
  name: "partition-leader",
  title: "The leader is cut off from the other members",
  text,
  takeaway:
    "The majority elects a new leader automatically, and a restart does not help the minority. Its clients must reach the others, so give them all endpoints.",
  expected: ["net.partition"],
  node: "m2",
  usesFirewall: true,
  apiServerVia: on,
  inject: async (lab) => {
    await lab.makeLeader(on);
    await cutOff(lab, on);
    const leaderOn = (name: string): Promise<bigint> =>
      lab.with(async ({ maintenance }) => (await maintenance.status()).leader, name);
    await lab.until(
      async () => (await leaderOn(on)) === 0n && (await lab.leader()) !== on,
      "the majority to elect a leader",
    );
  },
  byHand: openFirewall,
};

function text(setting: Setting): Text {
  const { hasApiServer, hasFirewall } = setting;
  const findRules: Step[] = [
    {
      text: "Members talk on port 2380. Try to reach that port of m1 from m2.",
      on: "m2",
      command: "timeout 3 bash -c ': < /dev/tcp/m1/2380' && echo open || echo blocked",
      shows: "blocked",
    },
    {
      text: "List the firewall rules of m1.",
      on,
      command: "nft -a list ruleset",
      shows: "tcp dport 2380 drop",
    },
    {
      text: "A link has two ends, so look on m2 too. m3 has the same rule.",
      on: "m2",
      command: "nft -a list ruleset",
      shows: "ip saddr 10.77.0.1 tcp dport 2380 drop",
    },
  ];
  return {
    see: "m1 was the leader, and can no longer reach the others. They have elected a new leader and go on. Clients of m1 time out, or get `etcdserver: no leader`.",
    begin: [
      ...(hasApiServer ? [kubectlFails(on)] : []),
      { text: "Check the member on m1.", on, command: healthCommand(setting), shows: "is unhealthy" },
      askDoctor("m2", "net.partition"),
    ],
    diagnose: [
      {
        text: "Ask all members from m2. All three respond, so none has crashed, but one has no leader.",
        on: "m2",
        command: "etcdctl endpoint status --cluster",
        shows: "etcdserver: no leader",
      },
      ...(hasFirewall ? findRules : []),
    ],
    fix: hasFirewall
      ? MEMBER_NAMES.map((node) => ({
          text:
            node === on
              ? "Delete the rule on m1, by its handle. The others can then connect to m1."
              : `m1 must also connect to ${node}, so delete the rule there.`,
          on: node,
          command: DELETE_RULE,
        }))
      : [
          {
            text: "Without namespaces and nftables, the lab imitates the firewall, so the doctor's commands cannot see it. Let the lab open it.",
            command: "cairn lab repair network",
          },
        ],
    verify: verifySteps(setting, on),
  };
}
