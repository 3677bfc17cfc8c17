// Finds out which members a cluster has and what each of them is doing (decision 301). The membership comes from the
// living members, at both of their ports. A member that was listed must never be missing from the result.
import { type Access, askClientPort, askPeerPort } from "./ask.ts";
import { attribute, liveEntries } from "./attribute.ts";
import { atPeerHost, type ClientAnswer, type Listed, type Peer, type PeerAnswer, sharesUrl } from "./peer.ts";

/** A round asks the URLs that the last one has found. Three reach a member that only a listed member knows. */
const ROUNDS_MAX = 4;

/** How a survey asks one URL. Neither function may reject because of a member. */
export type Prober = {
  readonly client: (url: string) => Promise<ClientAnswer>;
  readonly peer: (url: string) => Promise<PeerAnswer>;
};

function proberOf(access: Access): Prober {
  return { client: (url) => askClientPort(url, access), peer: (url) => askPeerPort(url, access) };
}

/** Asks the `known` members, and those that they list. Returns one entry for each node. Never rejects because of a member. */
export function survey(known: readonly Listed[], access: Access): Promise<Peer[]> {
  return surveyWith(known, proberOf(access));
}

/** Surveys the cluster through the caller's own prober, which decides on deadlines and retries. */
export function surveyWith(known: readonly Listed[], prober: Prober): Promise<Peer[]> {
  return askAround(known, prober, true);
}

/** Asks one member only. A response of another member at its client URL does not count. */
export async function probe(member: Listed, access: Access): Promise<Peer> {
  const peers = await askAround([member], proberOf(access), false);
  return peers.find((peer) => sharesUrl(peer.peerUrls, member.peerUrls)) ?? peers[0]!;
}

/** Like `probe`, but it takes the client port for closed. */
export async function probePeerPort(member: Listed, access: Access): Promise<Peer> {
  const client = async (): Promise<ClientAnswer> => ({
    isOpen: false,
    failure: { kind: "refused", text: "it was not asked" },
  });
  return (await askAround([member], { ...proberOf(access), client }, false))[0]!;
}

/** A caller may pass the result of an earlier survey, whose responses must not count again. */
function entryOf({ id, name, peerUrls, clientUrls, isLearner }: Listed): Listed {
  return { id, name, peerUrls, clientUrls, isLearner };
}

async function askAround(given: readonly Listed[], prober: Prober, followsLists: boolean): Promise<Peer[]> {
  const known = given.map(entryOf);
  const answers = { client: new Map<string, ClientAnswer>(), peer: new Map<string, PeerAnswer>() };
  let [entries, peers]: [readonly Listed[], Peer[]] = [known, []];
  for (let round = 0; round < ROUNDS_MAX; round++) {
    const elsewhere = peers.filter(({ state, status }) => state === "waiting" && status === undefined);
    // A member that has responded is not asked again at its other URLs.
    const open = entries.filter(
      ({ id, peerUrls }) =>
        !peers.some((peer) => peer.status && peer.id === id && sharesUrl(peer.peerUrls, peerUrls)),
    );
    const clientUrls = [...open.flatMap(({ clientUrls }) => clientUrls), ...elsewhere.flatMap(atPeerHost)];
    const counts = await Promise.all([
      askNew(clientUrls, answers.client, prober.client),
      askNew(
        entries.flatMap(({ peerUrls }) => peerUrls),
        answers.peer,
        prober.peer,
      ),
    ]);
    if (round > 0 && counts.every((count) => count === 0)) break;
    if (followsLists) entries = [...liveEntries(answers), ...known];
    peers = attribute(entries, answers);
  }
  return peers;
}

/** Returns the number of URLs that had not been asked. The order of `answers` does not depend on their speed. */
async function askNew<T>(
  urls: readonly string[],
  answers: Map<string, T>,
  ask: (url: string) => Promise<T>,
): Promise<number> {
  const fresh = [...new Set(urls)].filter((url) => !answers.has(url));
  for (const [at, answer] of (await Promise.all(fresh.map(ask))).entries()) answers.set(fresh[at]!, answer);
  return fresh.length;
}

/** The members that those at these peer URLs list. It is empty if none responds. */
export async function membersBehind(peerUrls: readonly string[], access: Access): Promise<Listed[]> {
  const answers = await Promise.all(peerUrls.map((url) => askPeerPort(url, access)));
  return answers.flatMap(({ members = [] }) => members);
}
