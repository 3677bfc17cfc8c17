// The format of the audit log, for its writer and its readers (docs/audit.md). A line is one JSON object in ASCII. No
// field may ever hold a value, a password or a token.
import { escapeKey, unescapeKey } from "../../base/key-escape.ts";

export const KINDS = ["read", "write", "administration", "renewal"] as const;
export type Kind = (typeof KINDS)[number];

/** What a request did with a key, or with the range from `key` to before `end`. */
export type KeyUse = {
  readonly op: "get" | "watch" | "compare" | "put" | "delete";
  /** In latin1 inside the member. In a line, a backslash is doubled and other bytes than printable ASCII are \xNN. */
  readonly key: string;
  /** Absent for a single key. One zero byte means that the range has no end. */
  readonly end?: string | undefined;
  /** The lease of a put, in hexadecimal. */
  readonly lease?: string | undefined;
  /** True if a put or delete also returned the previous values. */
  readonly prevKv?: boolean | undefined;
  /** True if the keys were too long or too many. The range then includes all of them, and possibly others. */
  readonly widened?: boolean | undefined;
};

/** The arguments of a request other than keys, such as the name of a role. */
export type Details = Readonly<Record<string, string | number | boolean>>;

export type RequestLine = {
  readonly time: string;
  readonly member: string;
  readonly user?: string;
  readonly certificate?: string;
  /** Absent if the member itself acted. */
  readonly address?: string;
  readonly userAgent?: string;
  readonly via?: string;
  readonly method: string;
  readonly kind: Kind;
  readonly keys?: readonly KeyUse[];
  readonly details?: Details;
  readonly succeeded?: boolean;
  readonly deleted?: number;
  /** The name of the gRPC status code. */
  readonly result: string;
  readonly error?: string;
  /** True if the request was proposed, but not applied when it ended. If it is applied later, it gets another line. */
  readonly undecided?: boolean;
  /** The revision that the request created. All other lines have `atRevision`, the member's revision at that time. */
  readonly revision?: number;
  readonly atRevision?: number;
  readonly millis: number;
  /** The number of requests in the last `millis` that were counted instead of written. */
  readonly count?: number;
  /** The id of a watch that was opened, as RUN.STREAM.WATCHER. */
  readonly watch?: string;
  /** True if the line repeats a watch that was opened `millis` ago. */
  readonly stillOpen?: boolean;
};

/** The start of a member with the id of its run, or the end of the watch or of the whole stream with this id. */
export type EventLine = {
  readonly time: string;
  readonly member: string;
  readonly event: "start" | "watchEnd";
  readonly id: string;
};

/** The time from which a line applies, in milliseconds since 1970. Counts and repeated watches reach back. */
export function beginningOf({ time, millis, count, stillOpen }: RequestLine): number {
  const reachesBack = (count !== undefined || stillOpen === true) && millis > 0;
  return Math.max(0, Date.parse(time) - (reachesBack ? millis : 0));
}

/** The method of a line that counts different requests, which exceeded the allowance of their sender. */
export const UNLISTED = "Unlisted";

/** Takes the place of `dropped` lines, the first of which was due at `since`. */
export type GapLine = {
  readonly time: string;
  readonly member: string;
  readonly dropped: number;
  readonly since: string;
};

