// Requests that read or change the whole store, as bytes.
import { bytesField, message, numberField } from "./protobuf.ts";
import { compact, paths, watchCreate } from "./requests.ts";

/**
 * Parameters of the requests: a revision from the middle of the history, the newest revision, and a lease that is
 * attached to half of the keys.
 */
export interface Filled {
  readonly middle: number;
  readonly newest: number;
  readonly lease: number;
}

export interface WholePass {
  readonly name: string;
  readonly path: string;
  readonly body: (filled: Filled) => Buffer;
  /** The stream stays open, so the request counts as complete when all keys have arrived. */
  readonly endless?: boolean;
}

const first = Buffer.from("k");
const behind = Buffer.from("m");
const [KEY, VERSION, CREATE, MOD, VALUE] = [0, 1, 2, 3, 4];
const [ASCEND, DESCEND] = [1, 2];

interface RangeFields {
  readonly limit?: number;
  readonly revision?: number;
  readonly order?: number;
  readonly target?: number;
  readonly keysOnly?: boolean;
  readonly countOnly?: boolean;
  readonly minMod?: number;
  readonly maxCreate?: number;
}

function everything(fields: RangeFields = {}): Buffer {
  return message(
    bytesField(1, first),
    bytesField(2, behind),
    numberField(3, fields.limit ?? 0),
    numberField(4, fields.revision ?? 0),
    numberField(5, fields.order ?? 0),
    numberField(6, fields.target ?? 0),
    numberField(8, fields.keysOnly === true ? 1 : 0),
    numberField(9, fields.countOnly === true ? 1 : 0),
    numberField(10, fields.minMod ?? 0),
    numberField(13, fields.maxCreate ?? 0),
  );
}

function list(name: string, fields: (filled: Filled) => RangeFields): WholePass {
  return { name, path: paths.range, body: (filled) => everything(fields(filled)) };
}

function txn(name: string, ...parts: Buffer[]): WholePass {
  return { name, path: paths.txn, body: () => message(...parts) };
}

const nothing = (): Buffer => Buffer.alloc(0);
const aPut = bytesField(
  2,
  bytesField(2, message(bytesField(1, Buffer.from("a")), bytesField(2, Buffer.from("b")))),
);
const inTxn = (fields: RangeFields): Buffer => bytesField(2, bytesField(1, everything(fields)));
/** VERSION GREATER 0, for every key. */
const compareAll = bytesField(
  1,
  message(numberField(1, 1), bytesField(3, first), Buffer.from([32, 0]), bytesField(64, behind)),
);

/** The order matters: the deletions come near the end, followed only by requests that read the deleted keys. */
export const wholePasses: readonly WholePass[] = [
  list("list, by key", () => ({})),
  list("list, by key, keys only", () => ({ keysOnly: true })),
  list("list, by key, descending", () => ({ order: DESCEND, target: KEY })),
  list("list, by value", () => ({ order: DESCEND, target: VALUE })),
  list("list, by value, first 10", () => ({ order: ASCEND, target: VALUE, limit: 10 })),
  list("list, by version", () => ({ order: ASCEND, target: VERSION })),
  list("list, by creation, first 1", () => ({ order: ASCEND, target: CREATE, limit: 1 })),
  list("list, by modification", () => ({ order: DESCEND, target: MOD })),
  list("list, modified since", ({ middle }) => ({ minMod: middle })),
  list("list, created before, first 10", ({ middle }) => ({ maxCreate: middle, limit: 10 })),
  list("list, old revision, first 10", ({ middle }) => ({ revision: middle, limit: 10 })),
  list("count", () => ({ countOnly: true })),
  list("count, old revision", ({ middle }) => ({ countOnly: true, revision: middle })),
  txn("txn that reads, by value, first 10", inTxn({ order: ASCEND, target: VALUE, limit: 10 })),
  txn("txn that reads everything", inTxn({})),
  txn("txn that compares everything", compareAll, aPut),
  txn("txn that puts and sorts, first 10", aPut, inTxn({ order: DESCEND, target: MOD, limit: 10 })),
  { name: "HashKV", path: "/etcdserverpb.Maintenance/HashKV", body: nothing },
  { name: "Hash", path: "/etcdserverpb.Maintenance/Hash", body: nothing },
  { name: "snapshot", path: paths.snapshot, body: nothing },
  { name: "watch from the beginning", path: paths.watch, endless: true, body: () => watchSince(2) },
  {
    name: "time to live with keys",
    path: "/etcdserverpb.Lease/LeaseTimeToLive",
    body: ({ lease }) => message(numberField(1, lease), numberField(2, 1)),
  },
  { name: "leases", path: "/etcdserverpb.Lease/LeaseLeases", body: nothing },
  { name: "members", path: "/etcdserverpb.Cluster/MemberList", body: nothing },
  { name: "status", path: "/etcdserverpb.Maintenance/Status", body: nothing },
  { name: "compaction", path: paths.compact, body: ({ newest }) => compact(newest, true) },
  { name: "defragmentation", path: "/etcdserverpb.Maintenance/Defragment", body: nothing },
  {
    name: "revocation of a lease",
    path: "/etcdserverpb.Lease/LeaseRevoke",
    body: ({ lease }) => numberField(1, lease),
  },
  {
    name: "deletion of everything",
    path: "/etcdserverpb.KV/DeleteRange",
    body: () => message(bytesField(1, first), bytesField(2, behind)),
  },
  // If only the deletion ran before this watch, all events have the same revision.
  {
    name: "watch of the deletions",
    path: paths.watch,
    endless: true,
    body: ({ newest }) => watchSince(newest + 1),
  },
  { name: "stream over deleted keys", path: "/etcdserverpb.KV/RangeStream", body: () => everything() },
];

function watchSince(revision: number): Buffer {
  // start_revision is field 3 of the create request that watchCreate wraps.
  const plain = watchCreate(first, behind);
  return bytesField(1, message(plain.subarray(2), numberField(3, revision)));
}
