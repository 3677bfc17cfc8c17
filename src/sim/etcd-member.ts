// A member that behaves like etcd 3.7 towards its peers: Cairn's code without the rules of docs/design/replication.md.
// This file switches them off, with etcd-parts.ts, and removes what etcd neither sends, reads nor serves.
import { EMPTY } from "../base/bytes.ts";
import { errors } from "../base/errors.ts";
import { type Message, MessageType } from "../core/raft/message.ts";
import type { Connect } from "../member/network/network.ts";
import type { PeerService, TransportReceiver } from "../member/network/transport.ts";
import type { MemberOptions } from "../member/options.ts";
import { EtcdFault } from "../member/requests/fault.ts";
import type { Rules } from "../member/rules.ts";
import { overriding } from "./overriding.ts";
import { SeededRandom } from "./random.ts";

/** Mixed into the seed, so that this draw does not change its other choices. */
const ETCD_SALT = 0x0e7cd000;
/** Unless it is told otherwise, one cluster in this many is mixed. */
const MIXED_EVERY = 3;

export const ETCD_RULES: Rules = {
  flushesInBackground: false,
  holdsForwardedProposals: false,
  guardsMembershipChanges: false,
  holdsHeartbeatResponses: false,
  mergesAcknowledgements: false,
  watchesHealth: false,
  handsOver: false,
  keepsLeaseOverlap: false,
};

/** Whether a cluster has members that behave like etcd. "drawn" leaves that to the seed. */
export type Mixed = boolean | "drawn";

export function isMixed(seed: number, mixed: Mixed): boolean {
  return mixed === "drawn" ? new SeededRandom(seed ^ ETCD_SALT).once(MIXED_EVERY) : mixed;
}

export function isLikeEtcd({ memberOptions }: { readonly memberOptions: MemberOptions }): boolean {
  return memberOptions.rules === ETCD_RULES;
}

export function likeEtcd({ memory: _, ...options }: MemberOptions): MemberOptions {
  return { ...options, rules: ETCD_RULES, scrubMillis: 0 };
}

/**
 * Returns the function that is called for each member in turn, also for those that are added later, and makes some of
 * them behave like etcd. A mixed cluster begins with members of both kinds.
 */
export function drawEtcdMembers(
  seed: number,
  members: number,
  mixed: Mixed,
): (options: MemberOptions) => MemberOptions {
  if (members < 2 || !isMixed(seed, mixed)) return (options) => options;
  const random = new SeededRandom(~seed ^ ETCD_SALT);
  // Mostly a minority runs etcd, because only then can Cairn's rules decide an election.
  const count = random.once(3) ? random.between(1, members - 1) : random.between(1, members >> 1);
  const first = random.below(members);
  let drawn = 0;
  return (options) => {
    const isEtcd = drawn < members ? (first + drawn++) % members < count : random.once(2);
    return isEtcd ? likeEtcd(options) : options;
  };
}

export function connectLikeEtcd(connect: Connect): Connect {
  return (receiver, service) => {
    const network = connect(etcdReceiver(receiver), etcdService(service));
    const { transport, peers } = network;
    return {
      ...network,
      transport: {
        ...transport,
        send: (messages) => transport.send(messages.map((each) => withoutTime(withEtcdFields(each)))),
        sendSnapshot: (message, body) => transport.sendSnapshot(withEtcdFields(message), body),
      },
      peers: {
        ...peers,
        versions: async (urls, timeoutMillis) => {
          const { server, cluster } = await peers.versions(urls, timeoutMillis);
          return { server, cluster };
        },
        renewLeases: async () => undefined,
      },
    };
  };
}

function withEtcdFields(message: Message): Message {
  const context = message.type === MessageType.MsgAppResp ? EMPTY : message.context;
  return {
    ...message,
    context,
    logSummary: EMPTY,
    leaderFlushed: 0,
    earlyCommitVersion: 0,
    receivedIndex: 0,
  };
}

/** Raft's own context is empty or has eight bytes. A response returns the leader's context as it is. */
function withoutTime(message: Message): Message {
  if (message.type !== MessageType.MsgHeartbeat) return message;
  return { ...message, context: message.context.subarray(0, message.context.length & ~7) };
}

function etcdReceiver(receiver: TransportReceiver): TransportReceiver {
  return overriding(receiver, {
    receive: (message) => receiver.receive(withEtcdFields(message)),
    receiveSnapshot: (message, body) => receiver.receiveSnapshot(withEtcdFields(message), body),
    reportConnected: () => {},
    reportExited: () => {},
  });
}

function etcdService(service: PeerService): PeerService {
  return overriding(service, {
    traits: undefined,
    holdings: () => Promise.reject(new EtcdFault(errors.notCapable)),
  });
}
