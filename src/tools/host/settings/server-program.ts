// Recognizes a server that has another name than usual, by its flags or by its file. It never runs the program.
import { closeSync, readSync } from "node:fs";
import { unlessRefused } from "../../../node/host/unless-refused.ts";
import { openRegularFile } from "../../../node/read-text.ts";
import { serverArgs } from "./flags.ts";

/** No other program has these flags. */
const OWN_FLAG = /^--?(listen-(client|peer)-urls|advertise-client-urls|initial-advertise-peer-urls)(=|$)/;
/** The main package, as Go records it. That of etcd 3.4 has no version. */
const MAIN_PACKAGE = /path\tgo\.etcd\.io\/etcd(\/server)?(\/v3)?\n/;
const BUILD_INFO = "\xff Go buildinf:";
const [SEGMENT_BYTES, LOADED, WRITABLE] = [56, 1, 2];

/** Whether these are the arguments of a server. A program that only passes them on has another word among them. */
export function areServerArgs(args: readonly string[]): boolean {
  const isFlagOrValue = (word: string, at: number): boolean =>
    word.startsWith("-") || /^-[^=]+$/.test(args[at - 1] ?? "");
  return (
    args.some((word) => OWN_FLAG.test(word)) &&
    args.every((word, at) => isFlagOrValue(word, at) && !serverNamed(word, args[at - 1]))
  );
}

/** As in `su -c etcd`. The value of a long flag, such as --name, may be any word. */
function serverNamed(word: string, before = ""): boolean {
  return !/^--?[\w-]{3}/.test(before) && serverArgs([word]) !== undefined;
}

export function isServerProgram(path: string): boolean {
  return (
    serverArgs([path]) !== undefined || unlessRefused(() => MAIN_PACKAGE.test(buildInfoOf(path))) === true
  );
}

/** Go puts it at the start of the first writable segment that has data. Only 64-bit ELF files are read. */
function buildInfoOf(path: string): string {
  const fd = openRegularFile(path);
  const read = (at: bigint, length: number): Buffer => {
    const bytes = Buffer.alloc(length);
    readSync(fd, bytes, 0, length, at);
    return bytes;
  };
  try {
    const header = read(0n, 64);
    if (header.toString("latin1", 0, 5) !== "\x7fELF\x02") return "";
    const segments = read(header.readBigUInt64LE(32), header.readUInt8(56) * SEGMENT_BYTES);
    for (let at = 0; at < segments.length; at += SEGMENT_BYTES) {
      if (segments.readUInt32LE(at) !== LOADED || (segments.readUInt32LE(at + 4) & WRITABLE) === 0) continue;
      const text = read(segments.readBigUInt64LE(at + 8), 64 << 10).toString("latin1");
      if (text.includes(BUILD_INFO)) return text;
    }
    return "";
  } finally {
    closeSync(fd);
  }
}
