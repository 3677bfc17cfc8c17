// The command make-mirror: copies a prefix to another cluster, and then applies each change there, revision
// by revision.

import { errors } from "../../../base/errors.ts";
import { rawBytesOf } from "../../../base/raw-bytes.ts";
import { connect, connectWith, credentialsOf, openContext, tlsOf } from "../../../cli/connection/context.ts";
import { Exit, fail } from "../../../cli/exit.ts";
import type { Run } from "../../../cli/specs.ts";
import { RpcError } from "../../../client/errors.ts";
import { op } from "../../../client/services/kv.ts";
import type { ServiceClient } from "../../../client/services/service-client.ts";
import type { RequestOp } from "../../../wire/generated/etcdserverpb.ts";
import { EventType } from "../../../wire/generated/mvccpb.ts";

const REPORT_MILLIS = 30_000;

type Plan = {
  readonly source: ServiceClient;
  readonly destination: ServiceClient;
  readonly prefix: Uint8Array;
  /** Maps a source key to its key in the destination. */
  readonly rename: (key: Uint8Array) => Uint8Array;
  readonly opsMax: number;
  total: number;
};

/** Replaces only the first occurrence of the prefix, as etcdctl does. */
function renamer(from: string, to: string): (key: Uint8Array) => Uint8Array {
  const [old, fresh] = [rawBytesOf(from), rawBytesOf(to)];
  return (key) => {
    const bytes = Buffer.from(key.buffer, key.byteOffset, key.length);
    const at = bytes.indexOf(old);
    if (at < 0) return key;
    return Buffer.concat([bytes.subarray(0, at), fresh, bytes.subarray(at + old.length)]);
  };
}

/** Copies all current keys with the prefix. Returns the revision that was copied. */
async function copyBase(plan: Plan): Promise<number> {
  const { source, destination, prefix } = plan;
  let revision = 0;
  for await (const page of source.kv.pages(prefix, { prefix: true })) {
    revision = page.revision;
    for (const { key, value } of page.kvs) {
      await destination.kv.put(plan.rename(key), value);
      plan.total++;
    }
  }
  return revision;
}

async function follow(plan: Plan, revision: number): Promise<void> {
  const watcher = plan.source.watch(plan.prefix, { prefix: true, revision: revision + 1 });
  for await (const response of watcher) {
    if (response.compactRevision !== 0) throw new RpcError(errors.compacted.code, errors.compacted.message);
    let last = 0;
    let ops: RequestOp[] = [];
    for (const event of response.events) {
      const kv = event.kv!;
      if ((last !== 0 && kv.modRevision > last) || ops.length === plan.opsMax) {
        await plan.destination.kv.txn({ success: ops });
        ops = [];
      }
      last = kv.modRevision;
      const key = plan.rename(kv.key);
      ops.push(event.type === EventType.DELETE ? op.delete(key) : op.put(key, kv.value));
      plan.total++;
    }
    if (ops.length > 0) await plan.destination.kv.txn({ success: ops });
  }
}

export const run: Run = async (invocation) => {
  const { args, flags, output } = invocation;
  if (args.length !== 1) fail(Exit.BadArgs, "make-mirror takes one destination argument");
  const user = await credentialsOf(
    flags.string("dest-user"),
    flags.string("dest-password"),
    "Destination Password: ",
  );
  const tls = await tlsOf({
    cert: flags.string("dest-cert"),
    key: flags.string("dest-key"),
    cacert: flags.string("dest-cacert"),
    serverName: "",
    insecureTransport: flags.bool("dest-insecure-transport"),
    insecureSkipVerify: false,
  });
  const destination = await connectWith({
    endpoints: [args[0]!],
    ...(tls === undefined ? {} : { tls }),
    ...user,
    dialTimeoutMillis: flags.durationMillis("dial-timeout"),
    keepaliveTimeMillis: flags.durationMillis("keepalive-time"),
    keepaliveTimeoutMillis: flags.durationMillis("keepalive-timeout"),
    sendBytesMax: flags.number("max-request-bytes"),
    receiveBytesMax: flags.number("max-recv-bytes"),
  });
  const context = await openContext(invocation);
  const source = await connect(context);
  const prefix = flags.string("prefix");
  const noPrefix = flags.bool("no-dest-prefix");
  const given = flags.string("dest-prefix");
  if (noPrefix && given !== "") {
    fail(Exit.BadArgs, "`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one");
  }
  const start = Math.max(0, flags.number("rev") - 1);
  // With --rev nothing is copied first, and etcdctl uses --dest-prefix as given, even if it is empty.
  const target = start === 0 && !noPrefix && given === "" ? prefix : given;
  const plan: Plan = {
    source,
    destination,
    prefix: rawBytesOf(prefix),
    rename: renamer(prefix, target),
    opsMax: flags.number("max-txn-ops"),
    total: 0,
  };
  const report = setInterval(() => output.out(`${plan.total}\n`), REPORT_MILLIS);
  try {
    await follow(plan, start === 0 ? await copyBase(plan) : start);
  } catch (error) {
    if (!(error instanceof RpcError)) throw error;
    fail(Exit.Error, error.message);
  } finally {
    clearInterval(report);
  }
  fail(Exit.Error, "<nil>");
};
