// The basic types of the cost fuzzer: an input that grows in one dimension, and the member that receives it. All bytes
// are latin1 strings, because V8 joins and repeats those without copying.

export type Listener = "client" | "tls" | "metrics" | "peer";
export type Caller = "anonymous" | "user" | "root";

/** A running member with authentication. */
export type Target = {
  readonly ports: Readonly<Record<Listener, number>>;
  /** Empty for the anonymous caller. */
  readonly tokens: Readonly<Record<Caller, string>>;
  /** A trusted client certificate, in PEM. */
  readonly tls: { readonly ca: Buffer; readonly cert: Buffer; readonly key: Buffer };
  readonly clusterId: bigint;
};

/** What is sent on each connection. */
export type Script = {
  readonly listener: Listener;
  readonly bytes: string;
  /** The bytes are HTTP/2 frames: they follow a preface and obey flow control. */
  readonly http2?: boolean;
  /** If true, the bytes are sent over TLS with a trusted certificate. */
  readonly secure?: boolean;
  /** Bytes that are sent first. The rest of the script is sent after the response to these bytes has arrived. */
  readonly greeting?: string;
  /** The number of responses to wait for, by default one. */
  readonly responses?: number;
  readonly connections?: number;
  /** The client does not read. */
  readonly unread?: boolean;
  /** Each byte is written separately. */
  readonly drip?: boolean;
};

export type Input = {
  /** What grows, and on which protocol. Each round of the fuzzer takes one input of every dimension. */
  readonly dimension: string;
  /** The method, field, text or caller. Together with the dimension it is the input's name. */
  readonly variant: string;
  /** The full size, at or just below the member's limit. */
  readonly sizeMax: number;
  /** The input is sent as root, so it may change more than the fuzzer's own keys. */
  readonly privileged?: boolean;
  /** The size is the number of requests that arrive together. Only the bystander judges such an input. */
  readonly isCrowd?: boolean;
  build(size: number, target: Target): Script | Promise<Script>;
};

export const nameOf = ({ dimension, variant }: Input): string => `${dimension}: ${variant}`;

/** The fuzzer's user may read the store, and read and write the scratch keys. It has no other permissions. */
export const STORE_PREFIX = "/cost/store/";
export const SCRATCH_PREFIX = "/cost/scratch/";
export const STORE_KEYS = 1 << 15;

/** Below the default of --max-request-bytes, with room for the rest of a request. */
export const MESSAGE_BYTES = 1_500_000;
/** Below the limit of a header block. */
export const HEADER_BYTES = 1_000_000;

export const numbered = (prefix: string, index: number): string => prefix + String(index).padStart(7, "0");
export const endOf = (prefix: string): string => `${prefix.slice(0, -1)}0`;

export function list<T>(count: number, make: (index: number) => T): T[] {
  return Array.from({ length: count }, (_, index) => make(index));
}

export const joined = (count: number, make: (index: number) => string): string => list(count, make).join("");

/** Repeats `motif` up to about `length` bytes. The last byte differs, which makes regular expressions backtrack. */
export const text = (motif: string, length: number): string =>
  `${motif.repeat(Math.ceil(length / motif.length))}x`;

/** A big-endian number. */
export function uint(bytes: number, value: number): string {
  let result = "";
  for (let shift = 8 * (bytes - 1); shift >= 0; shift -= 8)
    result += String.fromCharCode(Math.floor(value / 2 ** shift) & 255);
  return result;
}

export function varint(value: number): string {
  let result = "";
  let rest = value;
  for (; rest >= 128; rest = Math.floor(rest / 128)) result += String.fromCharCode((rest % 128) + 128);
  return result + String.fromCharCode(rest);
}

/** A motif as it appears in an input's name, which must be safe to paste between quotes. */
export const motifName = (motif: string): string =>
  motif.replace(/[^\w./,;=:&?*-]/g, (letter) => `%${letter.charCodeAt(0).toString(16).padStart(2, "0")}`);
