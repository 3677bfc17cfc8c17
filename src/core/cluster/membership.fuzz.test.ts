// Goal: committed membership changes are accepted and applied as etcd does, so that all members agree, and a removed id
// never returns. Method: generated changes over a few ids and URLs, compared with a list, with restores in between.
import assert from "node:assert/strict";
import { test } from "node:test";
import { clusterId, type MemberId, memberId } from "../../base/brand.ts";
import { type EtcdError, errors } from "../../base/errors.ts";
import { forEachSeed } from "../../sim/testing/seeds.ts";
import { type ClusterMember, type MemberChange, Membership } from "./membership.ts";

const LEARNERS_MAX = 2;

class Model {
  members: ClusterMember[] = [];
  readonly removed: MemberId[] = [];

  /** Applies the change to the member `wanted.id`, unless it returns an error. */
  change(kind: MemberChange["kind"], wanted: ClusterMember): EtcdError | undefined {
    const known = this.members.find(({ id }) => id === wanted.id);
    const others = this.members.filter((each) => each !== known);
    const { peerUrls } = wanted;
    if (this.removed.includes(wanted.id) || (known === undefined && kind !== "add"))
      return errors.memberNotFound;
    if (kind === "add" && known !== undefined) return errors.memberExist;
    if (kind === "promote" && !known!.isLearner) return errors.memberNotLearner;
    const isTaken = others.some((each) => each.peerUrls.some((url) => peerUrls.includes(url)));
    if ((kind === "add" || kind === "update") && isTaken) return errors.peerUrlExist;
    const learners = [...others, wanted].filter(({ isLearner }) => isLearner);
    if (kind === "add" && learners.length > LEARNERS_MAX) return errors.tooManyLearners;
    if (kind === "remove") this.removed.push(wanted.id);
    else
      others.push(
        { add: wanted, promote: { ...known!, isLearner: false }, update: { ...known!, peerUrls } }[kind],
      );
    this.members = others.sort((a, b) => Number(a.id - b.id));
    return undefined;
  }
}

test("every sequence of membership changes has the errors and the members of the model", async () => {
  await forEachSeed({ short: 15, long: 500 }, (random) => {
    const membership = new Membership(clusterId(9n), memberId(1n), LEARNERS_MAX);
    const model = new Model();
    const url = (): string => `http://host${random.below(14)}:2380`;
    for (let step = 0; step < 50; step++) {
      const id = memberId(BigInt(random.between(1, 7)));
      const member = {
        id,
        peerUrls: [url(), url()],
        isLearner: random.once(2),
        name: `m${step}`,
        clientUrls: [],
      };
      const kind = random.pick(["add", "add", "add", "update", "update", "promote", "remove"] as const);
      const change: MemberChange = kind === "add" ? { kind, member } : { ...member, kind };
      const error = membership.validate(change);
      assert.equal(error, model.change(kind, member));
      if (error === undefined) membership.apply(change);
      if (random.once(10)) {
        const [members, removed] = [membership.members(), membership.removed];
        membership.apply({ kind: "add", member: { ...member, id: memberId(8n) } });
        membership.apply({ kind: "remove", id: memberId(9n) });
        membership.restore(members, removed, undefined);
      }
      assert.deepEqual([membership.members(), membership.removed], [model.members, model.removed.toSorted()]);
      assert.deepEqual(
        membership.voters,
        model.members.filter(({ isLearner }) => !isLearner),
      );
    }
  });
});
