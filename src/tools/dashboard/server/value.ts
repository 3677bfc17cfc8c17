// Makes a value readable. The content of a Kubernetes Secret never leaves the server except on request.
import { decompressed, isCompressed } from "../../host/compressed-object.ts";
import { bufferOf, isText } from "../key-text.ts";
import { envelopeOf, jsonHead, jsonYaml, protobufHead, protobufYaml } from "../kubernetes/object.ts";
import { isSecret } from "../kubernetes/secret.ts";
import { JSON_PARTS_MAX, parseLimited } from "../limited-json.ts";
import type { Value } from "../page/api.ts";

const ENCRYPTED = /^k8s:enc:(\w+:v\d+:[\w.-]+):/;
const DUMP_BYTES_MAX = 8192;
const DUMP_COLUMNS = 16;

/** "on request" hides a Secret unless it is encrypted. "never" hides all Secrets. */
export type Reveal = "now" | "on request" | "never";

export function describeValue(key: Uint8Array, bytes: Uint8Array, reveal: Reveal): Value {
  const value = bufferOf(bytes);
  const isShown =
    reveal === "now" || (reveal === "on request" && ENCRYPTED.test(value.toString("latin1", 0, 256)));
  if (isShown || !isSecret(key, value)) return isCompressed(value) ? inflated(value) : readable(value);
  const plain = decompressed(value) ?? value;
  const envelope = envelopeOf(plain);
  const object = envelope ? protobufHead(envelope) : jsonHead(jsonOf(plain));
  return { format: "hidden", bytes: value.length, text: "", object };
}

/** Undefined if the value is not JSON, or has too many parts. */
function jsonOf(value: Buffer): unknown {
  try {
    return parseLimited(value, JSON_PARTS_MAX);
  } catch {
    return undefined;
  }
}

/** The size and the download are those of the stored bytes. A frame that cannot be read is shown as a dump. */
function inflated(value: Buffer): Value {
  const plain = decompressed(value);
  if (plain === undefined) return readable(value);
  const { format, text, object, yaml } = readable(plain);
  const stored = { bytes: value.length, base64: value.toString("base64"), object };
  if (format === "binary") return { ...stored, format, text };
  return { ...stored, format: "compressed", text, yaml: format === "protobuf" ? text : yaml };
}

function readable(value: Buffer): Value {
  const bytes = value.length;
  if (isText(value)) {
    const text = value.toString();
    const json = jsonOf(value);
    const object = jsonHead(json);
    const yaml = object && jsonYaml(text);
    return { format: typeof json === "object" ? "json" : "text", bytes, text, object, yaml };
  }
  const base64 = value.toString("base64");
  const provider = ENCRYPTED.exec(value.toString("latin1", 0, 256))?.[1];
  if (provider !== undefined)
    return {
      format: "encrypted",
      bytes,
      base64,
      text: `Encrypted by the API server (${provider}). Read it with kubectl.`,
    };
  const envelope = envelopeOf(value);
  const object = envelope && protobufHead(envelope);
  const text = envelope && protobufYaml(envelope);
  if (text !== undefined) return { format: "protobuf", bytes, base64, object, text };
  return { format: "binary", bytes, base64, object, text: hexDump(value) };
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
  if (value.length > DUMP_BYTES_MAX) lines.push(`… download the value to see all ${value.length} bytes`);
  return lines.join("\n");
}
