// What the driver of --ssh and the agent on a host say to each other, over the one connection between them. Both are of
// the same release. The driver sends frames, and the agent lines, because a login shell may print before it starts.
import type { Readable } from "node:stream";
import type { Line } from "../../host/procedure/lines.ts";

/** The subcommand of `cairn member` that runs the agent. */
export const AGENT = "agent";

export type LentFile = { readonly name: string; readonly size: number; readonly mtimeMs: number };

export type Request =
  /** Runs `cairn ARGS`. With a `holder`, it first waits for the commands of other drivers, which are told that name. */
  | {
      readonly args: readonly string[];
      readonly input?: string | undefined;
      readonly holder?: string | undefined;
    }
  /** The frames of data that follow are a file. Its path is the output, and it is deleted when the session ends. */
  | { readonly file: LentFile }
  | { readonly kubectl: readonly string[] };

/** `problem` is the end of stderr. */
export type Ending = { readonly code: number; readonly stdout: string; readonly problem: string };

/** `cairn` is also what `cairn version` prints, so that any release can say which it is. */
export type Greeting = {
  readonly cairn: string;
  readonly hasKubectl?: boolean;
  /** As `uname -m` prints it. */
  readonly machine?: string;
  /** False if the agent runs from an npm package or a clone, and so cannot install itself. */
  readonly isExecutable?: boolean;
};

/**
 * A host without our release sends this first. The driver responds with a line that has a size and a SHA-256, and then
 * with the executable. It sends nothing else until the greeting, because the shell could read too far.
 */
export type Platform = Readonly<Record<"system" | "machine" | "libc" | "lacks", string>>;

export type Reply =
  | Greeting
  | Platform
  | { readonly id: number; readonly line: Line }
  | { readonly id: number; readonly ending: Ending };

export const REPLY_MARK = "cairn/reply: ";

/** sshd may take hours to notice a connection that has fallen silent. So the driver sends empty frames. */
export const HEARTBEAT_MILLIS = 5000;
export const SILENT_HEARTBEATS_MAX = 12;

export type Frame = (Request & { readonly id: number }) | Uint8Array;

const HEADER_BYTES = 5;

export function encodeFrame(frame: Frame): Buffer {
  const isData = frame instanceof Uint8Array;
  const [header, body] = [Buffer.alloc(HEADER_BYTES), isData ? frame : Buffer.from(JSON.stringify(frame))];
  header.writeUInt32BE(body.length, header.writeUInt8(Number(isData)));
  return Buffer.concat([header, body]);
}

/** Data is passed on as it arrives, in pieces of any size. */
export async function* framesOf(input: Readable): AsyncGenerator<Frame> {
  let [held, left, isData]: [Buffer, number, boolean] = [Buffer.alloc(0), 0, false];
  for await (const chunk of input as AsyncIterable<Buffer>) {
    held = held.length === 0 ? chunk : Buffer.concat([held, chunk]);
    for (;;) {
      if (left === 0) {
        if (held.length < HEADER_BYTES) break;
        [held, left, isData] = [held.subarray(HEADER_BYTES), held.readUInt32BE(1), held[0] === 1];
      }
      if (held.length < (isData ? Math.min(left, 1) : left)) break;
      const body = held.subarray(0, left);
      [held, left] = [held.subarray(body.length), left - body.length];
      yield isData ? body : (JSON.parse(body.toString()) as Frame);
    }
  }
}
