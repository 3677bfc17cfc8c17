// Inputs that grow a request: every field of every RPC, over gRPC and through the JSON gateway, for each caller.
import { type FieldDescriptor, methodKinds, methodOf } from "../../../src/wire/descriptor.ts";
import { traitsOf } from "../../../src/wire/rpcs.ts";
import { authorization, grpcCall, grpcHeaders, http2, httpPost } from "./framing.ts";
import {
  type Caller,
  type Input,
  joined,
  list,
  MESSAGE_BYTES,
  motifName,
  numbered,
  type Script,
  text,
  varint,
} from "./input.ts";
import {
  type FieldPath,
  freshValue,
  GATEWAY_JSON,
  isText,
  Messages,
  PROTOBUF,
  pathName,
  pathsOf,
} from "./messages.ts";

/** The default of --max-txn-ops. */
const OPERATIONS_MAX = 128;
/** For strings longer than this, V8 computes the hash from the length alone. */
const HASHED_BYTES_MAX = 16_383;
const MOTIFS = ["a", "\0", "/", " ", "\xc3\xa9", '"', "%", "1."];
/**
 * With root's token these RPCs would break the run: they change members, leadership, alarms or authentication itself.
 */
const NOT_AS_ROOT = /Member(Add|Remove|Update|Promote)|AuthDisable|Alarm|MoveLeader|Downgrade/;

/** JSON values of about `size` bytes. */
const NUMBER_TOKENS: Readonly<Record<string, (size: number) => string>> = {
  digits: (size) => "9".repeat(size),
  "zeros of an integer": (size) => `1${"0".repeat(size)}1`,
  "zeros of a fraction": (size) => `1.${"0".repeat(size)}1`,
  "digits of an exponent": (size) => `1e${"0".repeat(size)}1`,
};
const OTHER_TOKENS: Readonly<Record<string, (size: number) => string>> = {
  "white space": (size) => `${" \n".repeat(size / 2)}null`,
  "nested arrays": (size) => "[".repeat(size / 2) + "]".repeat(size / 2),
  "nested objects": (size) => `${'{"a":'.repeat(size / 6)}0${"}".repeat(size / 6)}`,
  "array elements": (size) => `[${"0,".repeat(size / 2)}0]`,
  "object members": (size) => `{${joined(size / 12, (index) => `"${numbered("", index)}":0,`)}"a":0}`,
  "length of a member name": (size) => `{"${text("a_", size)}":0}`,
};
const STRING_MOTIFS = ["\\u0041", "\\n", "\\ud83d", "=", "-", "0", " ", "\xff"];

/** One RPC on one protocol for one caller. */
class Route {
  readonly inputs: Input[] = [];
  readonly messages: Messages;
  readonly type: string;
  readonly path: string;
  readonly #gateway: string | undefined;
  readonly #caller: Caller;

  constructor(path: string, gateway: string | undefined, caller: Caller) {
    this.path = path;
    this.#gateway = gateway;
    this.#caller = caller;
    this.type = methodOf(path)!.request;
    this.messages = new Messages(gateway === undefined ? PROTOBUF : GATEWAY_JSON);
  }

