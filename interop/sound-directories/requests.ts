// The kinds of requests that a history draws. An event is noted only when a response shows that it has happened.
import { latin1ToBytes } from "../../src/base/bytes.ts";
import { compare, op, type Transaction } from "../../src/client/services/kv.ts";
import type { ServiceClient } from "../../src/client/services/service-client.ts";
import type { SeededRandom } from "../../src/sim/random.ts";
import {
  AlarmAction,
  AlarmType,
  type Compare,
  encodeAlarmRequest,
  type RequestOp,
} from "../../src/wire/generated/etcdserverpb.ts";
import {
  decodeLockResponse,
  encodeLockRequest,
  encodeUnlockRequest,
} from "../../src/wire/generated/v3lockpb.ts";
import { until } from "../../test/framework/until.ts";
import type { Event } from "./corpus.ts";
import { attempt, PASSWORD, refusalOf, type Session } from "./session.ts";

export type Scene = {
  readonly random: SeededRandom;
  readonly session: Session;
  readonly hasPeer: boolean;
  note(event: Event): void;
};
export type Draw = (scene: Scene) => Promise<unknown>;

/** No lease with this TTL expires between the copy of a directory and the reading of its expected keys. */
const LONG_TTL_SECONDS = 36_000;
const UNKNOWN_LEASE = 0x7777n;
const FUTURE_REVISION = 2 ** 50;
const PAGE_BYTES = 4096;

/** Few keys, so that requests meet each other's writes. */
function keyOf(random: SeededRandom): Uint8Array {
  const prefix = random.pick(["/app/", "/app/", "/data/", "/data/", "/other/", "\xff\0"]);
  return latin1ToBytes(`${prefix}${random.below(12)}${random.once(30) ? "k".repeat(300) : ""}`);
}

function smallValue(random: SeededRandom): Uint8Array {
  return random.once(2)
    ? latin1ToBytes(random.pick(["on", "off", "default"]))
    : random.bytes(random.between(1, 200));
}

function leaseOf(random: SeededRandom): bigint {
  return BigInt(random.between(1, 4));
}

function compareOf(random: SeededRandom): Compare {
  const [key, sign] = [keyOf(random), random.pick(["=", "!=", "<", ">"] as const)];
  return random.pick([
    () => compare.version(key, sign, random.below(3)),
    () => compare.createRevision(key, sign, 0),
    () => compare.modRevision(key, sign, random.below(300)),
    () => compare.value(key, sign, smallValue(random)),
    () => compare.lease(key, sign, random.once(2) ? 0n : leaseOf(random)),
    () => compare.version("/app/", sign, random.below(3), { prefix: true }),
  ])();
}

function transactionOf(random: SeededRandom, depth: number): Transaction {
  const operation = (): RequestOp =>
    random.pick([
      () => op.put(keyOf(random), smallValue(random)),
      () => op.put(keyOf(random), smallValue(random)),
      () => op.put(keyOf(random), smallValue(random), { lease: random.once(4) ? leaseOf(random) : 0n }),
      () => op.delete(keyOf(random), { prefix: random.once(4) }),
      () => op.get(keyOf(random)),
    ])();
  const branch = (): RequestOp[] => [
    ...Array.from({ length: random.below(3) }, operation),
    ...(depth > 0 ? [op.txn(transactionOf(random, depth - 1))] : []),
  ];
  const compares = Array.from({ length: random.between(depth > 0 ? 0 : 1, 2) }, () => compareOf(random));
  return { compare: compares, success: branch(), failure: branch() };
}

async function commitDatabase(session: Scene["session"]): Promise<void> {
  await session.raw("/etcdserverpb.Maintenance/Hash", new Uint8Array(0), await session.tokenOf("root"));
}

