// Keeps the transport's list of peers equal to the membership, and reports how long each peer has been connected.
import type { MemberId } from "../../base/brand.ts";
import type { ClusterMember, MemberChange, Membership } from "../../core/cluster/membership.ts";
import type { Transport } from "./transport.ts";

export class Peers {
  readonly #transport: Transport;
  readonly #membership: Membership;
  /** Peers that were added to the transport. */
  readonly #added = new Set<MemberId>();
  readonly #skippedUrls: readonly string[];

  /** No connection is made to a member that has only `skippedUrls`. */
  constructor(transport: Transport, membership: Membership, skippedUrls: readonly string[] = []) {
    this.#skippedUrls = skippedUrls;
    this.#transport = transport;
    this.#membership = membership;
  }

  /**
   * Adds and removes peers after a start or a restored snapshot. A member that has applied nothing yet uses
   * `initial`.
   */
  sync(initial: readonly ClusterMember[] = []): void {
    const members = this.#membership.contacts();
    const known = members.length > 0 ? members : initial;
    const ids = new Set(known.map(({ id }) => id));
    for (const id of this.#added) if (!ids.has(id)) this.#remove(id);
    for (const { id, peerUrls } of known) this.#add(id, peerUrls);
  }

  /** Called after a membership change is applied. */
  changed(change: MemberChange): void {
    if (this.#membership.remembered.length > 0) {
      this.sync();
      return;
    }
    switch (change.kind) {
      case "add":
        this.#add(change.member.id, change.member.peerUrls);
        break;
      case "update":
        if (change.id !== this.#membership.localId) this.#transport.updatePeer(change.id, change.peerUrls);
        break;
      case "remove":
        this.#remove(change.id);
        break;
      case "promote":
        break;
    }
  }

  /** Whether messages have arrived from this member without interruption since the given time. */
  isConnectedSince(id: MemberId, since: number): boolean {
    const active = this.#transport.activeSince(id);
    return active !== undefined && active < since;
  }

  /** How many members have been connected since the given time, including this one. */
  connectedSince(since: number): number {
    const members = this.#membership.members();
    const { localId } = this.#membership;
    return members.filter(({ id }) => id === localId || this.isConnectedSince(id, since)).length;
  }

  #add(id: MemberId, peerUrls: readonly string[]): void {
    if (id === this.#membership.localId) return;
    if (peerUrls.length > 0 && peerUrls.every((url) => this.#skippedUrls.includes(url))) {
      if (this.#added.has(id)) this.#remove(id);
      return;
    }
    if (this.#added.has(id)) this.#transport.updatePeer(id, peerUrls);
    else this.#transport.addPeer(id, peerUrls);
    this.#added.add(id);
  }

  #remove(id: MemberId): void {
    if (this.#added.delete(id)) this.#transport.removePeer(id);
  }
}
