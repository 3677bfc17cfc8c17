// One key: its value, its history, and changes to it. A change never replaces a version that its author has not seen.
import { EMPTY } from "../../../base/bytes.ts";
import { compare, op } from "../../../client/services/kv.ts";
import type { RequestOp } from "../../../wire/generated/etcdserverpb.ts";
import type { KeyValue } from "../../../wire/generated/mvccpb.ts";
import { bufferOf, isText } from "../key-text.ts";
import { isSecret } from "../kubernetes/secret.ts";
import type { Responses, Value, Version } from "../page/api.ts";
import { type Context, PAGE_MILLIS, read } from "./context.ts";
import { Failure, ignoring } from "./failure.ts";
import { describeValue } from "./value.ts";

const VERSIONS_MAX = 10;

function versionOf({ modRevision, createRevision, version, lease }: KeyValue): Version {
  return {
    revision: modRevision,
    created: createRevision,
    version,
    lease: lease === 0n ? "" : lease.toString(16),
  };
}

export async function head(context: Context): Promise<Responses["head"]> {
  const { kvs, header } = await read(context, context.query.bytes("key"), { keysOnly: true });
  return { version: kvs[0] === undefined ? null : versionOf(kvs[0]), seenAt: header!.revision };
}

/**
 * Reads the key at `revision`. The oldest version that survived a compaction can only be read at a later revision,
 * `seenAt`.
 */
async function stored(context: Context): Promise<KeyValue> {
  const { query } = context;
  const revision = query.count("revision");
  const at = async (revision: number) => (await read(context, query.bytes("key"), { revision })).kvs[0];
  const reading = at(query.count("seenAt"));
  const later = await (revision === 0 ? reading : reading.catch(ignoring("compacted")));
  const kv = revision === 0 || later?.modRevision === revision ? later : await at(revision);
  if (kv === undefined) throw new Failure("invalid", "The key does not exist at this revision.");
  return kv;
}

function describe({ query, pacer, signal, forbidsSecrets }: Context, kv: KeyValue): Promise<Value> {
  const reveal = forbidsSecrets ? "never" : query.flag("reveal") ? "now" : "on request";
  return pacer.run(signal, async () => describeValue(kv.key, kv.value, reveal));
}

export async function value(context: Context): Promise<Value> {
  return await describe(context, await stored(context));
}

export async function current(context: Context): Promise<Responses["current"]> {
  const [kv] = (await read(context, context.query.bytes("key"), {})).kvs;
  return kv === undefined
    ? { version: null }
    : { version: versionOf(kv), value: await describe(context, kv) };
}

/** Walks back from `revision`, one read per version. A watch would make the member read all keys' history. */
export async function history(context: Context): Promise<Responses["history"]> {
  const versions: Responses["history"]["versions"] = [];
  const end = performance.now() + PAGE_MILLIS;
  let revision = context.query.count("revision");
  while (versions.length < VERSIONS_MAX && performance.now() < end) {
    const page = await read(context, context.query.bytes("key"), { revision }).catch(ignoring("compacted"));
    // A read at a future revision fails in the same way as a read at a compacted revision.
    if (page === undefined && versions.length === 0 && revision > (await head(context)).seenAt)
      throw new Failure("invalid", "The cluster has not reached this revision. Use the current one.");
    if (page === undefined) return { versions, end: "compacted" };
    const [kv] = page.kvs;
    if (kv !== undefined) versions.push({ ...versionOf(kv), bytes: kv.value.length, seenAt: revision });
    if (kv === undefined || kv.version === 1) return { versions, end: "created" };
    revision = kv.modRevision - 1;
  }
  return { versions, end: "more" };
}

/** `expected` is the revision of the key's last change, or 0 if it must not exist. The key keeps its lease, unless `lease` names one. */
export async function write(context: Context): Promise<Responses["write"]> {
  const { client, query } = context;
  const { succeeded, revision } = await client.txn({
    compare: [compare.modRevision(query.bytes("key"), "=", query.count("expected"))],
    success: [await change(context)],
  });
  if (succeeded) return { revision };
  throw conflict();
}

function conflict(): Failure {
  return new Failure(
    "conflict",
    "The key was modified concurrently, so nothing was written. Review its new value and try again.",
  );
}

async function change(context: Context): Promise<RequestOp> {
  const { query } = context;
  const key = query.bytes("key");
  const action = query.text("action");
  if (!["put", "restore", "delete"].includes(action))
    throw new Failure("invalid", '"action" must be put, restore or delete.');
  const [current] = (await read(context, key, {})).kvs;
  if ((current?.modRevision ?? 0) !== query.count("expected")) throw conflict();
  const before = bufferOf(current?.value ?? EMPTY);
  const after = action === "restore" ? (await stored(context)).value : Buffer.from(query.text("text"));
  // Below a long --etcd-prefix, any text in this folder would break the list of all Secrets.
  const isInFolder = `/${bufferOf(key)}`.includes("/secrets/");
  if (context.forbidsSecrets && (isInFolder || isSecret(key, before) || isSecret(key, after)))
    throw new Failure("denied", "This dashboard neither shows nor changes Secrets. Use kubectl.");
  // A non-text value is shown as YAML or as a dump. Writing that text back would destroy the value.
  if (action === "put" && !isText(before))
    throw new Failure("invalid", "The value is not text and cannot be edited here. Use kubectl or etcdctl.");
  if (action === "delete") return op.delete(key);
  const hasLease = query.text("lease") !== "";
  return op.put(
    key,
    after,
    hasLease ? { lease: query.leaseId("lease") } : { ignoreLease: current !== undefined },
  );
}
