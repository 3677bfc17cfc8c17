// A process shares its standard descriptors with other processes. Node makes them non-blocking, so that the others'
// writes fail, and resets the terminal's modes when it exits, even under a pager. This file prevents both.
import { closeSync, constants, fstatSync, openSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import type * as Net from "node:net";
import type * as Tty from "node:tty";
import { unlessRefused } from "./unless-refused.ts";

const NAMES = ["stdin", "stdout", "stderr"] as const;
/** The device number of /dev/ptmx. Opening it again would create another pseudo-terminal. */
const PSEUDO_TERMINAL_MASTER = 0x502;

export function isTerminal(fd: number): boolean {
  return isDevice(fd) && (createRequire(import.meta.url)("node:tty") as typeof Tty).isatty(fd);
}

/** Unlike isatty(), this is also true for a terminal that has hung up. */
function isDevice(fd: number): boolean {
  return unlessRefused(() => fstatSync(fd).isCharacterDevice()) ?? false;
}

/** Node resets no descriptor that is closed, so those of the terminal are closed after the last listener of "exit". */
export function keepTerminalModes(): void {
  let isCrashing = false;
  process.on("uncaughtExceptionMonitor", () => {
    // Node prints such an error after the listeners have run.
    isCrashing = process.listenerCount("uncaughtException") === 0;
  });
  const { emit } = process;
  process.emit = ((...args: unknown[]) => {
    const result = Reflect.apply(emit, process, args);
    if (args[0] === "exit" && !isCrashing) closeStandardDevices();
    return result;
  }) as typeof emit;
}

function closeStandardDevices(): void {
  const devices = [0, 1, 2].filter(isDevice);
  if (devices.length === 0) return;
  const isSafe = preventHangUp();
  // Node aborts if it cannot reset a terminal that has hung up, so such a terminal is closed in any case.
  for (const fd of devices) if (isSafe || !isTerminal(fd)) closeSync(fd);
}

/**
 * Keeps the controlling terminal open until the process has ended, and returns false if that fails. The program at the
 * other end of a pseudo-terminal would otherwise see the end of the output and hang up, and SIGHUP would replace the exit code.
 */
function preventHangUp(): boolean {
  try {
    openSync("/dev/tty", constants.O_RDONLY | constants.O_NONBLOCK);
    return true;
  } catch (error) {
    // A process without a controlling terminal gets no SIGHUP from one.
    return (error as NodeJS.ErrnoException).code === "ENXIO";
  }
}

/** From now on, the first use of process.stdin, stdout or stderr leaves the flags of the shared descriptor as they are. */
export function keepDescriptorFlags(): void {
  for (const [fd, name] of NAMES.entries()) {
    const original = Object.getOwnPropertyDescriptor(process, name)!;
    if (original.get === undefined) continue;
    let stream: object | undefined;
    const get = (): object => {
      stream ??= openStream(fd, () => original.get!.call(process));
      return stream;
    };
    Object.defineProperty(process, name, { ...original, get });
  }
}

function openStream(fd: number, openShared: () => object): object {
  const own = fd === 0 ? undefined : reopenPipe(fd);
  if (own !== undefined) {
    const { Socket } = createRequire(import.meta.url)("node:net") as typeof Net;
    return Object.assign(new Socket({ fd: own, readable: false, writable: true }), { fd });
  }
  // A write then waits for the reader, as in Go. Node reads only when input has arrived.
  const wasBlocking = isBlocking(fd) === true;
  const stream = openShared();
  if (wasBlocking) setBlocking(stream, true);
  return stream;
}

/**
 * Returns a non-blocking descriptor of the same pipe, whose flags are this process's own. Linux has none for a socket, or
 * for another user's pipe.
 */
function reopenPipe(fd: number): number | undefined {
  try {
    if (!fstatSync(fd).isFIFO()) return undefined;
    return openSync(`/proc/self/fd/${fd}`, constants.O_WRONLY | constants.O_NONBLOCK);
  } catch {
    return undefined;
  }
}

/** Like `reopenPipe`, but also for a terminal. */
export function reopenPipeOrTerminal(fd: number): number | undefined {
  if (process.platform !== "linux") return undefined;
  if (!isTerminal(fd)) return reopenPipe(fd);
  try {
    if (fstatSync(fd).rdev === PSEUDO_TERMINAL_MASTER) return undefined;
    return openSync(`/proc/self/fd/${fd}`, constants.O_WRONLY | constants.O_NONBLOCK | constants.O_NOCTTY);
  } catch {
    return undefined;
  }
}

/** Returns undefined on a system without /proc. */
export function isBlocking(fd: number): boolean | undefined {
  try {
    const [, flags] = /^flags:\s*(\d+)/m.exec(readFileSync(`/proc/self/fdinfo/${fd}`, "utf8"))!;
    return (Number.parseInt(flags!, 8) & constants.O_NONBLOCK) === 0;
  } catch {
    return undefined;
  }
}

/** Node has no public function for this. A file has no handle, and Node does not change its flags. */
function setBlocking(stream: object, shouldBlock: boolean): void {
  Reflect.get(stream, "_handle")?.setBlocking?.(shouldBlock);
}

/**
 * Runs `write` while the shared descriptor is non-blocking. Another process can undo that at any moment, so this is only
 * for a process that does not serve yet, or is about to exit.
 */
export function withoutBlocking<T>(fd: 1 | 2, write: () => T): T {
  if (isBlocking(fd) !== true) return write();
  const stream = process[NAMES[fd]];
  setBlocking(stream, false);
  try {
    return write();
  } finally {
    setBlocking(stream, true);
  }
}
