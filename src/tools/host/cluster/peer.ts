// What a survey knows about a member. It is plain JSON, and ids are hexadecimal, as etcdctl prints them.
import { hexId } from "../../../core/cluster/ids.ts";
import { bare } from "../settings/client-access.ts";
import type { Failure } from "./failure.ts";

/** An entry of a member list. */
export type Listed = {
  /** Empty if the member is known only from settings or flags. */
  readonly id: string;
  /** Empty until the member has started for the first time. */
  readonly name: string;
  readonly peerUrls: readonly string[];
  readonly clientUrls: readonly string[];
  readonly isLearner: boolean;
};

export type Status = {
  readonly memberId: string;
  readonly clusterId: string;
  /** "0" if the member knows no leader. */
  readonly leader: string;
  readonly revision: number;
  /** Of the server: "3.5.16". Cairn reports the version of etcd that it is compatible with. */
  readonly version: string;
  readonly dbSize: number;
  readonly isLearner: boolean;
};

/**
 * - serving: it has a leader, and the leader has a quorum.
 * - waiting: it runs, but was not seen to serve. etcd does not respond to clients if it has started without a quorum.
 * - stopped: its machine refuses connections at both ports.
 * - unreachable: nothing is known. It may be serving behind a broken network.
 */
export type PeerState = "serving" | "waiting" | "stopped" | "unreachable";

/** One node. If a member responded there, the entry is that member's own, which may have another id than the listed one. */
export type Peer = Listed & {
  readonly state: PeerState;
  /** Why it does not serve. */
  readonly failure?: Failure | undefined;
  /** The client URL at which to call it. It is absent if this member has responded at none. */
  readonly endpoint?: string | undefined;
  /** Every client URL at which this member, and no other, has responded. */
  readonly endpoints?: readonly string[] | undefined;
  readonly status?: Status | undefined;
  /** The member list from its client port. A learner does not give one. */
  readonly members?: readonly Listed[] | undefined;
  /** The member list from its peer port, which needs neither a quorum nor a login, or why there is none. */
  readonly peerPort?: PeerAnswer | undefined;
  /** The names of its conditions, of which etcd has none. Undefined if they were not read (see ask-health.ts). */
  readonly conditions?: readonly string[] | undefined;
  /** The result of a test write. Only serving voters are tested. */
  readonly flush?: { readonly millis: number; readonly failure?: Failure } | undefined;
};

/** What one URL has answered. `isOpen` is true if it accepted a connection. */
export type PeerAnswer = {
  readonly isOpen: boolean;
  readonly failure?: Failure | undefined;
  readonly members?: readonly Listed[] | undefined;
};

/** A member that has a status and no failure serves. */
export type ClientAnswer = PeerAnswer & { readonly status?: Status | undefined };

/** Converts an entry of etcd's API or of a data directory. */
export function listed(member: Omit<Listed, "id"> & { readonly id: bigint }): Listed {
  const { id, name, peerUrls, clientUrls, isLearner } = member;
  return { id: hexId(id), name, peerUrls, clientUrls, isLearner };
}

/** The id as etcd's API takes it. */
export function numericId(id: string): bigint {
  return BigInt(`0x${id}`);
}

/** A member that is known only by a client URL. */
export function memberAt(endpoint: string): Listed {
  return { id: "", name: "", peerUrls: [], clientUrls: [endpoint], isLearner: false };
}

export function nameOf({ name, id, peerUrls, clientUrls }: Listed): string {
  return name || id || (peerUrls[0] ?? clientUrls[0] ?? "");
}

/** The argument of `member remove`. A name that begins with a dash would be taken for a flag. */
export function removalName({ name, id }: Pick<Listed, "name" | "id">): string {
  return /^[^-]/.test(name) ? name : id;
}

/** Where to run a command for this member. One that has never started has no name, and its id identifies no machine. */
export function nodeOf(member: Listed): string {
  return member.name || member.peerUrls[0] || nameOf(member);
}

export function sharesUrl(some: readonly string[], others: readonly string[]): boolean {
  return some.some((one) => others.some((other) => bare(one) === bare(other)));
}

/** True for a URL that leads to whichever machine it is used on, such as 127.0.0.1 or 0.0.0.0. */
export function isLoopback(url: string): boolean {
  return /^(127\.|\[::1\]|localhost\b)/.test(bare(url)) || url.startsWith("unix");
}

/** The client URLs with the host of the peer URL, where a member is often found that advertises another one. */
export function atPeerHost({ peerUrls, clientUrls }: Pick<Listed, "peerUrls" | "clientUrls">): string[] {
  const peer = peerUrls.find((url) => URL.canParse(url) && !isLoopback(url));
  if (peer === undefined) return [];
  return clientUrls
    .filter((url) => /^https?:/.test(url) && URL.canParse(url))
    .map((url) => new URL(url))
    .map(({ protocol, port }) => `${protocol}//${new URL(peer).hostname}${port && `:${port}`}`);
}

/** The client URL for a command that is run on another node. */
export function publicUrl(member: Pick<Listed, "peerUrls" | "clientUrls">): string | undefined {
  return member.clientUrls.find((url) => !isLoopback(url)) ?? atPeerHost(member)[0] ?? member.clientUrls[0];
}

/** One line for each member, in columns. `releases` has what each of them runs, where that is known. */
export function describePeers(
  peers: readonly Peer[],
  releases: readonly (string | undefined)[] = [],
): string[] {
  const rows = peers.map((peer, at) => {
    const { state, status, failure, isLearner } = peer;
    const role = isLearner
      ? "learner"
      : status !== undefined && status.leader === status.memberId && "leader";
    const details = [
      role,
      ...(peer.conditions ?? []),
      status && `revision ${status.revision} of cluster ${status.clusterId}`,
      failure?.text,
    ];
    const release = releases.some(Boolean) ? [releases[at] ?? "release unknown"] : [];
    return [nameOf(peer), peer.peerUrls[0] ?? "", state, ...release, details.filter(Boolean).join(", ")];
  });
  const width = (column: number): number => Math.max(...rows.map((row) => row[column]!.length));
  return rows.map((row) => `  ${row.map((cell, at) => cell.padEnd(width(at))).join("  ")}`.trimEnd());
}
