// Says where a survey should look for the peers of a local member that cannot name them itself. The stored membership
// decides. Flags, incoming peer connections and pods are only hints, for a member that has lost it or has created a
// cluster of its own.
import { callersOf } from "../../../../node/host/connections.ts";
import { type Listed, memberAt, type Peer, sharesUrl } from "../../../host/cluster/peer.ts";
import { dialable, endpointOf, isAt, urlsOf } from "../../../host/settings/client-access.ts";
import type { MemberFlags } from "../../../host/settings/member-settings.ts";
import type { DirectoryView } from "../../model/observation.ts";

export type Stored = {
  readonly flags: MemberFlags;
  readonly pid?: number | undefined;
  readonly directory?: DirectoryView | undefined;
};

/** This is more than the size of any cluster. */
const HINTS_MAX = 16;

/** Describes a local member from its settings. If some of the `endpoints` belong to it, they become its client URLs. */
export function localEntry({ flags }: Stored, endpoints: readonly string[]): Listed {
  const own = endpoints.filter((endpoint) => isAt(flags, [endpoint]));
  return {
    ...memberAt(""),
    name: flags["name"] ?? "default",
    peerUrls: urlsOf(flags, "initial-advertise-peer-urls"),
    clientUrls: own.length > 0 ? own : [endpointOf(flags)],
  };
}

/**
 * Returns further members to look for after a survey. `hasSecret` is true if the doctor logs in, in which case it must
 * avoid addresses that a stranger can choose.
 */
export function hintsAfter(
  peers: readonly Peer[],
  locals: readonly Stored[],
  hasSecret: boolean,
  podUrls: readonly string[] = [],
): Listed[] {
  const isListed = peers.some(({ members, peerPort }) => (members ?? peerPort?.members ?? []).length > 1);
  // After separate restores the members no longer call each other, but Kubernetes still has their pods.
  const siblings = ({ flags }: Stored): Listed[] =>
    !hasSecret && isAt(flags, podUrls)
      ? podUrls
          .filter((url) => !isAt(flags, [url]))
          .slice(0, HINTS_MAX)
          .map(memberAt)
      : [];
  return locals.flatMap((local) => [
    ...atListenUrls(local, peers),
    ...(isListed
      ? []
      : [...(local.directory?.members ?? []), ...guessedPeers(local, hasSecret), ...siblings(local)]),
  ]);
}

/**
 * If a running member refuses connections at its advertised client URLs, returns it with its listen URLs, which may
 * differ.
 */
function atListenUrls(local: Stored, peers: readonly Peer[]): Listed[] {
  const entry = localEntry(local, []);
  const own = peers.find(({ peerUrls }) => sharesUrl(peerUrls, entry.peerUrls));
  if (local.pid === undefined || own?.state !== "waiting" || own.failure?.kind !== "refused") return [];
  return [{ ...entry, clientUrls: urlsOf(local.flags, "listen-client-urls").map(dialable) }];
}

function guessedPeers({ flags, directory }: Stored, hasSecret: boolean): Listed[] {
  if ((directory?.members ?? []).filter(({ clientUrls }) => clientUrls.length > 0).length > 1) return [];
  const own = urlsOf(flags, "initial-advertise-peer-urls").map((url) => new URL(url));
  const initial = [
    ...(flags["initial-cluster"] ?? "").matchAll(/(?:^|,)\s*([^,=\s]+)=(https?:\/\/([^,]+):\d+)/g),
  ].map(([, name, url, host]) => ({ name: name!, peerUrls: [url!], host: host! }));
  const callers = hasSecret ? [] : own.flatMap(({ port }) => callersOf(Number(port)));
  return [...initial, ...[...new Set(callers)].map((host) => ({ name: "", peerUrls: [], host }))]
    .filter(({ host }) => !/^(127\.|localhost$)/.test(host) && !own.some(({ hostname }) => hostname === host))
    .slice(0, HINTS_MAX)
    .map(({ name, peerUrls, host }) => ({ ...memberAt(endpointOn(host, flags)), name, peerUrls }));
}

/** The members of a cluster usually have the same scheme and client port. */
function endpointOn(host: string, flags: MemberFlags): string {
  return endpointOf(flags).replace(/(?<![^/])[^/]+(?=:\d+\/?$)/, host);
}
