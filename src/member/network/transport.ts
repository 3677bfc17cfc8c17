// The interface between a member and the network: raft messages, snapshot bodies, and the few requests that members
// send each other over HTTP. src/server/peer implements it (rafthttp), and so does the simulation. Nothing here blocks:
// undeliverable messages are dropped and reported, as raft expects.

import type { ClusterId, LeaseId, MemberId } from "../../base/brand.ts";
import type { Cancellation } from "../../base/cancellation.ts";
import type { MemoryUse, ProcessMemory } from "../../core/apply/memory-quota.ts";
import type { ClusterMember } from "../../core/cluster/membership.ts";
import type { EntryRange, Piece } from "../../core/raft/log-matching.ts";
import type { LogEnd } from "../../core/raft/lost-log.ts";
import type { Message } from "../../core/raft/message.ts";
import type { Entry } from "../../storage/log/contract.ts";

/**
 * Sends outgoing messages. Messages to one receiver stay in order unless the network reorders them; raft tolerates
 * loss, duplicates and reordering.
 */
export interface Transport {
  /**
   * Sends the messages of one Ready to several members, except MsgSnap. Encodes them before it returns; the
   * caller keeps the arrays.
   */
  send(messages: readonly Message[]): void;
  /** Sends a MsgSnap with its body. Results in exactly one reportSnapshot, and always closes the body. */
  sendSnapshot(message: Message, body: SnapshotBody): void;
  /** Opens streams, pipeline and probes to a member. Does nothing if the member was already added. */
  addPeer(id: MemberId, peerUrls: readonly string[]): void;
  updatePeer(id: MemberId, peerUrls: readonly string[]): void;
  removePeer(id: MemberId): void;
  /**
   * The time (clock.now) since which messages have arrived from this member without interruption; undefined if it is
   * not connected.
   */
  activeSince(id: MemberId): number | undefined;
  /** Closes all connections. Nothing is reported afterwards. */
  close(): Promise<void>;
}

/**
 * The body of a snapshot: the state that was pinned when the body was created. The format is a bbolt database, or
 * Cairn's copy format (snapshot/copy-format.ts) if the receiver accepts it.
 */
export interface SnapshotBody {
  /** Undefined when the length is not known in advance; the body's format marks its end. */
  readonly bytesTotal: number | undefined;
  /** True if the body is in Cairn's copy format. The receiver is then a Cairn member, and may fetch the body. */
  readonly isCopy: boolean;
  /**
   * The chunks of the body, for a single consumer that requests the next chunk when it has capacity (back-pressure). A
   * chunk stays valid until two more are requested, so that one can be in transit while the next is produced.
   */
  chunks(): AsyncIterable<Uint8Array>;
  /** Unpins the state. Idempotent; also allowed while chunks() is in progress. */
  close(): void;
}

/**
 * Compares histories before two members exchange raft messages (core/cluster/lineage.ts). Replicas compare their
 * databases instead (member/journal/marks.ts).
 */
export interface LineageCheck {
  /** This member's current lineage. */
  readonly text: string;
  /** What a refusal says, if not that the histories differ. */
  readonly refusal?: string;
  /** Returns false if messages must not be exchanged. `text` is the other member's lineage; empty if it sent none. */
  admits(id: MemberId, text: string, isStream: boolean): boolean;
  /** Called each time that a member of another cluster responds at the address of a peer. */
  metOtherCluster?(): void;
}

/** Incoming messages and reports. */
export interface TransportReceiver {
  readonly clusterId: ClusterId;
  readonly localId: MemberId;
  /** The version of this binary, as `X.Y.Z`. */
  readonly serverVersion: string;
  readonly lineage?: LineageCheck | undefined;
  /** True for a removed member: the network responds with 410 and closes the connection. */
  isRemoved(id: MemberId): boolean;
  /**
   * Receives a message whose sender, receiver and cluster were checked. Returns "removed" if the sender is no longer a
   * member.
   */
  receive(message: Message): "removed" | undefined;
  /**
   * Receives a MsgSnap and its body (a database file, or Cairn's copy format). Resolves when raft has received the
   * message. If the body is truncated, corrupt or cannot be stored, nothing changes, and the promise rejects with a
   * message for the sender. A chunk of the body is valid until the next chunk is requested.
   */
  receiveSnapshot(message: Message, body: AsyncIterable<Uint8Array>): Promise<void>;
  /** Called when a member connects or reconnects, so that messages to it can be delivered. */
  reportConnected(id: MemberId): void;
  /** Called once after the connections with a member have closed, if its host then refuses a new one. */
  reportExited?(id: MemberId): void;
  reportUnreachable(id: MemberId): void;
  reportSnapshot(id: MemberId, failed: boolean): void;
}

