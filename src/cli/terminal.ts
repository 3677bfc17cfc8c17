// Reads stdin: passwords without echo, words, lines, or everything. It must never wait for more input than etcdctl
// does, because a terminal or an open pipe never reaches EOF. All readers share one read-ahead buffer.
import { readSync } from "node:fs";
import { isatty } from "node:tty";
import { textWithRawBytes } from "../base/raw-bytes.ts";
import { byteProblem } from "../node/process/given-bytes.ts";
import { Exit, fail } from "./exit.ts";

const CHUNK_BYTES = 64 << 10;
const NO_BYTES: Buffer = Buffer.alloc(0);
const ENDING_SIGNALS = ["SIGHUP", "SIGINT", "SIGQUIT", "SIGTERM"] as const;
/** etcdctl's exit code after a signal at a password prompt. */
const INTERRUPTED = 255;
const [CONTROL_C, CONTROL_D, DELETE] = ["\u0003", "\u0004", "\u007f"];

/** Returns the next bytes of stdin, or an empty buffer at EOF. */
type Source = () => Promise<Buffer>;

let readAhead = NO_BYTES;

/** Reads all available input. The event loop keeps serving connections and signals meanwhile. */
function nextChunk(): Promise<Buffer> {
  const { stdin } = process;
  if (!stdin.readable) return Promise.resolve(NO_BYTES);
  return new Promise((resolve) => {
    const received = (chunk: unknown): void => {
      stdin.off("data", received).off("end", received).off("error", received).pause();
      resolve(Buffer.isBuffer(chunk) ? chunk : NO_BYTES);
    };
    stdin.on("data", received).on("end", received).on("error", received).resume();
  });
}

/**
 * Reads at most `count` bytes with a blocking read. It does not read ahead, because further input may belong to the
 * next command of a script.
 */
async function nextBytes(count = 1): Promise<Buffer> {
  const bytes = Buffer.alloc(count);
  try {
    return bytes.subarray(0, readSync(0, bytes));
  } catch {
    // Stdin may be non-blocking, in which case only the stream API can wait for input.
    return await nextChunk();
  }
}

/** Returns the text before the first character that matches `delimiter`, and that character if there was one. */
async function readUntil(delimiter: RegExp, source: Source): Promise<{ text: string; end?: string }> {
  const parts: Buffer[] = [];
  for (;;) {
    const bytes = readAhead.length > 0 ? readAhead : await source();
    if (bytes.length === 0) return { text: textWithRawBytes(Buffer.concat(parts)) };
    const found = delimiter.exec(bytes.toString("latin1"));
    parts.push(bytes.subarray(0, found?.index));
    readAhead = found === null ? NO_BYTES : bytes.subarray(found.index + 1);
    if (found !== null) return { text: textWithRawBytes(Buffer.concat(parts)), end: found[0] };
  }
}

/** As in Go's ReadString, an incomplete last line counts as the end of input. */
export async function readLine(): Promise<string | undefined> {
  const { text, end } = await readUntil(/\n/, nextChunk);
  return end === undefined ? undefined : text;
}

/** Reads a password: the first word of the line, like Go's Scanf("%s"). */
export async function readWord(): Promise<string> {
  for (;;) {
    const { text, end = "\n" } = await readUntil(/[ \t-\r]/, nextBytes);
    const word = text.trim().split(/\s/, 1)[0]!;
    if (word !== "" || end === "\n") return checkedPassword(word);
  }
}

export async function readAllInput(): Promise<Buffer> {
  const chunks = [readAhead];
  readAhead = NO_BYTES;
  if (isatty(0)) {
    // Avoid the stream API here: Ctrl-D would close the stream permanently, but a password prompt may still follow.
    do chunks.push(Buffer.from(await nextBytes(CHUNK_BYTES)));
    while (chunks.at(-1)!.length > 0);
  } else {
    for await (const chunk of process.stdin) chunks.push(chunk as Buffer);
  }
  return Buffer.concat(chunks);
}

/**
 * Prompts for a password without echo. Spaces around it are dropped, as in speakeasy v0.2.0. etcdctl prompts on stdout.
 * `cairn` keeps that for its result: it prompts on stderr, and only at a terminal.
 */
export async function askPassword(
  prompt: string,
  screen: NodeJS.WriteStream = process.stdout,
): Promise<string> {
  if (screen !== process.stdout && !isatty(0))
    return checkedPassword((await readUntil(/\n/, nextBytes)).text.trim());
  const line = await (isatty(0) ? typedLine(prompt, screen) : pipedLine(prompt));
  screen.write("\n");
  return checkedPassword(line.trim());
}

/** etcd's API takes a password as text, so other bytes would be replaced, and different passwords would be equal. */
function checkedPassword(text: string): string {
  const problem = byteProblem("the password", text);
  return problem === undefined ? text : fail(Exit.BadArgs, problem);
}

/**
 * Reads a line from the terminal with only the echo turned off, so that line editing still works and typed-ahead input
 * is kept.
 */
async function typedLine(prompt: string, screen: NodeJS.WriteStream): Promise<string> {
  const { spawnSync } = await import("../node/programs.ts");
  const stty = (mode: string): boolean => spawnSync("stty", [mode], { stdio: "inherit" }).status === 0;
  const interrupt = (): never => process.exit(INTERRUPTED);
  for (const signal of ENDING_SIGNALS) process.on(signal, interrupt);
  const hasStty = stty("-echo");
  if (!hasStty) process.stdin.setRawMode(true);
  const restore = (): unknown => (hasStty ? stty("echo") : process.stdin.setRawMode(false));
  process.once("exit", restore);
  screen.write(prompt);
  const line = hasStty ? (await readUntil(/\n/, nextChunk)).text : await rawLine();
  process.off("exit", restore);
  restore();
  for (const signal of ENDING_SIGNALS) process.off(signal, interrupt);
  return line;
}

/**
 * Reads a hidden line in container images that have no stty. Node can only hide input in raw mode, which has no line
 * editing.
 */
async function rawLine(): Promise<string> {
  const special = new RegExp(`[\r\n${CONTROL_C}${CONTROL_D}${DELETE}]`);
  for (let line = ""; ;) {
    const { text, end } = await readUntil(special, nextChunk);
    if (end === CONTROL_C) process.exit(INTERRUPTED);
    if (end !== DELETE) return line + text;
    line = [...line, ...text].slice(0, -1).join("");
  }
}

/**
 * Reads a password from a pipe. etcdctl runs stty even without a terminal, so this function reproduces stty's error
 * output.
 */
async function pipedLine(prompt: string): Promise<string> {
  const sttyError = "stty: 'standard input': Inappropriate ioctl for device\n";
  process.stdout.write(prompt);
  process.stderr.write(sttyError);
  const { text } = await readUntil(/\n/, nextBytes);
  process.stderr.write(sttyError);
  return text;
}
