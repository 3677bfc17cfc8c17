// The cluster's members, removed ids, version, downgrade job and past terms. Only committed entries may change them,
// so that all members agree.

import type { ClusterId, MemberId } from "../../base/brand.ts";
import { TextMap } from "../../base/client-maps.ts";
import { type EtcdError, errors } from "../../base/errors.ts";
import { canonicalUrl } from "../../base/ip-address.ts";
import type { TermHistory } from "./term-history.ts";

export type ClusterMember = {
  readonly id: MemberId;
  readonly peerUrls: readonly string[];
  readonly isLearner: boolean;
  /** Empty until the member has started and published its name. */
  readonly name: string;
  readonly clientUrls: readonly string[];
};

/** The order in which etcd lists members. */
export function byId(a: ClusterMember, b: ClusterMember): number {
  return a.id < b.id ? -1 : a.id > b.id ? 1 : 0;
}

export type MemberChange =
  | { readonly kind: "add"; readonly member: ClusterMember }
  | { readonly kind: "promote"; readonly id: MemberId }
  /** Before 3.5.31 and 3.6.12, etcd also overwrites `isLearner`, so a proposal must repeat it. */
  | {
      readonly kind: "update";
      readonly id: MemberId;
      readonly peerUrls: readonly string[];
      readonly isLearner?: boolean;
    }
  | { readonly kind: "remove"; readonly id: MemberId };

export type DowngradeJob = { readonly enabled: boolean; readonly targetVersion: string };

export class Membership {
  readonly clusterId: ClusterId;
  readonly localId: MemberId;
  readonly #members = new Map<MemberId, ClusterMember>();
  readonly #removed = new Set<MemberId>();
  readonly #learnersMax: number;
  /**
   * Members from the configuration or from a running cluster, used until the log contains the real
   * membership.
   */
  #expected: readonly ClusterMember[] = [];
  /** `X.Y.0`, or undefined before the leader has set it. */
  version: string | undefined = undefined;
  /**
   * The version of this member's file formats, which follows the cluster version. Undefined before 3.6, which
   * introduced storage versions.
   */
  storageVersion: string | undefined = undefined;
  downgrade: DowngradeJob = { enabled: false, targetVersion: "" };
  /** The leaderships under which the applied entries were written. Only the Raft engine records them. */
  terms: TermHistory = [];
  /**
   * The members that this member knew before its restart, until it has applied that far again. It passes through older
   * memberships meanwhile, which may lack the peers that it needs for a repair, or have old addresses for them.
   */
  remembered: readonly ClusterMember[] = [];

  constructor(clusterId: ClusterId, localId: MemberId, learnersMax: number) {
    this.clusterId = clusterId;
    this.localId = localId;
    this.#learnersMax = learnersMax;
  }

  /**
   * Sets the members to contact while this member's log is empty. Membership changes are not validated against this
   * list.
   */
  expect(members: readonly ClusterMember[]): void {
    this.#expected = members;
  }

  /** Whether the log, or a snapshot of it, has defined the members. */
  get isKnown(): boolean {
    return this.#members.size > 0;
  }

