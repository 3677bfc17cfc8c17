// Makes a value readable. The content of a Kubernetes Secret never leaves the server unless it is asked for.
import { bufferOf, keyText } from "./key-text.ts";
import { isText, jsonObject, protobufObject } from "./kubernetes.ts";
import { parseLimited } from "./limited-json.ts";
import type { Value } from "./page/api.ts";

/** JSON with more fields and elements is shown as plain text. */
const JSON_PARTS_MAX = 100_000;
const DUMP_BYTES_MAX = 8192;
const DUMP_COLUMNS = 16;

export function describeValue(key: Uint8Array, bytes: Uint8Array, reveal: boolean): Value {
  const value = readable(bufferOf(bytes));
  const isSecret = value.object?.kind === "Secret" || /^\/[^/]+\/secrets\//.test(keyText(key));
  if (reveal || !isSecret || value.format === "encrypted") return value;
  return { format: "hidden", bytes: bytes.length, text: "", object: value.object };
}

function readable(value: Buffer): Value {
  const bytes = value.length;
  if (isText(value)) {
    const text = value.toString();
    try {
      const json = parseLimited(value, JSON_PARTS_MAX);
      return { format: typeof json === "object" ? "json" : "text", bytes, text, object: jsonObject(json) };
    } catch {
      return { format: "text", bytes, text };
    }
  }
  const base64 = value.toString("base64");
  const provider = /^k8s:enc:(\w+:v\d+:[\w.-]+):/.exec(value.toString("latin1", 0, 256))?.[1];
  if (provider !== undefined)
    return {
      format: "encrypted",
      bytes,
      base64,
      text: `Encrypted by the API server (${provider}). Read it with kubectl.`,
    };
  const decoded = protobufObject(value);
  if (decoded !== undefined) return { format: "protobuf", bytes, base64, ...decoded };
  return { format: "binary", bytes, base64, text: hexDump(value) };
}

function hexDump(value: Buffer): string {
  const lines: string[] = [];
  for (let at = 0; at < Math.min(value.length, DUMP_BYTES_MAX); at += DUMP_COLUMNS) {
    const row = value.subarray(at, at + DUMP_COLUMNS);
    const hex = row
      .toString("hex")
      .replace(/../g, "$& ")
      .padEnd(3 * DUMP_COLUMNS);
    lines.push(
      `${at.toString(16).padStart(4, "0")}  ${hex} ${row.toString("latin1").replace(/[^ -~]/g, ".")}`,
    );
  }
  if (value.length > DUMP_BYTES_MAX) lines.push(`… download the value for all ${value.length} bytes`);
  return lines.join("\n");
}
