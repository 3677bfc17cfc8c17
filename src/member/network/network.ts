// The connections from a member to the others. A single member has none: its messages are dropped, no peer is
// connected, and every request fails as if the peer were unreachable.
import { errors } from "../../base/errors.ts";
import { EtcdFault } from "../requests/fault.ts";
import type { PeerClient, PeerService, Transport, TransportReceiver } from "./transport.ts";

export type Network = { readonly transport: Transport; readonly peers: PeerClient };

/** Creates the network. The member that receives the messages must already exist. */
export type Connect = (receiver: TransportReceiver, service: PeerService) => Network;

const unreachable = (): Promise<never> => Promise.reject(new EtcdFault(errors.noLeader));

export const LONE_NETWORK: Network = {
  transport: {
    send() {},
    sendSnapshot(_message, body) {
      body.close();
    },
    addPeer() {},
    updatePeer() {},
    removePeer() {},
    activeSince: () => undefined,
    close: () => Promise.resolve(),
  },
  peers: {
    members: unreachable,
    versions: unreachable,
    promote: unreachable,
    renewLease: unreachable,
    renewLeases: unreachable,
    leaseTimeToLive: unreachable,
    hashKv: unreachable,
    downgradeEnabled: unreachable,
    copies: unreachable,
    holdings: unreachable,
    value: unreachable,
    databaseBytes: unreachable,
  },
};
