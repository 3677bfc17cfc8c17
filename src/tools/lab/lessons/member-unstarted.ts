// A fourth member was added but never started, so the quorum is now three of four.
import type { ServiceClient } from "../../../client/services/service-client.ts";
import type { Lesson } from "../lesson.ts";

export const memberUnstarted: Lesson = {
  name: "member-unstarted",
  title: "A member was added and never started",
  see: "`member list` has a line without a name. The cluster works, but no longer tolerates the loss of a member.",
  diagnose: ["cairn doctor", "etcdctl member list -w table   # one member is `unstarted`"],
  fix: ["Run `cairn member join --apply` on its node, or remove it: cairn member remove ID --apply"],
  verify: "etcdctl member list -w table   # every member is started",
  takeaway:
    "Every listed member counts towards the quorum, started or not. Add members as learners: they have no vote until they are promoted.",
  expected: ["member.unstarted"],
  inject: (lab) =>
    lab.with(async ({ cluster }) => {
      const peerUrls = ["http://127.0.0.1:1"];
      await lab.until(
        async () => (await cluster.memberAdd(peerUrls)) !== undefined,
        "a fourth member to be added",
      );
    }),
  healed: {
    holds: async (lab) => (await lab.with(unstarted)).length === 0,
    otherwise: "the cluster still lists a member that has never started",
  },
  solve: (lab) =>
    lab.with(async (client) => {
      for (const id of await unstarted(client)) await client.cluster.memberRemove(id);
    }),
};

async function unstarted({ cluster }: ServiceClient): Promise<bigint[]> {
  const { members } = await cluster.memberList();
  return members.filter(({ name }) => name === "").map(({ id }) => id);
}
