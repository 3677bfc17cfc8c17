// Applies the parsed configuration to this process: prints help, writes log lines, and exits if there is no
// server to start.
import { readFileSync } from "node:fs";
import { goQuote } from "../base/go/quote.ts";
import { decodeYaml } from "../node/decode-text.ts";
import { goFileError } from "../node/go-file-error.ts";
import { findDefaultHost } from "../node/host/default-route.ts";
import {
  createLogger,
  DEFAULT_LOGGING,
  type LoggingOptions,
  type NodeLogger,
} from "../node/logger/logger.ts";
import { hidePasswords } from "../node/process/hidden-passwords.ts";
import { isStartedAsCairn } from "../node/process/process-name.ts";
import type { Config } from "./config.ts";
import type { LogLine } from "./log-line.ts";
import { HELP_HINT, parseConfig, type Sources } from "./parse.ts";

export type Configured = { readonly config: Config; readonly logger: NodeLogger };

/** `args` includes the program's name as the first element. Returns only if a server is to be started. */
export function configureProcess(args: readonly string[]): Configured {
  const sources: Sources = {
    args,
    environment: process.env,
    readFile: (path) => decodeYaml(readFileSync(path)),
    defaultHost: findDefaultHost,
    isTerminal: isStartedAsCairn(args[0] ?? "") && process.stderr.isTTY === true,
  };
  const outcome = parseConfig(sources);
  if (outcome.kind === "printed") {
    process.stdout.write(outcome.stdout);
    process.stderr.write(outcome.stderr);
    return process.exit(outcome.exitCode);
  }
  const options = outcome.logged.logging;
  const isReadable = sources.isTerminal === true && isTerminalFormat(options, args);
  const standard = createLogger(
    isReadable ? { ...DEFAULT_LOGGING, format: "terminal" } : DEFAULT_LOGGING,
    "main.ts",
  );
  const logger = options === undefined ? standard : openLogger(options, standard, args);
  replay(outcome.logged.lines, logger, standard);
  // Ensures that no log line is lost when the process exits.
  process.on("exit", () => logger.flushSync());
  if (outcome.kind === "config") return { config: outcome.config, logger };
  if (isReadable) process.stderr.write(HELP_HINT);
  return process.exit(outcome.exitCode);
}

/**
 * If flag parsing failed, `options` is undefined. The terminal format is then used unless a flag or variable requests a
 * log format.
 */
function isTerminalFormat(options: LoggingOptions | undefined, args: readonly string[]): boolean {
  if (options !== undefined) return options.format.startsWith("terminal");
  return !args.some((arg) => /^--?log-format\b/.test(arg)) && (process.env["ETCD_LOG_FORMAT"] ?? "") === "";
}

function openLogger(options: LoggingOptions, standard: NodeLogger, args: readonly string[]): NodeLogger {
  try {
    return createLogger(options, "main.ts");
  } catch (error) {
    const path = error instanceof Error && "path" in error ? String(error.path) : undefined;
    const cause = goFileError(error);
    const reason = path === undefined ? cause : `open sink ${goQuote(path)}: open ${path}: ${cause}`;
    standard.info("Running: ", { args: hidePasswords(args) });
    standard.warn("failed to verify flags", { error: reason });
    standard.flushSync();
    return process.exit(1);
  }
}

/**
 * Writes the buffered log lines. Flushes after each line to keep their order, because both loggers may write to the
 * same stderr.
 */
function replay(lines: readonly LogLine[], logger: NodeLogger, standard: NodeLogger): void {
  for (const line of lines) {
    const chosen = line.standard ? standard : logger;
    chosen.named(line.caller).write(line.level, line.message, line.fields);
    chosen.flushSync();
  }
}
