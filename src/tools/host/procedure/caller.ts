// What a check knows about the command that asks it. A check is a pure function of this, the survey and the facts of the
// directory, and returns a Refusal or nothing, so that it can be tested without processes.

import { type Listed, nameOf, type Peer, sharesUrl } from "../cluster/peer.ts";
import { unaccounted } from "../cluster/rules.ts";
import { argv, type Command, commandOn, type Words } from "../command.ts";
import { Refusal, type Run } from "./plan.ts";

export type Identity = Pick<Listed, "name" | "peerUrls" | "clientUrls">;

export type Caller = Pick<Run, "again"> & {
  readonly local: Identity & { readonly dataDirectory: string };
  /** From --endpoints or ETCDCTL_ENDPOINTS. */
  readonly endpoints: readonly string[];
  /** From --gone. */
  readonly gone: readonly string[];
  /** Another `cairn` command for this member, with the flags that were needed to find it: `here("member start --apply")`. */
  readonly here: (command: Words) => Command;
  /**
   * Builds a `cairn` command for another node, with --user if this one needed it. If members are started by hand, it
   * adds the flags that select that node's member.
   */
  readonly there: (node: string, command: Words) => Command;
};

/** The local member, as far as its settings describe it. */
export function listedOf({ name, peerUrls, clientUrls }: Identity): Listed {
  return { id: "", name, peerUrls, clientUrls, isLearner: false };
}

export function isLocal(member: Listed, local: Identity): boolean {
  return member.peerUrls.length > 0 && local.peerUrls.length > 0
    ? sharesUrl(member.peerUrls, local.peerUrls)
    : sharesUrl(member.clientUrls, local.clientUrls);
}

/**
 * Whether `member` is the local member at an address that it no longer has. Names need not be unique, so a name decides
 * only if no other of the `known` members has it. `id` is the one in the local data.
 */
export function isFormerSelf(
  member: Listed,
  local: Identity,
  known: readonly Listed[],
  id: string | undefined,
): boolean {
  if (member.id === id) return true;
  const namesakes = known.filter(({ name }) => name === local.name);
  return (
    member.name === local.name &&
    namesakes.every(
      (each) => sharesUrl(each.peerUrls, member.peerUrls) || (each.id !== "" && each.id === member.id),
    )
  );
}

/**
 * Picks the first node by name and then by peer URLs, so that every node makes the same choice even if names are not
 * unique.
 */
export function firstNode(nodes: readonly Identity[]): Identity {
  const keyOf = ({ name, peerUrls }: Identity): string => `${name}\0${peerUrls.toSorted()}`;
  return nodes.reduce((first, node) => (keyOf(node) < keyOf(first) ? node : first));
}

/** The node of another member, in a `Next` line. */
export function otherNode(name: string): string {
  return name.replace(/^default(?= |$)/, "the node of the member named default");
}

export function doctorOn(node: string): Command {
  return commandOn(node, ["cairn", "doctor"]);
}

/** Refuses unless each of these voters has responded, refuses connections, or is named in --gone. */
export function checkAccounted(
  { gone, again }: Caller,
  peers: readonly Peer[],
  risk: string,
): Refusal | undefined {
  const unknown = unaccounted(peers, gone).map(nameOf);
  if (unknown.length === 0) return undefined;
  return new Refusal(
    `${unknown.join(", ")} cannot be reached, ${risk}. Repair the network, or use --gone for a machine that is switched off or destroyed`,
    again(argv`--gone=${unknown.join(",")}`),
  );
}
