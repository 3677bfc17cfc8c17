// The dimension "how many at once": requests that are each within the limits, and arrive together.
import { bytesField, message, numberField } from "../load/protobuf.ts";
import { authorization, grpcCall, grpcHeaders, http2, httpPost } from "./framing.ts";
import {
  endOf,
  type Input,
  joined,
  list,
  nameOf,
  numbered,
  SCRATCH_PREFIX,
  STORE_KEYS,
  STORE_PREFIX,
  type Target,
} from "./input.ts";
import { callAs, putKeys } from "./setup.ts";

const KV = "/etcdserverpb.KV";
const text = (number: number, value: string): Buffer => bytesField(number, Buffer.from(value));
const keysOf = (prefix: string): Buffer => message(text(1, prefix), text(2, endOf(prefix)));
const success = (kind: number, ...fields: Buffer[]): Buffer =>
  bytesField(2, bytesField(kind, message(...fields)));
const put = (index: number, bytes = 1): Buffer =>
  success(2, text(1, numbered(SCRATCH_PREFIX, index)), text(2, "v".repeat(bytes)));
/** No value equals "x", so the compare reads all of them. */
const compare = (keys = STORE_KEYS): Buffer =>
  bytesField(
    1,
    message(
      numberField(1, 3),
      numberField(2, 3),
      text(3, STORE_PREFIX),
      text(7, "x"),
      text(64, numbered(STORE_PREFIX, keys)),
    ),
  );
const SORTED_BY_VALUE = message(
  keysOf(STORE_PREFIX),
  numberField(3, 1),
  numberField(5, 1),
  numberField(6, 4),
);
const LEASE = 2 ** 41;
const DELETED = `${SCRATCH_PREFIX}deleted/`;

type Kind = readonly [name: string, sizeMax: number, method: string, fields: readonly Buffer[]];

const KINDS: Readonly<Record<string, readonly Kind[]>> = {
  "writes that compare": [
    ["all values", 512, `${KV}/Txn`, [compare(), put(0)]],
    ["all values twice", 256, `${KV}/Txn`, [compare(), compare(), put(0)]],
    ["2,000 values", 8192, `${KV}/Txn`, [compare(2000), put(0)]],
  ],
  "long reads": [
    ["128 compares", 128, `${KV}/Txn`, list(128, () => compare())],
    ["128 sorted ranges", 128, `${KV}/Txn`, list(128, () => success(1, SORTED_BY_VALUE))],
    ["a sorted range", 1024, `${KV}/Range`, [SORTED_BY_VALUE]],
  ],
  "other calls": [
    ["128 puts", 4096, `${KV}/Txn`, list(128, put)],
    ["a put of 1 MB", 128, `${KV}/Txn`, [put(0, 1e6)]],
    ["a put and a sorted range", 1024, `${KV}/Txn`, [put(0), success(1, SORTED_BY_VALUE)]],
    [
      "a put and 4,000 rows",
      1024,
      `${KV}/Txn`,
      [put(0), success(1, text(1, STORE_PREFIX), text(2, numbered(STORE_PREFIX, 4000)))],
    ],
    ["a delete of deleted keys", 8192, `${KV}/DeleteRange`, [keysOf(DELETED)]],
    [
      "the keys of a lease",
      2048,
      "/etcdserverpb.Lease/LeaseTimeToLive",
      [numberField(1, LEASE), numberField(2, 1)],
    ],
    ["a list", 256, `${KV}/Range`, [keysOf(STORE_PREFIX)]],
    ["a streamed list", 256, `${KV}/RangeStream`, [keysOf(STORE_PREFIX)]],
    ["one lock", 1024, "/v3lockpb.Lock/Lock", [text(1, `${SCRATCH_PREFIX}lock`)]],
  ],
};

function calls(target: Target, method: string, request: Buffer, count: number, first = 0): string {
  const [headers, encoded] = [grpcHeaders(method, target.tokens.user), request.toString("latin1")];
  return joined(count, (index) => grpcCall(first + index, headers, [encoded]));
}

function callInputs(dimension: string, [name, sizeMax, method, fields]: Kind): Omit<Input, "isCrowd">[] {
  return [1, 64].map((connections) => ({
    dimension: `at once ${dimension}`,
    variant: `${name}, on ${connections === 1 ? "one connection" : `${connections} connections`}`,
    sizeMax,
    async build(size, target) {
      if (method.endsWith("DeleteRange")) await putKeys(target, DELETED, STORE_KEYS);
      if (method.endsWith("TimeToLive")) {
        const grant = message(numberField(1, 1_000_000), numberField(2, LEASE));
        // The lease may exist from an earlier size. If it is missing, the puts fail.
        await callAs(target, "user", "/etcdserverpb.Lease/LeaseGrant", grant).catch(() => {});
        await putKeys(target, `${SCRATCH_PREFIX}leased/`, STORE_KEYS, LEASE, "root");
      }
      const count = Math.ceil(size / connections);
      return { ...http2(calls(target, method, message(...fields), count), count), connections };
    },
  }));
}

function watcherInput(variant: string, end: (index: number) => string): Input {
  return {
    dimension: "at once watchers under writes",
    variant,
    sizeMax: 40_000,
    build(size, target) {
      const key = text(1, numbered(SCRATCH_PREFIX, 0));
      const creates = list(size, (index) =>
        bytesField(1, message(key, text(2, end(index)))).toString("latin1"),
      );
      const watch = grpcCall(0, grpcHeaders("/etcdserverpb.Watch/Watch", target.tokens.user), creates, false);
      // The compare spreads the writes over many batches.
      return http2(watch + calls(target, `${KV}/Txn`, message(compare(), put(0)), 64, 1), 65);
    },
  };
}

const GATEWAY_PUTS: Input = {
  dimension: "at once other calls",
  variant: "a gateway put of 1 MB",
  sizeMax: 256,
  build(connections, { tokens }) {
    const body = JSON.stringify({ key: btoa(SCRATCH_PREFIX), value: btoa("v".repeat(1e6)) });
    return {
      listener: "client",
      bytes: httpPost("/v3/kv/put", body, authorization(tokens.user)),
      connections,
    };
  },
};

/** Any other input, at an eighth of its full size, on many connections. */
function multiplied(input: Input): Input {
  return {
    dimension: `at once any input of ${input.dimension.split(" ")[0]}`,
    variant: nameOf(input),
    sizeMax: 32,
    async build(size, target) {
      const script = await input.build(Math.ceil(input.sizeMax / 8), target);
      return { ...script, connections: Math.max(size, script.connections ?? 1) };
    },
  };
}

export function crowdInputs(singles: readonly Input[]): Input[] {
  return [
    ...Object.entries(KINDS).flatMap(([dimension, kinds]) =>
      kinds.flatMap((kind) => callInputs(dimension, kind)),
    ),
    watcherInput("of one key", () => ""),
    watcherInput("of nested ranges", (index) => numbered(SCRATCH_PREFIX, index + 1)),
    GATEWAY_PUTS,
    ...singles.filter(({ privileged }) => !privileged).map(multiplied),
  ].map((input) => ({ ...input, isCrowd: true }));
}