const LINE_START = '{"time":"';
/** Longer names and messages are truncated. */
const TEXT_LENGTH_MAX = 256;
/** More than the escaped keys and texts of a line can take. */
export const LINE_BYTES_MAX = 192 << 10;
const NOT_PLAIN = /[^ !#-[\]-~]/;

/** Formats a string that a client may have chosen as JSON. */
export function textJson(text: string): string {
  const short = text.length > TEXT_LENGTH_MAX ? `${text.slice(0, TEXT_LENGTH_MAX)}...` : text;
  if (!NOT_PLAIN.test(short)) return `"${short}"`;
  return JSON.stringify(short).replace(/[^ -~]/g, (unit) => `\\u${hex(unit, 4)}`);
}

function hex(character: string, digits: number): string {
  return character.charCodeAt(0).toString(16).padStart(digits, "0");
}

/** Builds a line as bytes. Under load, the garbage of joined strings cost more than all the rest of the audit log. */
export class LineBuilder {
  length = 0;
  readonly bytes = new Uint8Array(LINE_BYTES_MAX);

  /** Appends ASCII. */
  text(text: string): this {
    const { bytes, length } = this;
    for (let i = 0; i < text.length; i++) bytes[length + i] = text.charCodeAt(i);
    this.length += text.length;
    return this;
  }

  encoded(bytes: Uint8Array): this {
    this.bytes.set(bytes, this.length);
    this.length += bytes.length;
    return this;
  }

  /** Appends a number that is whole and not negative. */
  integer(value: number): this {
    let digits = 1;
    for (let limit = 10; limit <= value; limit *= 10) digits++;
    for (
      let at = this.length + digits - 1, rest = value;
      at >= this.length;
      at--, rest = Math.floor(rest / 10)
    )
      this.bytes[at] = 0x30 + (rest % 10);
    this.length += digits;
    return this;
  }

  keys(uses: readonly KeyUse[]): this {
    for (let i = 0; i < uses.length; i++) {
      const { op, key, end, lease, prevKv, widened } = uses[i]!;
      this.text(i === 0 ? ',"keys":[{"op":"' : ',{"op":"')
        .text(op)
        .text('","key":')
        .#key(key);
      if (end !== undefined) this.text(',"end":').#key(end);
      if (lease !== undefined) this.text(',"lease":"').text(lease).text('"');
      if (prevKv === true) this.text(',"prevKv":true');
      this.text(widened === true ? ',"widened":true}' : "}");
    }
    return uses.length === 0 ? this : this.text("]");
  }

  #key(key: string): this {
    return NOT_PLAIN.test(key)
      ? this.text(JSON.stringify(escapeKey(key)))
      : this.text('"').text(key).text('"');
  }
}

export function detailsJson(details: Details): string {
  const fields = Object.entries(details).map(
    ([name, value]) => `"${name}":${typeof value === "string" ? textJson(value) : value}`,
  );
  return `,"details":{${fields.join(",")}}`;
}

/**
 * Parses a line, which may follow the prefix of a container log. The keys of the result are in latin1. Returns
 * undefined for a line of another log, and "damaged" for an audit line that is incomplete or has wrong types.
 */
export function parseLine(text: string): RequestLine | GapLine | EventLine | "damaged" | undefined {
  const start = text.indexOf(LINE_START);
  if (start < 0) return undefined;
  let line: Record<string, unknown>;
  try {
    line = JSON.parse(text.slice(start));
  } catch {
    return "damaged";
  }
  const areTexts = (...values: unknown[]): boolean => values.every((value) => typeof value === "string");
  const { time, member, method, result, since, keys = [] } = line;
  if (!areTexts(time, member) || Number.isNaN(Date.parse(time as string))) return "damaged";
  if (typeof line["dropped"] === "number") return areTexts(since) ? (line as GapLine) : "damaged";
  if ("event" in line) return areTexts(line["event"], line["id"]) ? (line as EventLine) : "damaged";
  const isUse = (use: Partial<KeyUse> | null): boolean => areTexts(use?.op, use?.key, use?.end ?? "");
  const isRevision = Number.isSafeInteger(line["revision"] ?? line["atRevision"]);
  if (!areTexts(method, result) || !isRevision || !Array.isArray(keys) || !keys.every(isUse))
    return "damaged";
  for (const use of keys as { key: string; end?: string }[]) {
    use.key = unescapeKey(use.key);
    if (use.end !== undefined) use.end = unescapeKey(use.end);
  }
  line["keys"] = keys;
  return line as RequestLine;
}
