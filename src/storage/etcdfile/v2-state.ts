// Rebuilds what etcd 3.5 and older keep in their v2 store: the members, and the keys of the v2 API. Their quorum does
// not depend on the database's members bucket, which can be wrong: 3.5.16 does not update a member's row, and a restore
// by 3.4 keeps the rows of the old cluster. The rules are those of etcdserver/server.go and apply_v2.go in etcd 3.5.16.
import { clusterId, memberId } from "../../base/brand.ts";
import { utf8FromBytes } from "../../base/bytes.ts";
import { type MemberChange, Membership } from "../../core/cluster/membership.ts";
import { isLess, parseVersion } from "../../core/cluster/versions.ts";
import { decodeEntryRequest } from "../../wire/entry-request.ts";
import { ConfChangeType, decodeConfChange, type Entry, EntryType } from "../../wire/generated/raftpb.ts";
import type { BackendTables } from "./backend.ts";
import { decodeConfChangeContext } from "./member-json.ts";
import { convertV2Request, readV2Request, type V2Request } from "./v2-request.ts";
import { decodeV2Store, V2_KEYS_PREFIX } from "./v2-store.ts";

const FIRST_WITHOUT_V2_STORE = { major: 3, minor: 6, patch: 0 };

/** Whether etcd 3.5 or older may have written this database last. */
export function needsV2Store({ clusterVersion, storageVersion }: BackendTables): boolean {
  // The cluster version decides, because etcd 3.5 keeps the storage version of a newer snapshot that it has restored.
  const version = parseVersion(clusterVersion ?? storageVersion ?? "");
  return version === undefined || isLess(version, FIRST_WITHOUT_V2_STORE);
}

/** Returns a noun phrase such as "3 keys of the v2 API". */
export function describeV2Keys(keys: readonly string[]): string {
  return `${keys.length} ${keys.length === 1 ? "key" : "keys"} of the v2 API`;
}

/** The constructor and the methods throw a FormatError or a DecodeError for malformed data. */
export class V2State {
  readonly #membership: Membership;
  readonly #keys = new Set<string>();

  /** `store` is the data of a raft snapshot. It is empty if the log is replayed from its first entry. */
  constructor(store: Uint8Array, learnersMax: number) {
    this.#membership = new Membership(clusterId(0n), memberId(0n), learnersMax);
    if (store.length === 0) return;
    const { members, removed, version, keys } = decodeV2Store(store);
    this.#membership.restore(members, removed, version);
    for (const key of keys) this.#keys.add(key);
  }

  /** The keys of the v2 API. A key whose write has failed or whose TTL has expired may be included. */
  get keys(): string[] {
    return [...this.#keys].map((path) => path.slice(V2_KEYS_PREFIX.length));
  }

  /** Returns the tables with this membership in place of the database's. */
  correct(tables: BackendTables): BackendTables {
    const membership = this.#membership;
    if (!membership.isKnown) return tables;
    // The v2 store has no name for a member that has not started yet. The bucket has the one from --initial-cluster.
    const names = new Map(tables.members.map(({ id, name }) => [id, name]));
    return {
      ...tables,
      members: membership
        .members()
        .map((each) => ({ ...each, name: each.name || (names.get(each.id) ?? "") })),
      removed: membership.removed,
      clusterVersion: membership.version ?? tables.clusterVersion,
    };
  }

  apply({ type, data }: Entry): void {
    if (type === EntryType.EntryConfChange) {
      const change = memberChangeOf(data);
      if (this.#membership.validate(change) === undefined) this.#membership.apply(change);
    } else if (type === EntryType.EntryNormal) {
      const request = readV2Request(data);
      if (request !== undefined) this.#applyToKeys(request);
      this.#applyToMembers(convertV2Request(data));
    }
  }

  #applyToMembers(data: Uint8Array): void {
    const { clusterMemberAttrSet: set, clusterVersionSet } = decodeEntryRequest(data);
    if (clusterVersionSet !== undefined) this.#membership.version = clusterVersionSet.ver;
    if (set?.memberAttributes === undefined) return;
    const { name, clientUrls } = set.memberAttributes;
    this.#membership.setAttributes(memberId(set.memberId), name, clientUrls);
  }

  /** Where the outcome of a request is not certain, the key is assumed to exist. */
  #applyToKeys({ id, method, path, isDirectory, isConditional, isRecursive }: V2Request): void {
    if (!`${path}/`.startsWith(`${V2_KEYS_PREFIX}/`)) return;
    if (method === "PUT" && !isDirectory) this.#keys.add(path);
    // The real name of an in-order key is the store's index, which is not tracked here.
    if (method === "POST" && !isDirectory) this.#keys.add(`${path}/${id}`);
    if (method !== "DELETE" || isConditional) return;
    if (this.#keys.delete(path) || !isRecursive) return;
    for (const key of this.#keys) if (key.startsWith(`${path}/`)) this.#keys.delete(key);
  }
}

function memberChangeOf(data: Uint8Array): MemberChange {
  const { type, nodeId, context } = decodeConfChange(data);
  const id = memberId(nodeId);
  if (type === ConfChangeType.ConfChangeRemoveNode) return { kind: "remove", id };
  const { member, isPromote } = decodeConfChangeContext(utf8FromBytes(context));
  if (type === ConfChangeType.ConfChangeUpdateNode) return { kind: "update", id, peerUrls: member.peerUrls };
  return isPromote ? { kind: "promote", id } : { kind: "add", member };
}
