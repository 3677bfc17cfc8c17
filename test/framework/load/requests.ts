// The requests of the workloads as bytes. Keys have a fixed width.
import { bytesField, message, numberField } from "./protobuf.ts";

export const paths = {
  range: "/etcdserverpb.KV/Range",
  rangeStream: "/etcdserverpb.KV/RangeStream",
  put: "/etcdserverpb.KV/Put",
  deleteRange: "/etcdserverpb.KV/DeleteRange",
  txn: "/etcdserverpb.KV/Txn",
  compact: "/etcdserverpb.KV/Compact",
  watch: "/etcdserverpb.Watch/Watch",
  leaseGrant: "/etcdserverpb.Lease/LeaseGrant",
  leaseRevoke: "/etcdserverpb.Lease/LeaseRevoke",
  leaseKeepAlive: "/etcdserverpb.Lease/LeaseKeepAlive",
  hashKv: "/etcdserverpb.Maintenance/HashKV",
  defragment: "/etcdserverpb.Maintenance/Defragment",
  snapshot: "/etcdserverpb.Maintenance/Snapshot",
} as const;

/** 40 bytes, the length of a common Kubernetes key. */
export function keyOf(index: number): Buffer {
  return Buffer.from(`/registry/configmaps/default/k${index.toString().padStart(10, "0")}`, "latin1");
}

export const keyPrefix = Buffer.from("/registry/configmaps/", "latin1");
export const keyPrefixEnd = Buffer.from("/registry/configmaps0", "latin1");

export function put(key: Buffer, value: Buffer, lease = 0): Buffer {
  return message(bytesField(1, key), bytesField(2, value), numberField(3, lease));
}

export function range(
  key: Buffer,
  options: { end?: Buffer; limit?: number; serializable?: boolean; byValue?: boolean } = {},
): Buffer {
  return message(
    bytesField(1, key),
    options.end === undefined ? Buffer.alloc(0) : bytesField(2, options.end),
    numberField(3, options.limit ?? 0),
    numberField(6, options.byValue === true ? 4 : 0),
    numberField(7, options.serializable === true ? 1 : 0),
  );
}

/** The transaction with which kube-apiserver creates, if `revision` is 0, and updates. */
export function txnPut(key: Buffer, value: Buffer, revision: number): Buffer {
  return ifUnchanged(key, revision, bytesField(2, put(key, value)));
}

/** The transaction with which kube-apiserver deletes. */
export function txnDelete(key: Buffer, revision: number): Buffer {
  return ifUnchanged(key, revision, bytesField(3, bytesField(1, key)));
}

/** Runs `operation` if the key was not modified since `revision`. Otherwise it reads the key, except in a create. */
function ifUnchanged(key: Buffer, revision: number, operation: Buffer): Buffer {
  // A MOD compare: a member of a oneof is written even when it is zero.
  const modRevision = revision === 0 ? Buffer.from([6 * 8, 0]) : numberField(6, revision);
  const compare = message(numberField(2, 2), bytesField(3, key), modRevision);
  const failure = revision === 0 ? [] : [bytesField(3, bytesField(1, range(key)))];
  return message(bytesField(1, compare), bytesField(2, operation), ...failure);
}

/** A transaction of plain puts. */
export function txnOfPuts(puts: readonly Buffer[]): Buffer {
  return message(...puts.map((one) => bytesField(2, bytesField(2, one))));
}

export function compact(revision: number, physical: boolean): Buffer {
  return message(numberField(1, revision), numberField(2, physical ? 1 : 0));
}

export function watchCreate(key: Buffer, end?: Buffer, prevKv = false): Buffer {
  const rangeEnd = end === undefined ? Buffer.alloc(0) : bytesField(2, end);
  return bytesField(1, message(bytesField(1, key), rangeEnd, numberField(6, prevKv ? 1 : 0)));
}

export function leaseGrant(id: number, ttl: number): Buffer {
  return message(numberField(1, ttl), numberField(2, id));
}

export function leaseKeepAlive(id: number): Buffer {
  return numberField(1, id);
}
