// Asks the other members for the values and entries that this member cannot read. Only connected members are asked,
// because a connection shows that they have the same lineage. The caller verifies the responses.
import { EMPTY } from "../../../base/bytes.ts";
import type { ClusterMember } from "../../../core/cluster/membership.ts";
import { encodeSummary } from "../../../core/cluster/term-history.ts";
import { NO_SLOT } from "../../../core/mvcc/contract.ts";
import type { Copy, Wanted } from "../../network/transport.ts";
import { requestTimeoutMillis } from "../../options.ts";
import type { Replica } from "../../replica.ts";
import { EtcdFault } from "../../requests/fault.ts";
import { appliedHistory } from "./serve-copies.ts";

/** A member that is "unable" runs, but can only send its data as a whole. */
export type Reply = Copy | { readonly state: "silent" | "unable"; readonly bytes: Uint8Array };

const SILENT: Reply = { state: "silent", bytes: EMPTY };
const UNABLE: Reply = { state: "unable", bytes: EMPTY };

type Asker = Pick<Replica, "engine" | "membership" | "network" | "options" | "store" | "stopped">;

/** Lasts for one attempt at one file, so that a member that does not respond delays it only once. */
export class CopyFetcher {
  readonly #asker: Asker;
  readonly #others: readonly ClusterMember[];
  readonly #timeoutMillis: number;
  readonly #failed = new Map<ClusterMember["id"], Reply>();

  /** The first attempt has a short timeout, because clients may be waiting. */
  constructor(asker: Asker, members: readonly ClusterMember[], isFirst: boolean) {
    this.#asker = asker;
    this.#others = members.filter(({ id }) => id !== asker.membership.localId);
    this.#timeoutMillis = isFirst ? asker.options.electionMillis : requestTimeoutMillis(asker.options);
  }

  /** Returns, for each item, the replies of all other members. */
  async fetch(wanted: readonly Wanted[]): Promise<Reply[][]> {
    const replies = await Promise.all(this.#others.map((member) => this.#ask(member, wanted)));
    return wanted.map((_, i) => replies.map((ofMember) => ofMember[i]!));
  }

  async #ask(member: ClusterMember, wanted: readonly Wanted[]): Promise<Reply[]> {
    const { peers, transport } = this.#asker.network;
    const known = transport.activeSince(member.id) === undefined ? SILENT : this.#failed.get(member.id);
    if (known !== undefined) return wanted.map(() => known);
    const summary = appliedHistory(this.#asker);
    const history = summary === undefined ? EMPTY : encodeSummary(summary);
    let failure = SILENT;
    try {
      const copies = await peers.copies(member.peerUrls, { history, wanted }, this.#timeoutMillis);
      if (copies !== undefined) return copies;
      failure = UNABLE;
      const replies: Reply[] = [];
      for (const item of wanted) replies.push(await this.#askAsClient(member, item));
      return replies;
    } catch (error) {
      if (!(error instanceof EtcdFault)) throw error;
      this.#failed.set(member.id, failure);
      return wanted.map(() => failure);
    }
  }

  /** etcd's peer protocol has no request for a value. */
  async #askAsClient({ clientUrls }: ClusterMember, item: Wanted): Promise<Reply> {
    const { engine, network, store, stopped } = this.#asker;
    if (item.kind === "entry") return UNABLE;
    const slot = store.slotAt(item.main, item.sub);
    // etcd sends no log summary, so only a common leader shows that the histories agree.
    if (slot === NO_SLOT || engine.leader === 0n || stopped) return SILENT;
    const revision = Math.max(item.main, store.compactedRevision);
    return await network.peers.value(
      clientUrls,
      { key: store.keyOf(slot), main: item.main, revision },
      this.#timeoutMillis,
    );
  }
}
