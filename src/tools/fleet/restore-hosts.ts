// What `cairn restore --ssh` knows about its hosts before it changes anything, and the refusals that follow from it.

import { sharesUrl } from "../host/cluster/peer.ts";
import { argv } from "../host/command.ts";
import type { Candidate, Data } from "../host/copies/choice.ts";
import { copyTable } from "../host/copies/copy-table.ts";
import { originRevision } from "../host/copies/origin.ts";
import type { Skipped } from "../host/copies/search.ts";
import { type Print, Refusal } from "../host/procedure/plan.ts";
import { type Driver, membersOf, relay, requireSupervised } from "./driver.ts";
import type { Answer, Host } from "./host.ts";
import type { Readiness, Ready, Restored } from "./readiness.ts";

/** What restore/evidence.ts adds to the result of a command without a source. */
export type Copies = {
  /** The member's own data is among them, unless it has none. */
  readonly copies: readonly Candidate[];
  readonly skipped: readonly Skipped[];
  readonly hasData: boolean;
  readonly clusterId?: string | undefined;
  /** The id of the source, if the member's data is the result of a restore on this node. */
  readonly restoredFrom?: string | undefined;
  readonly readiness: Readiness;
};

/** What `cairn restore` adds to its result. */
export type Restoring = Restored & {
  /** True once the source is the member's data, although the restore may not have finished. */
  readonly restored: boolean;
  /** From the receipt of that restore. */
  readonly restoredClusterId: string;
  readonly oldRevision: number;
  readonly hadAcceptLoss: boolean;
  /** The restored cluster has been in use, which the command reports as an error. */
  readonly writtenSince: boolean;
  /** The other members of the old cluster. After the restore, only their names are known. */
  readonly others: readonly {
    readonly name: string;
    readonly peerUrls?: readonly string[];
    readonly state?: string;
  }[];
  /** With --evidence. */
  readonly source: Data;
  readonly sourceId: string;
  readonly sourceRevision: number;
  readonly alternative: readonly string[];
};

export type Node = Copies & Ready & { readonly host: Host };

export async function nodesOf({ hosts, memberFlags, print }: Driver): Promise<Node[]> {
  const found = await Promise.all(
    hosts.map(async (host) =>
      host.require(await host.ask<Copies>(argv`restore --evidence ${memberFlags}`, relay(host, print))),
    ),
  );
  const members = membersOf(hosts, found);
  requireSupervised(hosts, members);
  return hosts.map((host, at) => ({ ...(found[at] as Copies), host, name: host.name, member: members[at]! }));
}

export function printCopies(nodes: readonly Node[], source: Data | undefined, print: Print): void {
  const copies = nodes.flatMap(({ name, copies }) => copies.map((copy) => ({ ...copy, on: name })));
  const skipped = nodes.flatMap(({ name, skipped }) =>
    skipped.map((one) => ({ ...one, path: `${one.path} on ${name}` })),
  );
  const chosen = source && { ...source, on: nodes[0]!.name };
  // The search does not find a file in every place.
  const isNew =
    chosen?.modified !== undefined &&
    !copies.some(({ path, on }) => path === chosen.path && on === chosen.on);
  for (const line of copyTable(isNew ? [chosen as Candidate, ...copies] : copies, chosen, skipped))
    print(`Found     ${line}`);
}

/** A mistyped host must not lose its data to another cluster's restore, and a forgotten one must not keep serving. */
export function requireWholeCluster(
  { invocation }: Driver,
  rest: readonly Node[],
  { others = [], restored }: Answer<Restoring>,
): void {
  const isSame = ({ member }: Node, { name, peerUrls }: Restoring["others"][number]): boolean =>
    peerUrls === undefined ? name === member.name : sharesUrl(peerUrls, member.peerUrls);
  const stranger = rest.find((node) => node.hasData && !others.some((other) => isSame(node, other)));
  if (stranger !== undefined)
    throw new Refusal(
      `${stranger.host.name} has the data of member ${stranger.member.name} at ${stranger.member.peerUrls}, which the cluster does not list. Leave it out of --ssh, and run cairn member join there afterwards if it belongs to this cluster`,
    );
  const gone = invocation.flags.strings("gone");
  const alive = others.find(
    (other) =>
      gone.includes(other.name) &&
      /serving|waiting/.test(`${other.state}`) &&
      !rest.some((node) => isSame(node, other)),
  );
  if (alive !== undefined)
    throw new Refusal(`${alive.name} is named in --gone, but it runs. Add its host to --ssh instead`);
  const missing = others.filter(
    (other) => !gone.includes(other.name) && !rest.some((node) => isSame(node, other)),
  );
  if (missing.length > 0 && !restored)
    throw new Refusal(
      `no host of --ssh has the member ${missing.map(({ name }) => name).join(", ")}. Add its host, or use --gone if its machine is switched off or destroyed`,
    );
}

/** The node that an earlier run has restored from this source, if that was not the first. */
export function restoredElsewhere(
  [first, ...rest]: readonly [Node, ...Node[]],
  { sourceId }: Answer<Restoring>,
): Node | undefined {
  if (sourceId === undefined || first.restoredFrom === sourceId) return undefined;
  // A member's own data is the same source only until that member has joined the restored cluster.
  const isSame = ({ clusterId }: Node): boolean =>
    !sourceId.startsWith("member") || clusterId !== first.clusterId;
  return rest.find((node) => node.restoredFrom === sourceId && isSame(node));
}

/** Whether the node's cluster was restored from this file. Its id says so on every host, also if the receipt is lost. */
export function isRestoredFrom(
  { clusterId }: Node,
  { sourceRevision: revision }: Answer<Restoring>,
): boolean {
  if (clusterId === undefined || revision === undefined) return false;
  return originRevision(BigInt(`0x${clusterId}`), { clusterId: undefined, revision }) === revision;
}
