// kube-apiserver's create, update and delete, which are transactions, beside Puts of the same size. One watcher receives
// every change with its previous value, as kube-apiserver's cache did up to Kubernetes 1.37.

import { fixedCount } from "../test/framework/load/closed-loop.ts";
import { Connection } from "../test/framework/load/connection.ts";
import { Histogram } from "../test/framework/load/histogram.ts";
import { countField, fieldOf } from "../test/framework/load/protobuf.ts";
import {
  keyOf,
  keyPrefix,
  keyPrefixEnd,
  paths,
  put,
  txnDelete,
  txnPut,
  watchCreate,
} from "../test/framework/load/requests.ts";
import { until } from "../test/framework/until.ts";
import { type Measures, type Session, usedCpu } from "./session.ts";

const VALUE = Buffer.alloc(256, "v");
const Field = { header: 1, revision: 3, succeeded: 2, created: 3, events: 11 } as const;

type Phase = {
  readonly name: string;
  readonly path: string;
  readonly request: (key: Buffer, revision: number) => Buffer;
};

/** Each phase finds the keys as the one before has left them. */
const PHASES: readonly Phase[] = [
  { name: "put-new", path: paths.put, request: (key) => put(key, VALUE) },
  { name: "put", path: paths.put, request: (key) => put(key, VALUE) },
  { name: "update", path: paths.txn, request: (key, revision) => txnPut(key, VALUE, revision) },
  { name: "delete", path: paths.txn, request: txnDelete },
];
const CREATE: Phase = { name: "create", path: paths.txn, request: (key) => txnPut(key, VALUE, 0) };

/** The metrics have names such as `cpu@update`. */
export async function kubernetesWrites(session: Session): Promise<Measures> {
  const watching = await Connection.open(session.target);
  const seen = { created: 0, events: 0 };
  watching.stream(paths.watch, {
    onMessage: (body) => {
      seen.created += countField(body, Field.created);
      seen.events += countField(body, Field.events);
    },
    onEnd: () => {},
  })(watchCreate(keyPrefix, keyPrefixEnd, true));
  try {
    await until(() => seen.created > 0, "the creation of the watcher", 10_000, 5);
    const count = session.quick ? 10_000 : 50_000;
    const measures: Measures = {};
    let firstKey = 0;
    // The first round warms up.
    for (const keys of [count / 2, count])
      for (const phases of [PHASES, [CREATE]]) {
        const revisions = new Float64Array(keys);
        for (const phase of phases)
          Object.assign(measures, await run(session, phase, firstKey, revisions, seen));
        firstKey += keys;
      }
    return measures;
  } finally {
    watching.close();
  }
}

/** Writes one key for each of `revisions`, and updates them. The requests are built before the clock starts. */
async function run(
  session: Session,
  { name, path, request }: Phase,
  firstKey: number,
  revisions: Float64Array,
  seen: { readonly events: number },
): Promise<Measures> {
  const count = revisions.length;
  const requests = Array.from(revisions, (revision, n) => request(keyOf(firstKey + n), revision));
  const latency = new Histogram();
  const [events, cpu] = [seen.events + count, usedCpu(session)];
  let failed = 0;
  const seconds = await fixedCount({
    targets: session.targets,
    connections: 100,
    clients: 1000,
    path,
    count,
    request: (n) => requests[n]!,
    onReply: (n, reply, millis) => {
      latency.record(millis);
      if (path === paths.txn && countField(reply, Field.succeeded) === 0) failed++;
      revisions[n] = fieldOf(fieldOf(reply, Field.header)!.bytes!, Field.revision)!.number!;
    },
  });
  if (failed > 0) throw new Error(`${name}: ${failed} transactions did not succeed`);
  await until(() => seen.events === events, `the events of ${name}`, 60_000, 5);
  return {
    [`rate@${name}`]: count / seconds,
    [`p99@${name}`]: latency.quantile(0.99),
    [`cpu@${name}`]: ((usedCpu(session) - cpu) * 1000) / count,
  };
}