  /** Adds an input of one request. Without `sizeMax`, the request grows to the largest that a member accepts. */
  one(dimension: string, variant: string, make: (size: number) => string, sizeMax?: number): void {
    let fitting = sizeMax;
    const fit = (): number => Math.floor((MESSAGE_BYTES * 512) / (make(1024).length - make(512).length));
    this.#add(
      dimension,
      variant,
      () => (fitting ??= fit()),
      (size) => [make(size)],
    );
  }

  /** Adds an input of many requests on one connection, or on one stream if the RPC takes a stream. */
  many(dimension: string, variant: string, make: (index: number) => string, sizeMax: number): void {
    this.#add(
      dimension,
      variant,
      () => sizeMax,
      (size) => list(size, make),
    );
  }

  #add(dimension: string, variant: string, sizeMax: () => number, make: (size: number) => string[]): void {
    const method = this.path.slice(this.path.lastIndexOf(".") + 1);
    this.inputs.push({
      dimension: `${this.#gateway === undefined ? "grpc" : "gateway"} ${dimension}`,
      variant: [method, variant, `as ${this.#caller}`].filter((part) => part !== "").join(" "),
      get sizeMax() {
        return sizeMax();
      },
      privileged: this.#caller === "root",
      build: (size, { tokens }) => this.#script(make(size), tokens[this.#caller]),
    });
  }

  #script(requests: readonly string[], token: string): Script {
    const isStream = methodOf(this.path)!.requestStream;
    const gateway = this.#gateway;
    if (gateway !== undefined) {
      const bodies = isStream ? [requests.join("\n")] : requests;
      const bytes = bodies.map((body) => httpPost(gateway, body, authorization(token))).join("");
      return { listener: "client", bytes, responses: bodies.length };
    }
    const headers = grpcHeaders(this.path, token);
    if (isStream) return http2(grpcCall(0, headers, requests, false));
    return http2(
      requests.map((request, index) => grpcCall(index, headers, [request])).join(""),
      requests.length,
    );
  }
}

function growField(route: Route, path: FieldPath): void {
  const { messages, type } = route;
  const { encoding } = messages;
  const field = path.at(-1)!;
  const name = pathName(path);
  const request = (...encoded: string[]): string => messages.around(type, path, encoded);
  if (isText(field)) {
    for (const motif of MOTIFS)
      route.one("length of a field", `${name} of ${motifName(motif)}`, (size) =>
        request(messages.set(field, freshValue(field) + text(motif, size))),
      );
    // The values differ only in their last bytes, so a hash collision forces a comparison of the whole value.
    const common = String(freshValue(field)).padEnd(HASHED_BYTES_MAX + 1, "a");
    route.many(
      "count of long values",
      name,
      () => request(messages.set(field, common + freshValue(field))),
      2048,
    );
  }
  if (field.repeated) {
    const values = (size: number): string[] => list(size, (index) => messages.value(field, index));
    route.one("count of elements", name, (size) => request(encoding.field(field, values(size))));
    const empty =
      field.kind === "message" ? encoding.message([]) : encoding.scalar(field, isText(field) ? "" : 0);
    route.one("count of empty elements", name, (size) =>
      request(encoding.field(field, Array(size).fill(empty))),
    );
  } else {
    route.one("repetition of a field", name, (size) =>
      messages.around(type, path, Array(size).fill(encoding.field(field, [messages.value(field)]))),
    );
  }
  if (field.typeName === type) growRecursion(route, path);
  if (encoding === GATEWAY_JSON)
    growTokens(route, field, name, (token) => request(encoding.field(field, [token])));
}

function growTokens(
  route: Route,
  field: FieldDescriptor,
  name: string,
  request: (token: string) => string,
): void {
  if (/int/.test(field.kind))
    for (const [shape, token] of Object.entries(NUMBER_TOKENS)) {
      route.one(shape, name, (size) => request(token(size)));
      route.one(`quoted ${shape}`, name, (size) => request(`"${token(size)}"`));
    }
  for (const [shape, token] of Object.entries(OTHER_TOKENS))
    route.one(shape, name, (size) => request(token(size)));
  if (field.kind !== "message")
    for (const motif of STRING_MOTIFS)
      route.one("length of a string", `${name} of ${motifName(motif)}`, (size) =>
        request(`"${text(motif, size)}"`),
      );
}