/** Handlers for other members' HTTP requests on the peer port. They respond as etcd's handlers do. */
export interface PeerService {
  /** The current revision of the store. */
  readonly revision: number;
  /** Zero without a leader. Undefined on a journal, where a replica makes contact before it is a member. */
  readonly raftLeader: MemberId | undefined;
  /** GET /members. */
  members(): readonly ClusterMember[];
  /** GET /version: `X.Y.0`, or undefined before it is decided. */
  readonly clusterVersion: string | undefined;
  /** GET /version: the version of this member's own data, or undefined before it is known. */
  readonly storageVersion: string | undefined;
  /** Headers of GET /version; undefined if none are sent. */
  readonly traits?: CairnTraits | undefined;
  /** POST /members/promote/ID, forwarded by a follower with the token of a user who may do this. */
  promote(id: MemberId, token?: string): Promise<readonly ClusterMember[]>;
  /**
   * POST /leases: the renewed TTL in seconds, or 0 if the lease does not exist. Rejects (EtcdFault) if this member is
   * not the leader or is too slow.
   */
  renewLease(id: LeaseId): Promise<number>;
  /** POST /cairn/leases: like `renewLease` for each lease, but RENEW_ALONE for one whose result would delay the others. */
  renewLeases(ids: readonly LeaseId[]): Promise<number[]>;
  /** POST /leases/internal. */
  leaseTimeToLive(id: LeaseId, withKeys: boolean): Promise<LeaseTimeToLive>;
  /** GET /members/hashkv. Stops when it is canceled, because hashing blocks compaction. */
  hashKv(revision: number, cancellation?: Cancellation): Promise<PeerHash>;
  /** GET /downgrade/enabled, after a linearizable read. */
  downgradeEnabled(): Promise<boolean>;
  /** POST /cairn/copies: one result for each wanted item. Rejects if the two members have different histories. */
  copies(request: CopyRequest): Promise<Copy[]>;
  /** POST /cairn/holdings: what this member has of the log, with its readable entries of `range`. */
  holdings(range: EntryRange): Promise<Holdings>;
}

/** What a member can contribute to a cluster whose logs are damaged. It includes a set-aside log. */
export type Holdings = {
  readonly name: string;
  readonly isRebuilding: boolean;
  /** The last entry up to which it can salvage a state by itself, and the command that does so on its node. */
  readonly reach: LogEnd;
  readonly command: string;
  /** At most PIECES_MAX. */
  readonly pieces: readonly Piece[];
  /** Of the first WANTED_MAX indexes of the range, about WANTED_BYTES_MAX from each log. */
  readonly entries: readonly Entry[];
};

/** Each term, segment and damaged place begins a piece. Of more, only the newest are offered. */
export const PIECES_MAX = 512;

/** A value, or the data of a log entry, that a member cannot read from its own disk. */
export type Wanted = { readonly length: number } & (
  | { readonly kind: "value"; readonly main: number; readonly sub: number; readonly keyCrc: number }
  | { readonly kind: "entry"; readonly index: number; readonly term: number; readonly type: number }
);

/** `history` is the encoded summary of the entries that the sender has applied; empty on a journal. */
export type CopyRequest = { readonly history: Uint8Array; readonly wanted: readonly Wanted[] };

/** The limits of a CopyRequest. A single item may be larger. */
export const WANTED_MAX = 256;
export const WANTED_BYTES_MAX: number = 1 << 20;

/**
 * What another member has of a wanted item. "damaged" comes with its unverified bytes, if it can read any. "behind" means
 * that it may get the item later, and "compacted" that it will not.
 */
export type Copy = {
  readonly state: "sound" | "damaged" | "behind" | "compacted";
  readonly bytes: Uint8Array;
  /** The key of a value, for the audit log of the member that gives it. It is not sent. */
  readonly key?: Uint8Array;
};

/** The value that `key` got in revision `main`, read at `revision`. */
export type ValueQuery = { readonly key: Uint8Array; readonly main: number; readonly revision: number };

/** The leader renews a batch in one turn. */
export const RENEWALS_PER_REQUEST = 256;
/** Takes the place of a TTL in the response to a batch, if that renewal must be sent in a request of its own. */
export const RENEW_ALONE = -1;

