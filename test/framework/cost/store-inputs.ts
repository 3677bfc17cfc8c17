// Inputs whose requests are small, but whose work grows with the keys, revisions or watchers that they touch.
import { enumName, enumNumber, fieldsOf, methodKinds, methodOf } from "../../../src/wire/descriptor.ts";
import { bytesField, numberField } from "../load/protobuf.ts";
import { grpcCall, grpcHeaders, http2 } from "./framing.ts";
import {
  type Caller,
  endOf,
  type Input,
  list,
  numbered,
  SCRATCH_PREFIX,
  type Script,
  STORE_KEYS,
  STORE_PREFIX,
  type Target,
} from "./input.ts";
import { type FieldPath, freshValue, Messages, PROTOBUF, pathName, pathsOf } from "./messages.ts";
import { callAs, putKeys } from "./setup.ts";

const TXN = "/etcdserverpb.KV/Txn";
const messages = new Messages(PROTOBUF);

type Option = { readonly name: string; readonly fields: FieldPath; readonly encoded: readonly string[] };

/** Returns the plain message, and one variant for each value of each of its flag, enum and revision fields. */
function optionsOf(type: string): Option[] {
  const options = fieldsOf(type)!.flatMap((field) => {
    const values =
      field.kind === "enum" ? [1, 2, 3, 4].filter((value) => enumName(field.typeName, value)) : [1];
    // Skips the range revision, because an old revision contains none of the keys.
    if (field.name === "revision" || !/bool|enum|int64/.test(field.kind)) return [];
    return values.map((value) => ({
      name: ` with ${field.name}=${value}`,
      fields: [field],
      encoded: [messages.set(field, value)],
    }));
  });
  return [{ name: "", fields: [], encoded: [] }, ...options];
}

function script(path: string, target: Target, caller: Caller, requests: readonly string[]): Script {
  const headers = grpcHeaders(path, target.tokens[caller]);
  if (methodOf(path)!.requestStream) return http2(grpcCall(0, headers, requests, false));
  return http2(
    requests.map((request, index) => grpcCall(index, headers, [request])).join(""),
    requests.length,
  );
}

/** Returns the inputs for one position in a request that takes a key range. */
function rangeInputs(method: string, path: FieldPath): Input[] {
  const type = methodOf(method)!.request;
  const owner = path.at(-2)?.typeName ?? type;
  const key = fieldsOf(owner)!.find(({ name }) => name === "key")!;
  const deletes = /Delete/.test(owner);
  // A compare stops at the first key that does not match. No key has lease 1, an empty value, or a revision of zero.
  const [result, lease] = ["result", "lease"].map((wanted) =>
    fieldsOf(owner)!.find(({ name }) => name === wanted),
  );
  const holds =
    result === undefined
      ? []
      : [messages.set(result, enumNumber(result.typeName, "NOT_EQUAL")!), messages.set(lease!, 1)];
  const verb = deletes ? "deleted" : result === undefined ? "read" : "compared";
  return optionsOf(owner).flatMap((option) => {
    const variant = `${method.slice(method.lastIndexOf(".") + 1)} ${pathName(path)}${option.name}`;
    const request = (from: string, to: string): string => {
      const encoded = [messages.set(key, from), messages.set(path.at(-1)!, to), ...holds, ...option.encoded];
      return messages.around(type, path, encoded, [key, ...option.fields]);
    };
    const wide: Input = {
      dimension: `store count of keys ${verb}${path.length > 1 ? " by a part of a request" : ""}`,
      variant,
      sizeMax: STORE_KEYS,
      async build(size, target) {
        const prefix = deletes ? `${freshValue(key)}/` : STORE_PREFIX;
        if (deletes) await putKeys(target, prefix, size);
        return script(method, target, "user", [request(prefix, numbered(prefix, size))]);
      },
    };
    if (deletes) return [wide];
    const whole = request(STORE_PREFIX, endOf(STORE_PREFIX));
    const repeated = (["anonymous", "user"] as const).map(
      (caller): Input => ({
        dimension: `store count of ${path[0]!.repeated ? `ranges ${verb} by a request` : "requests for all keys"} as ${caller}`,
        variant,
        sizeMax: 128,
        // Concatenated protobuf messages are merged.
        build: (size, target) =>
          script(method, target, caller, path[0]!.repeated ? [whole.repeat(size)] : Array(size).fill(whole)),
      }),
    );
    return [wide, ...repeated];
  });
}

