// Turns the answers of URLs into one entry for each node. A response counts for the member that gave it, never for the
// one that was dialled: client URLs may be 127.0.0.1, a load balancer, or copied from another node. Nodes are told apart
// by their peer URLs, because a member that was replaced has another id.
import {
  atPeerHost,
  type ClientAnswer,
  isLoopback,
  type Listed,
  nameOf,
  type Peer,
  type PeerAnswer,
  sharesUrl,
} from "./peer.ts";

/** By URL. */
export type Answers = {
  readonly client: ReadonlyMap<string, ClientAnswer>;
  readonly peer: ReadonlyMap<string, PeerAnswer>;
};

/** The entries of the members' own lists. Those of serving members come first, because they are the most recent. */
export function liveEntries({ client, peer }: Answers): Listed[] {
  const byHealth = [...client.values()].sort((a, b) => Number(!b.failure) - Number(!a.failure));
  return [...byHealth, ...peer.values()].flatMap(({ members = [] }) => members);
}

/** `entries` are in the order of their trust. Every one of them is a node of the result. */
export function attribute(entries: readonly Listed[], answers: Answers): Peer[] {
  const responders = respondersOf(entries, answers);
  const silent = nodesOf(entries)
    .filter((node) => !responders.some((responder) => isAt(responder, node, answers)))
    .map((node) => withoutResponse(node, entries, answers));
  return [...responders, ...silent].sort((a, b) => nameOf(a).localeCompare(nameOf(b)));
}

/** Merges the entries of each node. Client URLs decide only for an entry that has no peer URL. */
function nodesOf(entries: readonly Listed[]): Listed[] {
  const nodes: Listed[] = [];
  for (const entry of entries.toSorted((a, b) => Number(!a.peerUrls[0]) - Number(!b.peerUrls[0]))) {
    const port = entry.peerUrls.length > 0 ? "peerUrls" : "clientUrls";
    const at = nodes.findIndex((node) => sharesUrl(node[port], entry[port]));
    const node = nodes[at];
    if (node === undefined) nodes.push(entry);
    else {
      const clientUrls = [...new Set([...node.clientUrls, ...entry.clientUrls])];
      nodes[at] = { ...node, id: node.id || entry.id, name: node.name || entry.name, clientUrls };
    }
  }
  return nodes;
}

function respondersOf(entries: readonly Listed[], answers: Answers): Peer[] {
  const responders = new Map<string, Peer>();
  // The best URL comes first: it serves, and other nodes can use it too.
  const rank = ([url, { failure }]: [string, ClientAnswer]): number =>
    2 * Number(failure !== undefined) + Number(isLoopback(url));
  for (const [url, { status, members, failure }] of [...answers.client].sort((a, b) => rank(a) - rank(b))) {
    if (status === undefined) continue;
    const own = members?.find(({ id }) => id === status.memberId);
    // Servers that were restored separately can have the same ids, but each publishes its own client URLs.
    const key = `${status.clusterId} ${status.memberId} ${own?.clientUrls}`;
    const earlier = responders.get(key);
    const entry =
      own ??
      [...entries, ...liveEntries(answers)].find(({ id }) => id === status.memberId) ??
      entries.find(({ id, clientUrls }) => id === "" && clientUrls.includes(url));
    const { name = "", peerUrls = [], clientUrls = [url] } = entry ?? {};
    responders.set(key, {
      ...(earlier ?? {
        id: status.memberId,
        name: name || (entries.find((one) => one.name && sharesUrl(one.peerUrls, peerUrls))?.name ?? ""),
        ...{ peerUrls, clientUrls, isLearner: own?.isLearner ?? status.isLearner },
        state: failure === undefined ? "serving" : "waiting",
        ...{ failure, status, members, endpoint: url, peerPort: peerPortOf(peerUrls, answers) },
      }),
      endpoints: [...(earlier?.endpoints ?? []), url],
    });
  }
  return [...responders.values()];
}

function peerPortOf(urls: readonly string[], { peer }: Answers): PeerAnswer | undefined {
  const all = urls.flatMap((url) => peer.get(url) ?? []);
  return (
    all.find(({ members }) => members !== undefined) ??
    all.find(({ isOpen }) => isOpen) ??
    all.find(({ failure }) => failure?.kind !== "refused") ??
    all[0]
  );
}

function isAt({ id, peerUrls, endpoints, members }: Peer, node: Listed, answers: Answers): boolean {
  if (sharesUrl(peerUrls, node.peerUrls)) return true;
  if (!sharesUrl(endpoints!, node.clientUrls)) return false;
  if (node.peerUrls.length === 0) return true;
  // The member runs here and is listed elsewhere, as after a change of address, or a restore with the default flags.
  const lacksNode = (list: readonly Listed[] = []): boolean =>
    list.some((member) => member.id === id) &&
    !list.some((member) => sharesUrl(member.peerUrls, node.peerUrls));
  const here = peerPortOf(node.peerUrls, answers);
  return lacksNode(here?.members ?? (node.id === "" && here?.isOpen ? members : undefined));
}

function withoutResponse(node: Listed, entries: readonly Listed[], answers: Answers): Peer {
  // A loopback URL in a member list says nothing about another machine. Settings describe this one.
  const isOwn = (url: string): boolean =>
    !isLoopback(url) ||
    node.peerUrls.every(isLoopback) ||
    entries.some(
      (one) => one.id === "" && one.clientUrls.includes(url) && sharesUrl(one.peerUrls, node.peerUrls),
    );
  const client = [...node.clientUrls.filter(isOwn), ...atPeerHost(node)]
    // The file of a socket disappears with its member, so the peer port decides.
    .filter((url) => !url.startsWith("unix") || node.peerUrls.length === 0 || answers.client.get(url)?.isOpen)
    .flatMap((url) => answers.client.get(url) ?? [])
    .filter(({ status }) => status === undefined);
  const peerPort = peerPortOf(node.peerUrls, answers);
  const ports = peerPort === undefined ? client : [...client, peerPort];
  if (ports.some(({ isOpen }) => isOpen)) {
    const closed = {
      kind: client[0]?.failure?.kind ?? "error",
      text: "it runs, but does not respond to clients",
    } as const;
    const failure = client.find(({ isOpen }) => isOpen)?.failure ?? closed;
    return { ...node, state: "waiting", failure, peerPort };
  }
  const failure = (ports.find((port) => port.failure?.kind !== "refused") ?? ports[0])?.failure ?? {
    kind: "error",
    text: "it has no URL",
  };
  return { ...node, state: failure.kind === "refused" ? "stopped" : "unreachable", failure, peerPort };
}
