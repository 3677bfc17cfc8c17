// A member was removed from the cluster, but is still being started.
import type { Lesson } from "../lesson.ts";

export const memberRemoved: Lesson = {
  name: "member-removed",
  title: "A removed member is still being started",
  see: "`member list` shows two members, and a third process exits at every start: `the member has been permanently removed from the cluster`.",
  diagnose: ["cairn doctor", "On m1: etcdctl member list -w table", "cairn lab member logs m2"],
  fix: [
    "If the removal was intended, disable the member and delete its data directory.",
    "To have three members again, run on m2: cairn member join --apply",
  ],
  verify: "etcdctl member list -w table   # three started members",
  takeaway: "`member remove` is final: the member's directory can never be used again.",
  node: "m2",
  expected: ["member.removed-runs"],
  inject: async (lab) => {
    await lab.with(
      async ({ cluster }) => {
        const { members } = await cluster.memberList();
        const { id } = members.find(({ name }) => name === "m2")!;
        await lab.until(
          async () => (await cluster.memberRemove(id)) !== undefined,
          "the member to be removed",
        );
      },
      "m1",
      "m3",
    );
    await lab
      .until(async () => !(await lab.members()).find(({ name }) => name === "m2")!.isRunning, "m2 to exit")
      .catch(() => undefined);
    await lab.member("start", "m2").catch(() => undefined);
  },
  solve: (lab) => lab.replaceMember("m2"),
};