/** Adds inputs for a request that can contain itself through `cycle`: a chain, and a tree of the maximum width. */
function growRecursion(route: Route, cycle: FieldPath): void {
  const { messages, type } = route;
  const { encoding } = messages;
  const [branch, ...rest] = cycle as [FieldDescriptor, ...FieldDescriptor[]];
  const element = (path: FieldPath, value: string): string =>
    path.reduceRight((inner, field) => encoding.message([encoding.field(field, [inner])]), value);
  const parent = (children: readonly string[]): string =>
    encoding.message([
      encoding.field(
        branch,
        children.map((child) => element(rest, child)),
      ),
    ]);
  const leaves = pathsOf(type).filter(
    (path) => path.at(-1)!.name === "key" && (path[0]!.number === branch.number || path.length === 2),
  );
  /** Builds a request with `count` leaves, cycling through `kinds`. */
  const node = (kinds: readonly FieldPath[], count: number, first: number): string => {
    const byField = new Map<FieldDescriptor, string[]>();
    for (let index = first; index < first + count; index++) {
      const [field, ...inner] = kinds[index % kinds.length]!.slice(0, -1) as [
        FieldDescriptor,
        ...FieldDescriptor[],
      ];
      if (!byField.has(field)) byField.set(field, []);
      byField.get(field)!.push(element(inner, messages.value(inner.at(-1) ?? field)));
    }
    return encoding.message([...byField].map(([field, values]) => encoding.field(field, values)));
  };
  // All three nesting levels count towards the same operation limit, so each gets a third.
  const width = Math.floor(OPERATIONS_MAX / 3);
  const groups = (all: readonly string[]): string[] =>
    list(Math.ceil(all.length / width), (index) => parent(all.slice(index * width, (index + 1) * width)));
  const pairs = leaves.flatMap((first, index) => leaves.slice(index + 1).map((second) => [first, second]));
  for (const kinds of [...leaves.map((leaf) => [leaf]), ...pairs, leaves]) {
    const isAll = kinds === leaves;
    const names = isAll ? "" : ` with ${kinds.map((kind) => kind.at(-2)!.name).join(" and ")}`;
    route.one(`count of ${isAll ? "mixed " : ""}leaves in a tree`, pathName(cycle) + names, (size) => {
      const nodes = list(Math.ceil(size / width), (index) =>
        node(kinds, Math.min(width, size - index * width), index * width),
      );
      return parent(groups(nodes).slice(0, width));
    });
  }
  const chain = (size: number): string =>
    list(size, () => 0).reduce((inner) => parent([inner]), node(leaves, 4, 0));
  route.one("depth of nesting", pathName(cycle), chain, 1 << 15);
}

function growUnknownFields(route: Route): void {
  const { messages, type } = route;
  const request = (unknown: string): string => messages.around(type, [], [unknown]);
  if (messages.encoding === GATEWAY_JSON) {
    route.one("count of unknown fields", "", (size) =>
      request(`${joined(size, (i) => `"${numbered("", i)}":0,`)}"a":0`),
    );
    for (const [shape, token] of Object.entries(OTHER_TOKENS))
      route.one(shape, "in an unknown field", (size) => request(`"unknown":${token(size)}`));
    return;
  }
  const [open, close] = [varint(100 * 8 + 3), varint(100 * 8 + 4)];
  route.one("count of unknown fields", "", (size) =>
    request(joined(size, (i) => `${varint((3000 + i) * 8)}\0`)),
  );
  route.one("depth of unknown groups", "", (size) => request(open.repeat(size) + close.repeat(size)), 10_000);
}

function callersOf(path: string): Caller[] {
  // For keys, leases and locks, root runs the same code as a user.
  const needsRoot = /\.(Auth|Maintenance|Cluster)\//.test(path) && !NOT_AS_ROOT.test(path);
  return needsRoot ? ["anonymous", "user", "root"] : ["anonymous", "user"];
}

export function rpcInputs(): Input[] {
  return methodKinds().flatMap(([path]) =>
    [undefined, ...(traitsOf(path).gateway?.slice(0, 1) ?? [])].flatMap((gateway) =>
      callersOf(path).flatMap((caller) => {
        const route = new Route(path, gateway, caller);
        for (const fieldPath of pathsOf(route.type)) growField(route, fieldPath);
        growUnknownFields(route);
        const counted = methodOf(path)!.requestStream ? "messages on a stream" : "requests";
        route.many(`count of ${counted}`, "", () => route.messages.plain(route.type), 1 << 14);
        return route.inputs;
      }),
    ),
  );
}
