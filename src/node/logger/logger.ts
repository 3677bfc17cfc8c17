// The Logger port for production: levels, logger names, callers and outputs. Lines are buffered for one turn of the
// event loop and must be flushed before the process exits. Sampling limits a flood of identical lines.
import type { Fields, Logger } from "../../ports/logger.ts";
import {
  consoleLine,
  jsonLine,
  type LevelName,
  type LogFormat,
  levelNumber,
  shortenFields,
  Timestamps,
} from "./format.ts";
import type { RotationConfig } from "./rotation.ts";
import { type LogSink, openSink } from "./sinks.ts";
import { terminalLine, wantsColours } from "./terminal.ts";

export type LoggingOptions = {
  readonly level: LevelName;
  readonly format: LogFormat;
  /** The values of --log-outputs: default, stderr, stdout, systemd/journal, or paths. */
  readonly outputs: readonly string[];
  readonly rotation: RotationConfig | undefined;
};

export const DEFAULT_LOGGING: LoggingOptions = {
  level: "info",
  format: "json",
  outputs: ["default"],
  rotation: undefined,
};

/**
 * Sampling as configured by etcd: of lines with the same level and message, the first 100 per second are written, then
 * every 100th.
 */
const SAMPLE_FIRST = 100;
const SAMPLE_THEREAFTER = 100;
/** Number of different messages that sampling tracks per second. */
const SAMPLE_TEXTS_MAX = 4096;
/**
 * Fields are truncated to this length, because clients can send megabyte-sized names and keys, and escaping makes them
 * up to six times longer.
 */
const FIELD_LENGTH_MAX = 16 << 10;
const DEBUG = levelNumber("debug");

export interface NodeLogger extends Logger {
  /**
   * Returns a logger with the same outputs but a different name (`raft`, or "" for none) and a fixed caller, for
   * example `member/member.ts`.
   */
  named(caller: string, name?: string): NodeLogger;
  /** A function for the `fields` is called only if the line is not dropped by sampling. */
  write(level: LevelName, message: string, fields?: Fields | (() => Fields)): void;
  /**
   * Toggles the level between debug and the configured level for all loggers that share these outputs, and logs the
   * change.
   */
  toggleDebug(): void;
  /** Writes the line, flushes, and exits with code 1, as zap does. */
  fatal(message: string, fields?: Fields): never;
  /** Resolves when all lines are written. Used for a graceful shutdown. */
  flush(): Promise<void>;
  /** Writes all lines synchronously. Used before an immediate exit. */
  flushSync(): void;
  close(): void;
}

class LogCore {
  threshold: number;
  /** The level while debug is off. */
  readonly usualLevel: LevelName;
  readonly #line: typeof jsonLine;
  readonly #sinks: readonly LogSink[];
  readonly #timestamps = new Timestamps();
  #clockOffsetMillis = Date.now() - performance.now();
  readonly #seen = new Map<string, number>();
  #seenUntil = 0;

  constructor(options: LoggingOptions, sinks: readonly LogSink[]) {
    this.threshold = levelNumber(options.level);
    this.usualLevel = options.level === "debug" ? "info" : options.level;
    this.#line = lineFormat(options.format);
    this.#sinks = sinks;
  }

  write(
    level: LevelName,
    name: string,
    caller: string,
    message: string,
    fields: Fields | (() => Fields) | undefined,
  ): void {
    const monotonic = performance.now();
    if (!this.#sampled(level, message, monotonic)) return;
    const line = this.#line(
      level,
      this.#time(monotonic),
      name,
      caller,
      message,
      fields && shortenFields(typeof fields === "function" ? fields() : fields, FIELD_LENGTH_MAX),
    );
    if (line === "") return;
    for (const sink of this.#sinks) sink.write(line);
  }

  async flush(): Promise<void> {
    await Promise.all(this.#sinks.map((sink) => sink.flush()));
  }

  flushSync(): void {
    for (const sink of this.#sinks) sink.flushSync();
  }

  close(): void {
    for (const sink of this.#sinks) sink.close();
  }

  /**
   * Returns the time with microseconds. Date only has milliseconds, and performance.now ignores changes of
   * the wall clock, so both are combined.
   */
  #time(monotonic: number): string {
    const wall = Date.now();
    if (Math.abs(wall - this.#clockOffsetMillis - monotonic) > 2) this.#clockOffsetMillis = wall - monotonic;
    return this.#timestamps.format((this.#clockOffsetMillis + monotonic) * 1000);
  }

  #sampled(level: LevelName, message: string, monotonic: number): boolean {
    if (monotonic > this.#seenUntil) {
      this.#seen.clear();
      this.#seenUntil = monotonic + 1000;
    }
    const key = level + message;
    const count = (this.#seen.get(key) ?? 0) + 1;
    if (count > 1 || this.#seen.size < SAMPLE_TEXTS_MAX) this.#seen.set(key, count);
    return count <= SAMPLE_FIRST || (count - SAMPLE_FIRST) % SAMPLE_THEREAFTER === 0;
  }
}

function lineFormat(format: LogFormat): typeof jsonLine {
  if (format === "json") return jsonLine;
  if (format === "console") return consoleLine;
  const style = { colours: wantsColours(process.env), everything: format === "terminal-all" };
  return (level, time, _name, _caller, message, fields) => terminalLine(style, level, time, message, fields);
}

class NamedLogger implements NodeLogger {
  readonly #core: LogCore;
  readonly #caller: string;
  readonly #name: string;

  constructor(core: LogCore, caller: string, name: string) {
    this.#core = core;
    this.#caller = caller;
    this.#name = name;
  }

  get debugEnabled(): boolean {
    return this.#core.threshold <= DEBUG;
  }

  toggleDebug(): void {
    const level = this.debugEnabled ? this.#core.usualLevel : "debug";
    this.#core.threshold = levelNumber(level);
    this.#core.write("warn", this.#name, this.#caller, "changed the log level", { "log-level": level });
  }

  named(caller: string, name = ""): NodeLogger {
    return new NamedLogger(this.#core, caller, name);
  }

  write(level: LevelName, message: string, fields?: Fields | (() => Fields)): void {
    if (levelNumber(level) < this.#core.threshold) return;
    this.#core.write(level, this.#name, this.#caller, message, fields);
  }

  debug(message: string, fields?: Fields): void {
    if (this.debugEnabled) this.#core.write("debug", this.#name, this.#caller, message, fields);
  }

  info(message: string, fields?: Fields): void {
    this.write("info", message, fields);
  }

  warn(message: string, fields?: Fields): void {
    this.write("warn", message, fields);
  }

  error(message: string, fields?: Fields): void {
    this.write("error", message, fields);
  }

  fatal(message: string, fields?: Fields): never {
    this.write("fatal", message, fields);
    this.#core.flushSync();
    process.exit(1);
  }

  flush(): Promise<void> {
    return this.#core.flush();
  }

  flushSync(): void {
    this.#core.flushSync();
  }

  close(): void {
    this.#core.close();
  }
}

/** Opens the outputs. Throws the file system's error if a file cannot be opened. */
export function createLogger(options: LoggingOptions, caller: string): NodeLogger {
  const targets = new Set(options.outputs.map((target) => (target === "default" ? "stderr" : target)));
  // zap discards everything as soon as one output is /dev/null.
  const sinks = targets.has("/dev/null")
    ? []
    : [...targets].sort().map((target) => openSink(target, options.rotation));
  return new NamedLogger(new LogCore(options, sinks), caller, "");
}
