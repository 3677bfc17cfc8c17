// A member was added as a learner, as recommended, but never promoted.
import type { Lesson } from "../lesson.ts";

export const learnerLeft: Lesson = {
  name: "learner-left",
  title: "A new member was never promoted",
  see: "Three members are running, but losing one voter stops the cluster.",
  diagnose: ["cairn doctor", "etcdctl member list -w table   # IS LEARNER is true"],
  fix: ["On m3: cairn member join --apply"],
  verify: "etcdctl member list -w table   # no learner",
  takeaway: "A learner replicates all data but does not vote. Promotion is the last step of adding a member.",
  expected: ["learner.left"],
  inject: async (lab) => {
    await lab.replaceMember("m3", true);
    const hasJoined = async (): Promise<boolean> => {
      const { members } = await lab.with(({ cluster }) => cluster.memberList(), "m1", "m2");
      return members.every(({ name }) => name !== "");
    };
    await lab.until(hasJoined, "the learner to join");
  },
  healed: {
    holds: (lab) =>
      lab.with(
        async ({ cluster }) => !(await cluster.memberList()).members.some(({ isLearner }) => isLearner),
      ),
    otherwise: "the cluster still has a learner",
  },
  solve: (lab) =>
    lab.with(async ({ cluster }) => {
      const { members } = await cluster.memberList();
      const learner = members.find(({ isLearner }) => isLearner);
      if (learner !== undefined)
        await lab.until(
          async () => (await cluster.memberPromote(learner.id)) !== undefined,
          "the learner to be promoted",
        );
    }),
};
