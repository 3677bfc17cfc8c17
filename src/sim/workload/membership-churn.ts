// An operator who changes the member list while other workloads run: adds learners and voters with empty disks,
// promotes them, changes peer URLs, and removes members, including the leader. After a lost response the operator
// checks the member list.
import { clusterId, memberId } from "../../base/brand.ts";
import { sleep } from "../../ports/clock.ts";
import {
  decodeMemberAddResponse,
  decodeMemberListResponse,
  decodeMemberPromoteResponse,
  decodeMemberRemoveResponse,
  decodeMemberUpdateResponse,
  encodeMemberAddRequest,
  encodeMemberListRequest,
  encodeMemberPromoteRequest,
  encodeMemberRemoveRequest,
  encodeMemberUpdateRequest,
  type MemberListResponse,
} from "../../wire/generated/etcdserverpb.ts";
import { SimClient } from "../client.ts";
import { countFault, leading, type SimContext, type Workload } from "../context.ts";
import type { Machine } from "../machine.ts";
import type { SeededRandom } from "../random.ts";

const ROUNDS_MAX = 3;
const PROMOTIONS_MAX = 20;
/** Members are removed only while the cluster is larger than this. */
const MEMBERS_MIN = 3;

export const membershipChurn: Workload = {
  name: "membership-churn",
  run: async (sim, random) => {
    if (sim.network === undefined || random.once(2)) return;
    // The operator mostly uses the leader, like a real client that knows all endpoints and skips isolated members.
    const operator = new Operator(sim, random, () => (random.once(4) ? undefined : leading(sim)));
    const pace = random.pick([300, 1500]);
    for (let round = 1; sim.running && round <= ROUNDS_MAX; round++) {
      await sleep(sim.clock, random.below(pace));
      const added = await operator.add(`n${round}`, `http://10.0.1.${round}:2380`, !random.once(4));
      if (added !== undefined) await operator.promote(added);
      if (random.once(2)) await operator.update(round);
      await sleep(sim.clock, random.below(pace));
      if (sim.running && random.once(2)) await operator.remove();
    }
  },
};

export class Operator {
  readonly #sim: SimContext;
  readonly #random: SeededRandom;
  readonly #client: SimClient;
  readonly #at: () => Machine | undefined;

  /** `at` is the preferred machine, if it is up. */
  constructor(sim: SimContext, random: SeededRandom, at: () => Machine | undefined = () => undefined) {
    this.#sim = sim;
    this.#at = at;
    this.#random = random;
    // An operator waits for the result of each command.
    this.#client = new SimClient(sim, Number.POSITIVE_INFINITY);
  }

  /** Adds a member named `name` and starts its machine. Undefined when the member was not added. */
  async add(name: string, url: string, isLearner: boolean): Promise<Machine | undefined> {
    const request = encodeMemberAddRequest({ peerUrls: [url], isLearner });
    await this.#client.call("Cluster/MemberAdd", request, decodeMemberAddResponse, this.#at());
    const list = await this.#list();
    const found = list?.members.find(({ peerUrls }) => peerUrls.includes(url));
    if (list === undefined || found === undefined) return undefined;
    countFault(this.#sim, isLearner ? "learner added" : "voter added");
    return this.#sim.join(name, url, {
      kind: "join",
      clusterId: clusterId(list.header!.clusterId),
      localId: memberId(found.id),
      members: list.members.map(({ id, peerUrls, name, isLearner: learns }) => ({
        id: memberId(id),
        peerUrls,
        name,
        isLearner: learns,
        clientUrls: [],
      })),
    });
  }

  async promote({ id }: Machine): Promise<void> {
    const request = encodeMemberPromoteRequest({ id });
    for (let n = 0; n < PROMOTIONS_MAX && this.#sim.running; n++) {
      const promoted = await this.#client.call(
        "Cluster/MemberPromote",
        request,
        decodeMemberPromoteResponse,
        this.#at(),
      );
      if (promoted.kind === "ok") countFault(this.#sim, "learner promoted");
      const over = promoted.kind === "error" && !promoted.error.message.endsWith("in sync with leader");
      if (promoted.kind === "ok" || over) return;
      await sleep(this.#sim.clock, this.#random.below(400));
    }
  }

  /** Changes a peer URL. The member listens there after its next start. */
  async update(round: number): Promise<void> {
    const machine = this.#random.pick(this.#sim.members);
    const url = `http://10.0.2.${round}:2380`;
    const request = encodeMemberUpdateRequest({ id: machine.id, peerUrls: [url] });
    await this.#client.call("Cluster/MemberUpdate", request, decodeMemberUpdateResponse, this.#at());
    // Completes the URL change even after the workloads have ended. Otherwise the member could be listed at a URL on
    // which it does not listen.
    const list = await this.#list(true);
    if (!list?.members.some(({ peerUrls }) => peerUrls.includes(url))) return;
    countFault(this.#sim, "member updated");
    machine.memberOptions = { ...machine.memberOptions, peerUrls: [url] };
    if (machine.on) machine.kill();
  }

  async remove(): Promise<void> {
    const { members } = this.#sim;
    if (members.length <= MEMBERS_MIN) return;
    const machine = this.#random.pick(members);
    const request = encodeMemberRemoveRequest({ id: machine.id });
    await this.#client.call("Cluster/MemberRemove", request, decodeMemberRemoveResponse, this.#at());
    const list = await this.#list();
    if (list === undefined || list.members.some(({ id }) => id === machine.id)) return;
    countFault(this.#sim, "member removed");
    // The removed member may keep running for a while without knowing of its removal.
    await sleep(this.#sim.clock, this.#random.below(3000));
    if (!machine.gone) machine.remove();
  }

  /** Lists the members. Returns undefined if the run ends before a response arrives, unless `must` is set. */
  async #list(must = false): Promise<MemberListResponse | undefined> {
    const request = encodeMemberListRequest({ linearizable: true });
    while (must || this.#sim.running) {
      const list = await this.#client.call(
        "Cluster/MemberList",
        request,
        decodeMemberListResponse,
        this.#at(),
      );
      if (list.kind === "ok") return list.response;
      await sleep(this.#sim.clock, 100);
    }
    return undefined;
  }
}