  /** Whether the cluster has one member, and no learner. */
  get isSingle(): boolean {
    return (this.#members.size || this.#expected.length) === 1;
  }

  /** Ascending by id. */
  members(): ClusterMember[] {
    const known = this.#members.size === 0 ? this.#expected : this.#members.values();
    return [...known].sort(byId);
  }

  /** The members to connect to: the current and the remembered ones. */
  contacts(): ClusterMember[] {
    const all = new Map([...this.members(), ...this.remembered].map((member) => [member.id, member]));
    return [...all.values()].filter(({ id }) => !this.#removed.has(id));
  }

  member(id: MemberId): ClusterMember | undefined {
    if (this.#members.size === 0) return this.#expected.find((member) => member.id === id);
    return this.#members.get(id);
  }

  get local(): ClusterMember | undefined {
    return this.member(this.localId);
  }

  get removed(): readonly MemberId[] {
    return [...this.#removed].sort((a, b) => (a < b ? -1 : a > b ? 1 : 0));
  }

  isRemoved(id: MemberId): boolean {
    return this.#removed.has(id);
  }

  get voters(): ClusterMember[] {
    return this.members().filter((member) => !member.isLearner);
  }

  /** Like etcd's ValidateConfigurationChange: returns an error if a committed change must be rejected. */
  validate(change: MemberChange): EtcdError | undefined {
    const id = change.kind === "add" ? change.member.id : change.id;
    if (this.#removed.has(id)) return errors.memberNotFound;
    const known = this.#members.get(id);
    switch (change.kind) {
      case "add":
        return this.#validateAdd(change.member, known);
      case "promote":
        if (known === undefined) return errors.memberNotFound;
        return known.isLearner ? undefined : errors.memberNotLearner;
      case "update":
        if (known === undefined) return errors.memberNotFound;
        return this.#urlTaken(change.peerUrls, id) ? errors.peerUrlExist : undefined;
      case "remove":
        return known === undefined ? errors.memberNotFound : undefined;
    }
  }

  /**
   * Like validate(), but also rejects a peer URL that another member uses in a different notation ([::1] and [0::1]).
   * Use this check only before proposing: etcd members compare URLs as text, and all members must agree on whether a
   * committed change is valid.
   */
  validateProposal(change: MemberChange): EtcdError | undefined {
    if (change.kind !== "add" && change.kind !== "update") return undefined;
    const { id, peerUrls } = change.kind === "add" ? change.member : change;
    if (this.validate(change) !== undefined) return undefined;
    const wanted = setOf(peerUrls.map(canonicalUrl));
    const others = this.members().filter((member) => member.id !== id);
    const taken = others.some((member) => member.peerUrls.some((url) => wanted.has(canonicalUrl(url))));
    return taken ? errors.peerUrlExist : undefined;
  }

  /** Applies a validated change. */
  apply(change: MemberChange): void {
    switch (change.kind) {
      case "add":
        this.#members.set(change.member.id, change.member);
        return;
      case "promote":
        this.#replace(change.id, (member) => ({ ...member, isLearner: false }));
        return;
      case "update":
        this.#replace(change.id, (member) => ({ ...member, peerUrls: change.peerUrls }));
        return;
      case "remove":
        this.#members.delete(change.id);
        this.#removed.add(change.id);
        return;
    }
  }

  /** Removes a member that may come back under the same id. */
  forget(id: MemberId): void {
    this.#members.delete(id);
  }

  /**
   * Sets the attributes that a member publishes when it starts. Ignored for a removed or unknown member, as
   * in etcd.
   */
  setAttributes(id: MemberId, name: string, clientUrls: readonly string[]): void {
    this.#replace(id, (member) => ({ ...member, name, clientUrls }));
  }

  /** Restores the state from a checkpoint or an import. */
  restore(
    members: readonly ClusterMember[],
    removed: readonly MemberId[],
    version: string | undefined,
  ): void {
    this.#members.clear();
    this.#removed.clear();
    for (const member of members) this.#members.set(member.id, member);
    for (const id of removed) this.#removed.add(id);
    this.version = version;
  }

  describe(): string {
    const rows = this.members().map(
      (m) => `${m.id.toString(16)} ${m.name || "unstarted"}${m.isLearner ? " learner" : ""}`,
    );
    return `cluster ${this.clusterId.toString(16)} version ${this.version ?? "undecided"}: ${rows.join(", ")}`;
  }

  #validateAdd(member: ClusterMember, known: ClusterMember | undefined): EtcdError | undefined {
    if (known !== undefined) return errors.memberExist;
    if (this.#urlTaken(member.peerUrls, member.id)) return errors.peerUrlExist;
    if (!member.isLearner) return undefined;
    const learners = [...this.#members.values()].filter((each) => each.isLearner).length;
    return learners + 1 > this.#learnersMax ? errors.tooManyLearners : undefined;
  }

  #urlTaken(urls: readonly string[], by: MemberId): boolean {
    const wanted = setOf(urls);
    for (const member of this.#members.values()) {
      if (member.id === by) continue;
      if (member.peerUrls.some((url) => wanted.has(url))) return true;
    }
    return false;
  }

  #replace(id: MemberId, change: (member: ClusterMember) => ClusterMember): void {
    const member = this.#members.get(id);
    if (member !== undefined) this.#members.set(id, change(member));
  }
}

function setOf(urls: readonly string[]): TextMap<true> {
  const set = new TextMap<true>();
  for (const url of urls) set.set(url, true);
  return set;
}
