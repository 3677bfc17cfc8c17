// The arguments of one request from the page. Absent ones are empty; those of a wrong type are rejected.
import type { IncomingMessage } from "node:http";
import { GrowingBuffer } from "../../../node/net/growing-buffer.ts";
import { keyBytes } from "../key-text.ts";
import { parseLimited } from "../limited-json.ts";
import { Failure } from "./failure.ts";

/**
 * Several times as many fields as the page sends. The limit is needed because requests are parsed before
 * authentication.
 */
const FIELDS_MAX = 64;

export class Query {
  readonly #fields: Readonly<Record<string, unknown>>;

  constructor(fields: Readonly<Record<string, unknown>>) {
    this.#fields = fields;
  }

  text(name: string): string {
    const value = this.#fields[name] ?? "";
    if (typeof value === "string") return value;
    throw new Failure("invalid", `"${name}" must be a string.`);
  }

  bytes(name: string): Buffer {
    return keyBytes(this.text(name));
  }

  count(name: string): number {
    const value = this.#fields[name] ?? 0;
    if (typeof value === "number" && Number.isSafeInteger(value) && value >= 0) return value;
    throw new Failure("invalid", `"${name}" must be an integer.`);
  }

  leaseId(name: string): bigint {
    const [, sign, digits] = /^(-?)([0-9a-f]{1,16})$/.exec(this.text(name)) ?? [];
    if (digits === undefined)
      throw new Failure("invalid", "A lease ID must be at most 16 hexadecimal digits.");
    return BigInt(`0x${digits}`) * (sign === "" ? 1n : -1n);
  }

  flag(name: string): boolean {
    return this.#fields[name] === true;
  }
}

/** The announced length of the body. Check it before `readQuery`. */
export function queryBytes({ headers }: IncomingMessage, bytesMax: number): number {
  const bytes = Number(headers["content-length"]);
  if (bytes <= bytesMax) return bytes;
  throw new Failure("invalid", `The request exceeds the limit of ${bytesMax} bytes. Use etcdctl instead.`);
}

export async function readQuery(request: IncomingMessage): Promise<Query> {
  try {
    const body = new GrowingBuffer();
    for await (const part of request) body.append(part);
    return new Query(Object(parseLimited(body.bytes, FIELDS_MAX)));
  } catch {
    throw new Failure("invalid", `The request must be JSON with at most ${FIELDS_MAX} fields.`);
  }
}