/** One write of any simple kind, for a client or a moment in which it may be refused. */
export function anyWrite(random: SeededRandom, { kv }: ServiceClient): Promise<unknown> {
  return random.pick<() => Promise<unknown>>([
    () => kv.put(keyOf(random), smallValue(random)),
    () => kv.put(keyOf(random), smallValue(random), { prevKv: random.once(2) }),
    () => kv.delete(keyOf(random), { prefix: random.once(3) }),
    () => kv.txn({ success: [op.put(keyOf(random), smallValue(random))] }),
    () => kv.txn(transactionOf(random, 0)),
  ])();
}

export const put: Draw = async ({ random, session, note }) => {
  const key = random.once(2) ? keyOf(random) : `/unique/${random.below(1e9)}`;
  if (await attempt(session.root.kv.put(key, smallValue(random)))) note("put");
};

/** An application creates its defaults at each of its starts, and every start but the first fails the compare. */
export async function putIfAbsent({ session, note }: Scene, key: string): Promise<void> {
  const txn = { compare: [compare.createRevision(key, "=", 0)], success: [op.put(key, "default")] };
  if ((await attempt(session.root.kv.txn(txn)))?.succeeded === false) note("repeated put if absent");
}

export const putDefault: Draw = (scene) => putIfAbsent(scene, `/defaults/${scene.random.below(4)}`);

const awkwardValue: Draw = async ({ random, session, note }) => {
  const zeros = new Uint8Array(
    random.pick([1, 511, 512, 1024, PAGE_BYTES, 3 * PAGE_BYTES]) + random.below(2) * 77,
  );
  const some = random.bytes(random.between(1, 5000));
  const [event, parts] = random.pick<[Event, Uint8Array[]]>([
    ["empty value", []],
    ["value of zeros", [zeros]],
    ["value ending in zeros", [some, zeros]],
    ["value containing zeros", [some, zeros, some]],
    ["value of several pages", [random.bytes(random.between(2 * PAGE_BYTES, 8 * PAGE_BYTES))]],
  ]);
  if (await attempt(session.root.kv.put(keyOf(random), Buffer.concat(parts)))) note(event);
};

const malformed: Draw = async ({ random, session, note }) => {
  const { kv, lease } = session.root;
  const [key, value] = [keyOf(random), smallValue(random)];
  const after = (second: RequestOp) => () => kv.txn({ success: [op.put(key, value), second] });
  // etcd logs most of these before it finds the mistake.
  const request = random.pick<() => Promise<unknown>>([
    () => kv.put(key, value, { lease: UNKNOWN_LEASE }),
    () => kv.put("/absent", "", { ignoreValue: true }),
    () => kv.put("", value),
    after(op.put("/second", value, { lease: UNKNOWN_LEASE })),
    after(op.put("/absent", value, { ignoreLease: true })),
    after(op.put(key, "twice")),
    () => kv.compact(FUTURE_REVISION),
    () => lease.revoke(UNKNOWN_LEASE),
  ]);
  if ((await refusalOf(request())) !== "") note("malformed write");
};

/**
 * Before 3.7, etcd leaves out the ranges of a transaction if no client waits for its response (etcd#18667). So it
 * refuses this one at first, but applies it in a replay of its WAL and on a follower, whose data then differs. Cairn
 * keeps the outcome that the client was told, so the entry is committed to the database before anything could replay it.
 */
const failedRange: Draw = async ({ random, session, hasPeer, note }) => {
  if (hasPeer) return;
  const range = op.get("/absent", { revision: random.pick([1, FUTURE_REVISION]) });
  const success = [op.put(keyOf(random), smallValue(random)), range];
  if (/required revision/.test(await refusalOf(session.root.kv.txn({ success }))))
    note("write with a failed range");
  // etcd 3.4 stores its consistent index only with a change.
  await attempt(session.root.kv.put("/after-failed-range", ""));
  await commitDatabase(session);
};

const lock: Draw = async ({ random, session, note }) => {
  const lease = leaseOf(random);
  await attempt(session.root.lease.grant(LONG_TTL_SECONDS, { id: lease }));
  const token = await session.tokenOf("root");
  // A lock is named after its lease, so that a request never waits for another holder.
  const request = encodeLockRequest({ name: latin1ToBytes(`/locks/${lease}`), lease });
  const response = await session.raw("/v3lockpb.Lock/Lock", request, token);
  if (response === undefined) return;
  note("lock");
  if (random.once(2))
    await session.raw("/v3lockpb.Lock/Unlock", encodeUnlockRequest(decodeLockResponse(response)), token);
};

