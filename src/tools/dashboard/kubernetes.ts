// Reads Kubernetes objects without their schemas. All kinds share the envelope (runtime.Unknown) and ObjectMeta; the
// other fields of protobuf are shown by number.
import { isUtf8 } from "node:buffer";
import { DecodeError } from "../../wire/decode-error.ts";
import { Reader } from "../../wire/reader.ts";
import { bufferOf, keyText } from "./key-text.ts";
import type { KubernetesObject } from "./page/api.ts";

type Field = { readonly number: number; readonly value: Buffer | string };
type Names = Readonly<Record<number, string>>;

/** These limit the time that a hostile value can take. */
const FIELDS_MAX = 4000;
const DEPTH_MAX = 12;
const LINE_BYTES_MAX = 4096;
const LABELS_MAX = 100;
const NAMES: Readonly<Record<string, Names>> = {
  object: { 1: "metadata" },
  metadata: {
    1: "name",
    2: "generateName",
    3: "namespace",
    5: "uid",
    7: "generation",
    8: "creationTimestamp",
    9: "deletionTimestamp",
    11: "labels",
    12: "annotations",
    13: "ownerReferences",
    14: "finalizers",
    17: "managedFields",
  },
  ownerReferences: { 1: "kind", 3: "name", 4: "uid", 5: "apiVersion", 6: "controller" },
  managedFields: { 1: "manager", 2: "operation", 3: "apiVersion", 4: "time", 6: "fieldsType", 7: "fieldsV1" },
};

/** Undefined if the value is not in Kubernetes' protobuf format. */
export function protobufObject(value: Buffer): { object: KubernetesObject; text: string } | undefined {
  if (value.toString("latin1", 0, 4) !== "k8s\0") return undefined;
  const envelope = fieldsOf(value.subarray(4));
  const type = fieldsOf(field(envelope, 1));
  if (field(type, 2).length === 0) return undefined;
  const body = fieldsOf(field(envelope, 2));
  const metadata = fieldsOf(field(body, 1));
  const labels = metadata.filter(({ number }) => number === 11).slice(0, LABELS_MAX);
  const object = {
    apiVersion: `${field(type, 1)}`,
    kind: `${field(type, 2)}`,
    name: `${field(metadata, 1)}`,
    namespace: `${field(metadata, 3)}`,
    labels: labels.map((label) => pairText(fieldsOf(label.value))),
  };
  const lines: string[] = [];
  outline(body, "object", 0, lines);
  if (lines.length >= FIELDS_MAX) lines.push("… download the value for the rest");
  return { object, text: lines.join("\n") };
}

export function jsonObject(json: unknown): KubernetesObject | undefined {
  const { apiVersion, kind, metadata } = Object(json);
  if (typeof apiVersion !== "string" || typeof kind !== "string") return undefined;
  const { name, namespace, labels } = Object(metadata);
  const text = (value: unknown): string => (typeof value === "string" ? value : "");
  const pairs = Object.entries(typeof labels === "object" ? Object(labels) : {}).slice(0, LABELS_MAX);
  return {
    apiVersion,
    kind,
    name: text(name),
    namespace: text(namespace),
    labels: pairs.map(([key, value]) => `${key}=${text(value)}`),
  };
}

export function isText(bytes: Buffer): boolean {
  // biome-ignore lint/suspicious/noControlCharactersInRegex: they are what tells text from other bytes
  return isUtf8(bytes) && !/[\x00-\x08\x0b\x0c\x0e-\x1f]/.test(bytes.toString("latin1"));
}

function field(fields: readonly Field[], wanted: number): Field["value"] {
  return fields.find(({ number }) => number === wanted)?.value ?? "";
}

function pairText(pair: readonly Field[]): string {
  return `${field(pair, 1)}=${field(pair, 2)}`;
}

/** Empty if the bytes are not a message. */
function fieldsOf(bytes: Field["value"]): Field[] {
  if (typeof bytes === "string") return [];
  const reader = new Reader(bytes, 0, bytes.length);
  const fields: Field[] = [];
  try {
    while (reader.at < bytes.length && fields.length < FIELDS_MAX) {
      const tag = reader.tag();
      if ((tag & 7) !== 0 && (tag & 7) !== 2) return [];
      const value = (tag & 7) === 0 ? `${reader.int64Bigint()}` : bufferOf(reader.bytesField());
      fields.push({ number: tag >>> 3, value });
    }
  } catch (error) {
    if (error instanceof DecodeError) return [];
    throw error;
  }
  return fields;
}

function outline(fields: readonly Field[], parent: string, depth: number, lines: string[]): void {
  for (const { number, value } of fields) {
    if (lines.length >= FIELDS_MAX) return;
    if (value.length === 0) continue;
    const name = NAMES[parent]?.[number] ?? `${number}`;
    const head = `${"  ".repeat(depth)}${name}:`;
    // A message that starts with field 1 starts with a line feed, and can look like text.
    const isLeaf = typeof value === "string" || depth === DEPTH_MAX || (value[0] !== 0x0a && isText(value));
    const inner = isLeaf ? [] : fieldsOf(value);
    if (inner.length === 0) lines.push(`${head} ${leafText(value)}`);
    else if (name === "labels" || name === "annotations")
      lines.push(`${head} ${JSON.stringify(pairText(inner))}`);
    else if (/time/i.test(name)) lines.push(`${head} "${new Date(Number(field(inner, 1)) * 1000).toJSON()}"`);
    else {
      lines.push(head);
      outline(inner, name, depth + 1, lines);
    }
  }
}

function leafText(value: Field["value"]): string {
  if (typeof value === "string") return value;
  if (isText(value)) return JSON.stringify(value.toString());
  const rest = value.length > LINE_BYTES_MAX ? ` … ${value.length} bytes` : "";
  return `"${keyText(value.subarray(0, LINE_BYTES_MAX))}"${rest}`;
}
