// The simulated form of the requests that members send each other over HTTP. A request travels like a message and is
// served by the other member's real peer service. An unreachable or slow peer returns etcd's timeout error.
import { errors } from "../base/errors.ts";
import type { PeerClient, PeerService, TransportReceiver } from "../member/network/transport.ts";
import { EtcdFault } from "../member/requests/fault.ts";

/** A member that can serve requests. */
export type Responder = { readonly receiver: TransportReceiver; readonly service: PeerService };

/**
 * Sends a request to the member that listens on one of the URLs; `question` runs in that member's process.
 */
export type Ask = <T>(
  peerUrls: readonly string[],
  timeoutMillis: number,
  question: (responder: Responder) => Promise<T>,
) => Promise<T>;

/** `reportsCopies` is true if members advertise that they accept snapshots as copies of log files. */
export function simPeerClient(ask: Ask, reportsCopies: boolean): PeerClient {
  return {
    members: (urls, timeout) =>
      ask(urls, timeout, async ({ receiver, service }) => ({
        clusterId: receiver.clusterId,
        members: service.members(),
      })),
    versions: (urls, timeout) =>
      ask(urls, timeout, async ({ receiver, service }) => ({
        server: receiver.serverVersion,
        cluster: service.clusterVersion ?? "not_decided",
        ...(service.traits === undefined
          ? {}
          : { cairn: reportsCopies ? service.traits : { ...service.traits, copyFormat: 0 } }),
      })),
    promote: (urls, id, timeout, token) => ask(urls, timeout, ({ service }) => service.promote(id, token)),
    renewLease: (urls, id, timeout) => ask(urls, timeout, ({ service }) => service.renewLease(id)),
    renewLeases: (urls, ids, timeout) =>
      ask(urls, timeout, async ({ service }) =>
        service.traits === undefined ? undefined : service.renewLeases(ids),
      ),
    leaseTimeToLive: (urls, id, withKeys, timeout) =>
      ask(urls, timeout, ({ service }) => service.leaseTimeToLive(id, withKeys)),
    hashKv: (urls, revision, timeout) => ask(urls, timeout, ({ service }) => service.hashKv(revision)),
    downgradeEnabled: (urls, timeout) => ask(urls, timeout, ({ service }) => service.downgradeEnabled()),
    // etcd has no request for entries, but gives values to clients. Here that takes the way of Cairn's request.
    copies: (urls, request, timeout) =>
      ask(urls, timeout, async ({ service }) =>
        service.traits === undefined && request.wanted.some(({ kind }) => kind === "entry")
          ? undefined
          : service.copies(request),
      ),
    holdings: (urls, range, timeout) => ask(urls, timeout, ({ service }) => service.holdings(range)),
    // Simulated members have no gateway.
    value: () => Promise.reject(NO_RESPONSE),
    databaseBytes: () => Promise.reject(NO_RESPONSE),
  };
}

export const NO_RESPONSE = new EtcdFault(errors.timeout);