/** `ttl` is -1 if the lease does not exist; `keys` are in ascending order. */
export type LeaseTimeToLive = {
  readonly ttl: number;
  readonly grantedTtl: number;
  readonly keys: readonly Uint8Array[];
};

export type PeerHash = {
  readonly hash: number;
  readonly revision: number;
  readonly hashRevision: number;
  readonly compactRevision: number;
  readonly memberId: MemberId;
  readonly clusterId: ClusterId;
  readonly term: number;
};

/** The response to GET /version; only Cairn members send `cairn`. */
export type PeerVersions = {
  readonly server: string;
  readonly cluster: string;
  readonly cairn?: CairnTraits;
};

/** What Cairn members add to etcd's responses, in headers that etcd ignores. */
export type CairnTraits = {
  readonly version: string;
  /** The names of its active conditions (health/conditions.ts). */
  readonly conditions: readonly string[];
  /**
   * The version of the copy format (snapshot/copy-format.ts) that the member accepts instead of a database file; 0 if
   * none.
   */
  readonly copyFormat: number;
  readonly memory?: ProcessMemory & MemoryUse;
  /** Replicas on a journal do not report it. */
  readonly slowness?: Slowness | undefined;
  /** On a leader, the number of other voters that respond to it. */
  readonly followers?: number | undefined;
  /** The last committed entry on a Raft member's disk. A member that reports it also probes a learner before a promotion. */
  readonly storedIndex?: number | undefined;
};

export type Slowness = {
  /** The mean duration of the recent log flushes, or that of the running one if it is longer. */
  readonly diskMillis: number;
  /** The time spent waiting for a CPU, per CPU time used. */
  readonly cpuWait: number;
  /** The share of the time that was spent waiting for a CPU. */
  readonly waitShare: number;
  /** The CPU time that was used, and the limit, both in cores. */
  readonly usedCores: number;
  readonly cores: number;
};

/**
 * Sends requests to other members. Each call tries the given URLs in order, and rejects (EtcdFault) if none responds
 * within `timeoutMillis`. A response that has begun fails only if no byte of it arrives for that long.
 * Errors of etcd's handlers are returned as etcd's own errors. `canceled` ends a request and closes its connection.
 */
export interface PeerClient {
  members(peerUrls: readonly string[], timeoutMillis: number): Promise<PeerMembers>;
  versions(peerUrls: readonly string[], timeoutMillis: number): Promise<PeerVersions>;
  promote(
    peerUrls: readonly string[],
    id: MemberId,
    timeoutMillis: number,
    token?: string,
  ): Promise<readonly ClusterMember[]>;
  renewLease(
    peerUrls: readonly string[],
    id: LeaseId,
    timeoutMillis: number,
    cancellation?: Cancellation,
  ): Promise<number>;
  /** Resolves to undefined if the member does not know this request, because it runs etcd. */
  renewLeases(
    peerUrls: readonly string[],
    ids: readonly LeaseId[],
    timeoutMillis: number,
    cancellation?: Cancellation,
  ): Promise<number[] | undefined>;
  leaseTimeToLive(
    peerUrls: readonly string[],
    id: LeaseId,
    withKeys: boolean,
    timeoutMillis: number,
    cancellation?: Cancellation,
  ): Promise<LeaseTimeToLive>;
  hashKv(peerUrls: readonly string[], revision: number, timeoutMillis: number): Promise<PeerHash>;
  downgradeEnabled(peerUrls: readonly string[], timeoutMillis: number): Promise<boolean>;
  /** Rejects if the member runs etcd. */
  holdings(peerUrls: readonly string[], range: EntryRange, timeoutMillis: number): Promise<Holdings>;
  /** Resolves to undefined if the member does not know this request, because it runs etcd. */
  copies(
    peerUrls: readonly string[],
    request: CopyRequest,
    timeoutMillis: number,
  ): Promise<Copy[] | undefined>;
  /** Reads a value as a client does, through the JSON gateway and with this member's peer certificate. */
  value(clientUrls: readonly string[], query: ValueQuery, timeoutMillis: number): Promise<Copy>;
  /** Reads the size of the data in use from the member's Status, in the same way. */
  databaseBytes(clientUrls: readonly string[], timeoutMillis: number): Promise<number>;
}

/** The response to GET /members of a running cluster. A joining member takes the cluster id and member ids from it. */
export type PeerMembers = { readonly clusterId: ClusterId; readonly members: readonly ClusterMember[] };
