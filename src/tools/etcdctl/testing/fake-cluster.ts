// Fixed responses for the tests of etcdctl. The name of an endpoint selects how its member behaves.
import { errors } from "../../../base/errors.ts";
import { RpcError } from "../../../client/errors.ts";
import { fieldsOf, methodOf } from "../../../wire/descriptor.ts";
import { codecs } from "../../../wire/generated/codecs.ts";

type Fields = Record<string, unknown>;

const header = { clusterId: 0xc1n, memberId: 0xa1n, revision: 9, raftTerm: 2 };
const kv = (key: string, modRevision: number, value = `v${modRevision}`): Fields => ({
  ...{ key, value, modRevision, createRevision: 3, version: 2, lease: 0x1fn },
});
const members = [
  { id: 0xa1n, name: "a", peerUrls: ["http://a:1", "http://a:2"], clientUrls: ["leader", "follower"] },
  { id: 0xb2n, peerUrls: ["http://b:1"], isLearner: true },
];
const put = { header, prevKv: kv("p/a", 4) };
const deleted = { header, deleted: 2, prevKvs: [kv("p/a", 4)] };
const range = { header, kvs: [kv("p/a", 5), kv("p/p/", 6)], count: 7 };
const perm = [
  { permType: 0, key: "a" },
  { permType: 1, key: "b", rangeEnd: "c" },
  { permType: 2, key: "d", rangeEnd: "\0" },
  { permType: 0, key: "e", rangeEnd: "g" },
];
const status = {
  ...{ version: "3.7.1", storageVersion: "3.6.0", dbSize: 3000, dbSizeInUse: 2000, dbSizeQuota: 9000 },
  ...{ leader: 0xa1n, raftIndex: 31, raftTerm: 2, raftAppliedIndex: 30 },
};
const events = [
  { kv: kv("p/a", 7), prevKv: kv("p/a", 5) },
  { kv: kv("p/b", 7) },
  { type: 1, kv: kv("p/c", 8, "") },
];

/** A list is a stream of responses. An error may end it. A method that is not listed returns only a header. */
const USUAL: Fields = {
  ...{ Range: range, Put: put, DeleteRange: deleted, MemberList: { members }, MemberRemove: { members } },
  RangeStream: [{ rangeResponse: { kvs: [kv("p/", 4)] } }, { rangeResponse: { ...range, more: true } }],
  Txn: { responses: [{ responsePut: put }, { responseDeleteRange: deleted }, { responseRange: range }] },
  Watch: [{ created: true }, { events }, {}, { canceled: true, compactRevision: 4 }],
  LeaseGrant: { id: 0x1fn, ttl: 60 },
  LeaseKeepAlive: { id: 0x1fn, ttl: 60 },
  LeaseTimeToLive: { id: 0x1fn, ttl: 50, grantedTtl: 60, keys: ["a", "b"] },
  LeaseLeases: { leases: [{ id: 0x1fn }, { id: 0x20n }] },
  MemberAdd: { member: members[1], members },
  Snapshot: [{ blob: "d".repeat(512), version: "3.7.0" }, { blob: "h".repeat(32) }],
  ...{
    Status: status,
    HashKV: { hash: 77, hashRevision: 8, compactRevision: 4 },
    Downgrade: { version: "3.7" },
  },
  ...{ AuthStatus: { enabled: true, authRevision: 4 }, UserList: { users: ["ann", "bob"] } },
  ...{ UserGet: { roles: ["r", "root"] }, RoleList: { roles: ["r", "root"] }, RoleGet: { perm } },
};

const failure = ({ code, message }: { code: number; message: string }) => new RpcError(code, message);
const ticket = { succeeded: true, responses: [{ responseRange: range }] };
const turn = { succeeded: true, responses: [{ responseRange: {} }] };

/** How a member differs from the usual one. `count` is the number of its earlier calls of the same method. */
function special(name: string, count: number): Fields | undefined {
  const alarms = [1, 2].map((alarm) => ({ memberId: 0xa0n + BigInt(alarm), alarm }));
  const queue = { Txn: count === 0 ? ticket : turn, Range: { kvs: [kv("n/1f", 5)] } };
  return {
    alarmed: { Alarm: { alarms: count === 0 ? alarms : [alarms[count - 1]] } },
    denied: { Range: failure(errors.permissionDenied) },
    full: { Range: {}, Put: failure(errors.noSpace), Alarm: failure(errors.noSpace) },
    empty: { Range: {}, RoleGet: {}, Txn: queue.Txn, Snapshot: [{ blob: "d".repeat(512) }] },
    slow: { Range: {} },
    follower: {
      Status: {
        ...{ ...status, header: { ...header, memberId: 0xb2n }, isLearner: true, errors: ["x", "y"] },
        downgradeInfo: { enabled: true, targetVersion: "3.6" },
      },
    },
    rootless: { AuthEnable: count === 0 ? failure(errors.rootRoleNotExist) : {} },
    queue: { ...queue, Watch: { created: true } },
    evicted: { Txn: count === 0 ? ticket : {} },
    expiring: {
      ...{ ...queue, LeaseGrant: { id: 0x1fn, ttl: 1 }, LeaseKeepAlive: { id: 0x1fn, ttl: 1 - count } },
      LeaseTimeToLive: { id: 0x1fn, ttl: -1 },
    },
    broken: { Snapshot: [{ blob: "d".repeat(544) }, failure(errors.corrupt)] },
  }[name];
}

/** Returns the encoded responses to a call of `path`. */
export function responsesOf(endpoint: string, path: string, count: number): (Uint8Array | RpcError)[] {
  if (endpoint === "down") return [failure(errors.corrupt)];
  const [method, type] = [path.split("/")[2]!, methodOf(path)!.response];
  return [special(endpoint, count)?.[method] ?? USUAL[method] ?? {}]
    .flat()
    .map((one) =>
      one instanceof RpcError ? one : codecs.get(type)!.encode(filled(type, { header, ...one })),
    );
}

function filled(type: string, given: Fields): Fields {
  const message = codecs.get(type)!.create() as Fields;
  for (const { property, kind, typeName, repeated, oneofProperty } of fieldsOf(type)!) {
    if (given[property] === undefined) continue;
    const convert = (one: unknown): unknown =>
      kind === "message" ? filled(typeName, one as Fields) : kind === "bytes" ? Buffer.from(`${one}`) : one;
    const value = repeated ? (given[property] as unknown[]).map(convert) : convert(given[property]);
    message[oneofProperty || property] = oneofProperty ? { case: property, value } : value;
  }
  return message;
}

/** Returns the method and the fields of a request that are not zero. */
export function requestText(path: string, bytes: Uint8Array): string {
  return path.split("/")[2] + textOf(codecs.get(methodOf(path)!.request)!.decode(bytes));
}

function textOf(value: unknown): string {
  if (value instanceof Uint8Array)
    return value.length > 64 ? `${value.length}B` : Buffer.from(value).toString().replaceAll("\0", "\\0");
  if (Array.isArray(value)) return value.length === 0 ? "" : `[${value.map(textOf).join(" ")}]`;
  if (typeof value !== "object") return value ? String(value) : "";
  if ("case" in value!) return `${value.case}=${textOf((value as Fields)["value"])}`;
  const fields = Object.entries(value!).flatMap(([name, one]) =>
    textOf(one) ? `${name}:${textOf(one)}` : [],
  );
  return `{${fields.join(" ")}}`.replace(/\b(?:request|requestUnion|targetUnion):/g, "");
}
