// A member was started with the data directory of another cluster.
import { awaitMember } from "../engine/readiness.ts";
import type { Lesson } from "../lesson.ts";

export const otherCluster: Lesson = {
  name: "other-cluster",
  title: "A member's directory belongs to another cluster",
  see: "One member is running and responds, but is not connected to the others: `cluster ID mismatch`.",
  diagnose: ["cairn doctor", "etcdctl endpoint status -w json   # cluster_id differs"],
  fix: ["On m2, discard the other cluster's data and join again: cairn member join --apply"],
  verify: "etcdctl endpoint status --cluster -w table   # three members, one leader",
  takeaway:
    "A copied or old data directory keeps the ID of its original cluster. A member with an empty directory gets the ID from its peers.",
  node: "m2",
  // Clients avoid m2, because no repair could merge writes that two clusters have acknowledged.
  clientVia: ["m1", "m3"],
  expected: ["member.cluster-id"],
  inject: async (lab) => {
    await lab.wipe("m2");
    const right = lab.readFlags("m2");
    lab.changeFlags("m2", {
      "initial-cluster": `m2=${right["initial-advertise-peer-urls"]}`,
      "initial-cluster-state": "new",
      "initial-cluster-token": "another-cluster",
    });
    await lab.member("start", "m2");
    await awaitMember(lab, "m2");
    lab.changeFlags("m2", right);
  },
  solve: (lab) => lab.replaceMember("m2"),
};