const latin1 = (...fields: Buffer[]): string => Buffer.concat(fields).toString("latin1");
const textField = (number: number, value: string): Buffer => bytesField(number, Buffer.from(value, "latin1"));
let leases = 0;

/** Requests that name a lease with many keys. */
function leaseInputs(): Input[] {
  const put = (id: number, index: number): Buffer =>
    Buffer.concat([textField(1, numbered(SCRATCH_PREFIX, index)), numberField(3, id)]);
  const requests: Readonly<Record<string, (id: number) => Buffer[]>> = {
    "Lease/LeaseRevoke": (id) => [numberField(1, id)],
    "Lease/LeaseTimeToLive": (id) => [numberField(1, id), numberField(2, 1)],
    "KV/Put": (id) => [put(id, 0)],
    "KV/Txn": (id) => list(128, (index) => bytesField(2, bytesField(2, put(id, index)))),
  };
  return Object.entries(requests).map(([method, fields]) => ({
    dimension: "store count of keys of a lease",
    variant: method.slice(method.indexOf("/") + 1),
    sizeMax: STORE_KEYS,
    async build(size, target) {
      const id = 2 ** 40 + ++leases;
      const grant = Buffer.concat([numberField(1, 1_000_000), numberField(2, id)]);
      await callAs(target, "user", "/etcdserverpb.Lease/LeaseGrant", grant);
      await putKeys(target, `${SCRATCH_PREFIX}${id}/`, size, id, "root");
      return script(`/etcdserverpb.${method}`, target, "user", [latin1(...fields(id))]);
    },
  }));
}

/** Watchers of one key, of distinct keys or of overlapping ranges, and a write on the same connection. */
function watcherInputs(): Input[] {
  const key = numbered(`${SCRATCH_PREFIX}watched/`, 0);
  const kinds: Readonly<Record<string, (index: number) => Buffer[]>> = {
    "of one key": () => [textField(1, key)],
    "of distinct keys": (index) => [textField(1, numbered(key, index))],
    "of nested ranges": (index) => [textField(1, key), textField(2, numbered(key, index))],
    "from the first revision": (index) => [textField(1, numbered(STORE_PREFIX, index)), numberField(3, 1)],
  };
  const put = latin1(bytesField(2, bytesField(2, textField(1, key))));
  return Object.entries(kinds).map(([variant, fields]) => ({
    dimension: "store count of watchers",
    variant,
    sizeMax: STORE_KEYS,
    build(size, { tokens }) {
      const creates = list(size, (index) => latin1(bytesField(1, Buffer.concat(fields(index)))));
      const watch = grpcCall(0, grpcHeaders("/etcdserverpb.Watch/Watch", tokens.user), creates, false);
      return http2(watch + grpcCall(1, grpcHeaders(TXN, tokens.user), [put]), 2);
    },
  }));
}

export function storeInputs(): Input[] {
  const ranges = methodKinds()
    .filter(([method]) => !method.includes(".Auth/"))
    .flatMap(([method]) =>
      pathsOf(methodOf(method)!.request)
        // Without a compare, the failure branch of a transaction does not run.
        .filter((path) => path.at(-1)!.name === "range_end" && path[0]!.name !== "failure")
        .flatMap((path) => rangeInputs(method, path)),
    );
  return [...ranges, ...leaseInputs(), ...watcherInputs()];
}
