// The JSON of etcd's old v2 store, which is the `data` of a raft snapshot. etcd 3.6 rebuilds its members from this JSON
// when it receives a snapshot, and panics if that fails. etcd 3.7 writes the JSON but no longer reads it. Only members,
// removed members and the cluster version are included. The watcher hub is omitted, so the receiver keeps its own hub.

import type { MemberId } from "../../base/brand.ts";
import { utf8FromBytes } from "../../base/bytes.ts";
import {
  formatBigJson,
  type Json,
  type JsonObject,
  jsonObject,
  jsonText,
  parseBigJson,
} from "../../base/go/json.ts";
import { hexId } from "../../core/cluster/ids.ts";
import type { ClusterMember } from "../../core/cluster/membership.ts";
import { memberFromJson, memberIdFromHex } from "./member-json.ts";

/** Go's zero time: the node never expires. */
const PERMANENT = "0001-01-01T00:00:00Z";
const STORE_VERSION = 2n;
/** The directory that holds the keys of the v2 API. */
export const V2_KEYS_PREFIX = "/1";

class Tree {
  index = 0n;
  readonly root: JsonObject = this.#node("/", "", {});

  #node(path: string, value: string, children: JsonObject | null): JsonObject {
    const { index } = this;
    return {
      Path: path,
      CreatedIndex: index,
      ModifiedIndex: index,
      ExpireTime: PERMANENT,
      Value: value,
      Children: children,
    };
  }

  /** Creates a value at /a/b/c and its directories. Each value increments the store's index. */
  set(path: string, value: string): void {
    this.index++;
    const leaf = path.lastIndexOf("/");
    this.#directory(path.slice(0, leaf))[path.slice(leaf + 1)] = this.#node(path, value, null);
  }

  /** Returns the children of a directory, which is created if needed. */
  #directory(path: string): JsonObject {
    let children = this.root["Children"] as JsonObject;
    let at = "";
    for (const name of path.split("/").slice(1)) {
      at += `/${name}`;
      const known = children[name] as JsonObject | undefined;
      const node = known ?? this.#node(at, "", {});
      children[name] = node;
      children = node["Children"] as JsonObject;
    }
    return children;
  }

  /** Creates an empty directory in the root. */
  namespace(name: string): void {
    this.#directory(`/${name}`);
  }
}

/** Encodes Snapshot.data. `version` is the cluster version, X.Y.Z. */
export function encodeV2Store(
  members: readonly ClusterMember[],
  removed: readonly MemberId[],
  version: string | undefined,
): string {
  const tree = new Tree();
  tree.namespace("0");
  tree.namespace("1");
  for (const member of members) {
    const at = `/0/members/${hexId(member.id)}`;
    const raft: JsonObject = {
      peerURLs: [...member.peerUrls],
      isLearner: member.isLearner ? true : undefined,
    };
    tree.set(`${at}/raftAttributes`, formatBigJson(raft));
    // Write a member's attributes only once it has published client URLs. etcd treats a member without them as not
    // started.
    if (member.clientUrls.length === 0) continue;
    const attributes: JsonObject = {
      name: member.name === "" ? undefined : member.name,
      clientURLs: [...member.clientUrls],
    };
    tree.set(`${at}/attributes`, formatBigJson(attributes));
  }
  for (const id of removed) tree.set(`/0/removed_members/${hexId(id)}`, "");
  if (version !== undefined) tree.set("/0/version", version);
  return formatBigJson({
    Root: tree.root,
    CurrentIndex: tree.index,
    Stats: {},
    CurrentVersion: STORE_VERSION,
  });
}

/** The membership in the data of a raft snapshot, and the paths of the v2 API's keys. Throws a FormatError. */
export function decodeV2Store(data: Uint8Array): {
  members: ClusterMember[];
  removed: MemberId[];
  version: string | undefined;
  keys: string[];
} {
  const children = (node: Json | undefined) =>
    jsonObject(jsonObject(node ?? {}, "a node")["Children"] ?? {}, "Children");
  const value = (node: Json | undefined) =>
    jsonText(jsonObject(node ?? {}, "a node")["Value"] ?? "", "Value");
  const fields = (node: Json | undefined) => jsonObject(parseBigJson(value(node) || "{}"), "attributes");
  // A key has null for its children, and a directory has an object.
  const keysIn = (directory: Json | undefined, path: string): string[] =>
    Object.entries(children(directory)).flatMap(([name, node]) =>
      jsonObject(node, "a node")["Children"] === null ? `${path}/${name}` : keysIn(node, `${path}/${name}`),
    );
  const root = children(jsonObject(parseBigJson(utf8FromBytes(data)), "the store")["Root"]);
  const cluster = children(root["0"]);
  return {
    members: Object.entries(children(cluster["members"])).map(([id, node]) => {
      const { raftAttributes, attributes } = children(node);
      return memberFromJson({ id: memberIdFromHex(id), ...fields(raftAttributes), ...fields(attributes) });
    }),
    removed: Object.keys(children(cluster["removed_members"])).map(memberIdFromHex),
    version: value(cluster["version"]) || undefined,
    keys: keysIn(root["1"], V2_KEYS_PREFIX),
  };
}
