// Looks up messages, enums and methods by name, for JSON and for the HTTP gateway. Slow: the hot path uses
// the generated codecs. The generated rows are tuples to keep the tables small; the functions here turn them
// into objects.
import { enumRows, messageRows, methodRows } from "./generated/descriptors.ts";
import type { FieldKind, FieldRow } from "./rows.ts";

export type FieldDescriptor = {
  /** As in the .proto: `prev_kv`, `peerURLs`. */
  readonly name: string;
  /** As in TypeScript: `prevKv`, `peerUrls`. */
  readonly property: string;
  readonly number: number;
  readonly kind: FieldKind;
  readonly repeated: boolean;
  /** Full name of the message or enum, else "". */
  readonly typeName: string;
  /**
   * Name of the field's oneof in the .proto, else "". The field's value is then at
   * message[oneofProperty].value.
   */
  readonly oneof: string;
  readonly oneofProperty: string;
};

export type MethodDescriptor = {
  readonly request: string;
  readonly response: string;
  readonly requestStream: boolean;
  readonly responseStream: boolean;
};

function toDescriptor(row: FieldRow): FieldDescriptor {
  const oneof = row[6];
  return {
    name: row[0],
    property: row[1],
    number: row[2],
    kind: row[3],
    repeated: row[4],
    typeName: row[5],
    oneof,
    oneofProperty: oneof.replace(/_([a-z])/g, (_, letter: string) => letter.toUpperCase()),
  };
}

/** The fields of a message in the order of the .proto, or undefined when there is no such message. */
export function fieldsOf(typeName: string): readonly FieldDescriptor[] | undefined {
  return Object.hasOwn(messageRows, typeName) ? messageRows[typeName]!.map(toDescriptor) : undefined;
}

/** The name of an enum's number, or undefined. */
export function enumName(typeName: string, value: number): string | undefined {
  return enumRows[typeName]?.[value];
}

/** The number of an enum's name, or undefined. */
export function enumNumber(typeName: string, name: string): number | undefined {
  for (const [number, candidate] of Object.entries(enumRows[typeName] ?? {})) {
    if (candidate === name) return Number(number);
  }
  return undefined;
}

/** Request and response types of a gRPC path such as "/etcdserverpb.KV/Range". */
export function methodOf(path: string): MethodDescriptor | undefined {
  if (!Object.hasOwn(methodRows, path)) return undefined;
  const row = methodRows[path]!;
  return { request: row[0], response: row[1], requestStream: row[2], responseStream: row[3] };
}

export type MethodKind = "unary" | "server-stream" | "bidi";

/** The path and the kind of every RPC. */
export function methodKinds(): [path: string, kind: MethodKind][] {
  return Object.entries(methodRows).map(([path, [, , requestStream, responseStream]]) => {
    if (requestStream) return [path, "bidi"];
    return [path, responseStream ? "server-stream" : "unary"];
  });
}