const leases: Draw = async ({ random, session, note }) => {
  const { kv, lease } = session.root;
  const id = leaseOf(random);
  if (random.once(3)) return (await attempt(lease.revoke(id))) && note("revoked lease");
  await attempt(lease.grant(LONG_TTL_SECONDS, { id }));
  return await attempt(kv.put(keyOf(random), smallValue(random), { lease: id }));
};

/** Runs `meanwhile` during the lifetime of a short lease, and waits for the deletion of its keys. */
export async function expireLease(
  { random, session, note }: Scene,
  meanwhile: () => Promise<void>,
): Promise<void> {
  const { kv, lease } = session.root;
  const granted = await attempt(lease.grant(1));
  if (granted === undefined) return await meanwhile();
  for (let keys = random.below(4); keys > 0; keys--)
    await attempt(kv.put(keyOf(random), smallValue(random), { lease: granted.id }));
  await meanwhile();
  const isGone = async () => (await attempt(lease.list()))?.leases.every(({ id }) => id !== granted.id);
  await until(isGone, "a lease to expire", 60_000, 200);
  note("expired lease");
}

export async function enableAuth({ session, note }: Scene): Promise<void> {
  const { auth } = session.root;
  if ((await session.tokenOf("root")) !== undefined) return;
  for (const name of ["root", "app"]) {
    await attempt(auth.userAdd(name, PASSWORD));
    await attempt(auth.roleAdd(name));
    await attempt(auth.userGrantRole(name, name));
  }
  if (await attempt(auth.enable())) note("auth enabled");
}

const changePermission: Draw = async ({ random, session, note }) => {
  const { auth } = session.root;
  const name = random.pick(["/app", "/data"]);
  const [key, rangeEnd] = [latin1ToBytes(`${name}/`), latin1ToBytes(`${name}0`)];
  const change = random.once(3)
    ? auth.roleRevokePermission("app", key, rangeEnd)
    : auth.roleGrantPermission("app", { permType: random.pick([0, 1, 2, 2] as const), key, rangeEnd });
  if (await attempt<unknown>(change)) note("permission change");
};

export const restrictedWrite: Draw = async ({ random, session, note }) => {
  const token = random.once(5) ? undefined : await session.tokenOf("app");
  const refusal = await session.withToken(token, (client) => refusalOf(anyWrite(random, client)));
  // The permission may have been missing only for a range; see `failedRange`.
  await commitDatabase(session);
  if (/permission denied|user name is empty/.test(refusal)) note("denied write");
};

/** A JWT has the revision of the auth store, so after a change there its writes are logged and then rejected. */
const outdatedToken: Draw = async (scene) => {
  const { random, session, note } = scene;
  const token = await session.tokenOf("root");
  await changePermission(scene);
  const refusal = await session.withToken(token, (client) => refusalOf(anyWrite(random, client)));
  if (/revision of auth store is old/.test(refusal)) note("outdated token");
};

/** Needs a server whose tokens last a second. Each use renews a simple token, so the attempts are far apart. */
export async function expireToken({ random, session, note }: Scene): Promise<void> {
  const token = await session.tokenOf("root");
  if (token === undefined) return;
  const isExpired = async () =>
    /invalid auth token/.test(
      await session.withToken(token, (client) => refusalOf(anyWrite(random, client))),
    );
  await until(isExpired, "a token to expire", 60_000, 2200);
  note("expired token");
}

export async function disarm({ session }: Scene): Promise<void> {
  await until(() => attempt(session.root.maintenance.alarmDisarm()), "the alarms to be disarmed");
}

const alarm: Draw = async (scene) => {
  const { random, session, note } = scene;
  const memberId = (await attempt(session.root.maintenance.status()))?.header?.memberId ?? 0n;
  const type = random.once(3) ? AlarmType.CORRUPT : AlarmType.NOSPACE;
  const request = encodeAlarmRequest({ action: AlarmAction.ACTIVATE, memberId, alarm: type });
  await session.raw("/etcdserverpb.Maintenance/Alarm", request, await session.tokenOf("root"));
  for (let writes = random.between(1, 4); writes > 0; writes--)
    if (/space exceeded|corrupt/.test(await refusalOf(anyWrite(random, session.root))))
      note("write under an alarm");
  await disarm(scene);
};

export const compaction: Draw = async ({ random, session, note }) => {
  const { kv } = session.root;
  const [back, physical] = [random.pick([0, 0, 1, 5, 40]), random.once(2)];
  const current = (await attempt(kv.get("/absent")))?.header?.revision ?? 1;
  if (await attempt(kv.compact(Math.max(1, current - back), { physical }))) note("compaction");
};

/** Each kind has a weight. A kind that `isSerial` must not be interrupted by a kill, or run beside another. */
export type Kind = { readonly weight: number; readonly draw: Draw; readonly isSerial?: boolean };

export const KINDS: readonly Kind[] = [
  { weight: 20, draw: put },
  { weight: 6, draw: awkwardValue },
  { weight: 4, draw: malformed },
  { weight: 1, draw: failedRange, isSerial: true },
  { weight: 2, draw: lock, isSerial: true },
  { weight: 5, draw: leases },
  { weight: 1, draw: alarm, isSerial: true },
  { weight: 1, draw: compaction },
  { weight: 2, draw: changePermission },
  { weight: 1, draw: outdatedToken, isSerial: true },
  { weight: 4, draw: restrictedWrite, isSerial: true },
  { weight: 3, draw: putDefault },
  {
    weight: 6,
    draw: async ({ random, session, note }) => {
      const response = await attempt(
        session.root.kv.put(`/heartbeat/${random.below(2)}`, "alive", { prevKv: true }),
      );
      if (response?.prevKv !== undefined) note("repeated identical put");
    },
  },
  {
    weight: 8,
    draw: async ({ random, session, note }) => {
      if ((await attempt(session.root.kv.txn(transactionOf(random, 0))))?.succeeded === false)
        note("failed compare");
    },
  },
  {
    weight: 5,
    draw: async ({ random, session, note }) => {
      if (await attempt(session.root.kv.txn(transactionOf(random, random.between(1, 2)))))
        note("nested transaction");
    },
  },
  {
    weight: 4,
    draw: async ({ random, session, note }) => {
      const { kv } = session.root;
      const ignoreValue = random.once(2);
      const options = { ignoreValue, ignoreLease: !ignoreValue || random.once(2) };
      const [key, value] = [keyOf(random), ignoreValue ? "" : smallValue(random)];
      const request = random.once(2)
        ? kv.put(key, value, options)
        : kv.txn({ success: [op.put(key, value, options)] });
      if (await attempt<unknown>(request)) note("ignore_value or ignore_lease");
    },
  },
  {
    weight: 3,
    draw: async ({ random, session, note }) => {
      const [key, range] = random.pick([
        [keyOf(random), {}],
        [keyOf(random), { prefix: true }],
        [`/unique/${random.below(10)}`, { prefix: true }],
        ["/data/", { prefix: true }],
        ["/other/", { fromKey: true }],
      ] as const);
      if (((await attempt(session.root.kv.delete(key, range)))?.deleted ?? 0) > 1) note("range delete");
    },
  },
  {
    weight: 1,
    draw: async ({ session, note }) => {
      if (await attempt(session.root.maintenance.defragment())) note("defragmentation");
    },
  },
  {
    weight: 1,
    isSerial: true,
    draw: async (scene) => {
      if (scene.random.once(2)) await enableAuth(scene);
      else if ((await scene.session.tokenOf("root")) && (await attempt(scene.session.root.auth.disable())))
        scene.note("auth disabled");
    },
  },
];
