// Parses arguments, environment and file into a Config, in etcd's order: flags, then environment or file,
// then checks. Pure: text to print, lines to log and the exit code are returned as the outcome.

import { goQuote } from "../base/go/quote.ts";
import { didYouMean, similarNames } from "../base/similar-names.ts";
import { CAIRN_RELEASE, SERVER_VERSION } from "../base/version.ts";
import type { LevelName } from "../node/logger/format.ts";
import { DEFAULT_LOGGING, type LoggingOptions } from "../node/logger/logger.ts";
import { hideInMessage, hidePasswords } from "../node/process/hidden-passwords.ts";
import { isStartedAsCairn } from "../node/process/process-name.ts";
import type { Fields } from "../ports/logger.ts";
import { buildConfig, startProblem, startWarnings } from "./build.ts";
import { readCommandLine } from "./command-line.ts";
import type { Config } from "./config.ts";
import { readConfigFile } from "./config-file.ts";
import { applyDefaultHost } from "./default-host.ts";
import { asksForFips, type Environment, environmentName, readEnvironment } from "./environment.ts";
import { applyExperimental, experimentalWarning } from "./experimental-flags.ts";
import { FLAGS } from "./flag-table.ts";
import { FlagValues } from "./flag-values.ts";
import { helpText, usageText } from "./help.ts";
import type { LogLine } from "./log-line.ts";
import { buildLogging } from "./logging.ts";
import { unsupportedProblem } from "./unsupported.ts";
import { ADVERTISE_REQUIRED, validate } from "./validate.ts";

export type Logged = {
  readonly lines: readonly LogLine[];
  /** Undefined if the logging flags are invalid or were not parsed; the default logger is then used. */
  readonly logging: LoggingOptions | undefined;
};

export type Outcome =
  | { readonly kind: "config"; readonly config: Config; readonly logged: Logged }
  | { readonly kind: "failed"; readonly exitCode: number; readonly logged: Logged }
  | { readonly kind: "printed"; readonly exitCode: number; readonly stdout: string; readonly stderr: string };

export type Sources = {
  /** Includes the program's name as the first element, like Go's os.Args. */
  readonly args: readonly string[];
  readonly environment: Environment;
  /** Throws the file system's error. */
  readFile(path: string): string;
  /** True if stderr is a terminal and the program was started as `cairn`. */
  readonly isTerminal?: boolean;
  /** The host's address on its default route, or the reason why there is none. */
  defaultHost(): { readonly host: string } | { readonly problem: string };
};

const CALLER = "config/parse.ts";
/** `cairn` prints this instead of the usage text, which would scroll the error out of view. */
export const HELP_HINT =
  "Run 'cairn serve --help' for the server's flags, or 'cairn --help' for other commands.\n";
const PARSE_FAILED = "failed to verify flags";

export function parseConfig(sources: Sources): Outcome {
  const args = sources.args.slice(1);
  const values = new FlagValues();
  const experimental = new Map<string, string>();
  const line = readCommandLine(args, values, experimental);
  if (line.kind === "help") return { kind: "printed", exitCode: 0, stdout: helpText(), stderr: usageText() };
  const isCairn = isStartedAsCairn(sources.args[0] ?? "");
  const usageError = (message: string, unknownFlag?: string): Outcome => ({
    kind: "printed",
    exitCode: 2,
    stdout: "",
    stderr: `${hideInMessage(message, args)}\n${isCairn ? adviceFor(unknownFlag) : usageText()}`,
  });
  if (line.kind === "wrong") return usageError(line.message, line.unknownFlag);
  const attempt = new Attempt(sources, values, experimental);
  if (line.rest[0] !== undefined) {
    const message = `${goQuote(line.rest[0])} is not a valid flag`;
    return isCairn ? usageError(`${PARSE_FAILED}: ${message}`) : attempt.fail(message);
  }
  if (values.bool("version"))
    return { kind: "printed", exitCode: 0, stdout: versionText(sources.args[0] ?? ""), stderr: "" };
  return attempt.run();
}

function adviceFor(unknownFlag: string | undefined): string {
  if (unknownFlag === undefined) return HELP_HINT;
  const suggestion = didYouMean(
    similarNames(
      unknownFlag,
      FLAGS.map(({ name }) => `--${name}`),
    ),
  );
  const otherwise = "If the flag belongs to another command, put that command first: cairn COMMAND [flags]";
  return [suggestion, otherwise, HELP_HINT].filter(Boolean).join("\n");
}

/** Reads all sources once. Collects log lines, and stops at the first error. */
class Attempt {
  readonly #sources: Sources;
  readonly #values: FlagValues;
  readonly #experimental: Map<string, string>;
  readonly #lines: LogLine[] = [];
  #logging: LoggingOptions | undefined = undefined;
  #fromFile = false;
  #clientAllowedCommonNames: readonly string[] = [];
  #ignoredInFile: ReadonlyMap<string, string> = new Map();

  constructor(sources: Sources, values: FlagValues, experimental: Map<string, string>) {
    this.#sources = sources;
    this.#values = values;
    this.#experimental = experimental;
  }

  run(): Outcome {
    const path = this.#values.text("config-file") || (this.#sources.environment["ETCD_CONFIG_FILE"] ?? "");
    const failed = path === "" ? this.#readFlags() : this.#readFile(path);
    if (failed !== undefined) return failed;
    const values = this.#values;
    const problem = this.#validate(values, path);
    if (problem !== undefined) return problem;
    this.#log("info", "Running: ", { args: hidePasswords(this.#sources.args) });
    const unsupported = unsupportedProblem(values);
    if (unsupported !== undefined) return this.#fatal(unsupported);
    this.#applyDefaults(values);
    startWarnings(values, this.#warn);
    if (asksForFips(this.#sources.environment))
      this.#warn("ignoring fips140 in GODEBUG; Cairn has no FIPS mode");
    const input = {
      values,
      logging: this.#logging ?? DEFAULT_LOGGING,
      clientAllowedCommonNames: this.#clientAllowedCommonNames,
    };
    const start = startProblem(input);
    if (start !== undefined) return this.#fatal(start.error, start.message);
    const config = buildConfig(input);
    return { kind: "config", config, logged: this.#logged() };
  }

  fail(problem: string): Outcome {
    // If the configuration file is invalid, etcd logs with its default logger.
    const standard = this.#fromFile;
    this.#log("info", "Running: ", { args: hidePasswords(this.#sources.args) }, standard);
    this.#log("warn", PARSE_FAILED, { error: this.#hidden(problem) }, standard);
    if (problem === ADVERTISE_REQUIRED) {
      this.#log("warn", "advertise client URLs are not set", { error: problem }, standard);
    }
    return { kind: "failed", exitCode: 1, logged: this.#logged() };
  }

  #readFlags(): Outcome | undefined {
    const values = this.#values;
    const result = readEnvironment(this.#sources.environment, values, this.#experimental, this.#lines);
    if (result.conflict) return { kind: "failed", exitCode: 1, logged: this.#logged() };
    if (result.problem !== undefined) return this.fail(result.problem);
    const failed = this.#applyExperimental("");
    if (failed !== undefined) return failed;
    for (const name of ["raft-read-timeout", "raft-write-timeout"] as const) {
      if (values.millis(name) >= 5000) continue;
      this.#log("info", `${name} increased to minimum value: 5s`, undefined, true);
    }
    if (values.set.has("listen-client-urls") && !values.set.has("advertise-client-urls")) {
      values.put("advertise-client-urls", []);
    }
    const discovery =
      values.text("discovery-srv") !== "" ||
      values.text("discovery-srv-name") !== "" ||
      values.texts("discovery-endpoints").length > 0;
    if (discovery && !values.set.has("initial-cluster")) values.put("initial-cluster", "");
    if (values.text("discovery-fallback") !== "proxy") return undefined;
    return this.fail(`v2 proxy is deprecated, and --discovery-fallback can't be configured as "proxy"`);
  }

  #readFile(path: string): Outcome | undefined {
    // The file replaces all flags of the command line.
    this.#fromFile = true;
    const fresh = new FlagValues();
    this.#experimental.clear();
    const file = readConfigFile(path, this.#sources, fresh, this.#experimental);
    if (file.kind === "exit")
      return { kind: "printed", exitCode: file.code, stdout: "", stderr: file.stderr };
    // A configuration file overrides all flags. Silently ignoring these would start an empty Raft cluster, or a member
    // without its audit log.
    const ignored = (["journal-url", "audit-log-path"] as const).find(
      (name) =>
        (this.#values.text(name) || this.#sources.environment[environmentName(name)]) &&
        fresh.text(name) === "",
    );
    this.#values.replaceWith(fresh);
    if (file.kind === "problem") return this.fail(file.problem);
    if (ignored !== undefined)
      return this.fail(
        `with a configuration file, flags and variables are ignored: move ${ignored} into the file`,
      );
    this.#clientAllowedCommonNames = file.clientAllowedCommonNames;
    this.#ignoredInFile = file.ignored;
    return this.#applyExperimental(file.gatesText);
  }

  #applyExperimental(gatesText: string): Outcome | undefined {
    const text =
      gatesText === "" && this.#values.set.has("feature-gates") ? this.#values.gates().text() : gatesText;
    const problem = applyExperimental(this.#experimental, this.#values, text);
    return problem === undefined ? undefined : this.fail(problem);
  }

  #validate(values: FlagValues, path: string): Outcome | undefined {
    const logging = buildLogging(values, this.#sources.isTerminal);
    if (!logging.ok) {
      if (!("panic" in logging)) return this.fail(logging.error);
      return { kind: "printed", exitCode: 2, stdout: "", stderr: `panic: ${logging.error}\n` };
    }
    this.#logging = logging.value;
    const problem = validate(values, this.#warn);
    if (path !== "" && problem === undefined) {
      const message =
        "loaded server configuration, other configuration command line flags and environment variables " +
        "will be ignored if provided";
      this.#log("info", message, { path });
    }
    if (path === "" || problem === undefined) this.#warnDeprecated(values);
    return problem === undefined ? undefined : this.fail(problem);
  }

  #warnDeprecated(values: FlagValues): void {
    if (values.set.has("max-snapshots")) {
      this.#log("warn", "--max-snapshots is deprecated in 3.6 and will be decommissioned in 3.8.");
    }
    if (values.set.has("v2-deprecation")) {
      const rest = "The default value is enforced, ignoring user input.";
      this.#log("warn", `--v2-deprecation is deprecated and scheduled for removal in v3.8. ${rest}`);
    }
    for (const [key, reason] of this.#ignoredInFile)
      this.#log("warn", "ignoring a key of the configuration file, as etcd 3.7 does", { key, reason });
    for (const name of this.#experimental.keys()) {
      const warning = experimentalWarning(name);
      if (warning !== undefined) this.#log("warn", warning);
    }
  }

  #applyDefaults(values: FlagValues): void {
    const host = applyDefaultHost(values, this.#sources.defaultHost);
    if (host !== undefined) this.#log("info", host.message, host.fields);
    if (values.text("data-dir") !== "") return;
    const directory = `${values.text("name")}.etcd`;
    values.put("data-dir", directory);
    this.#log("warn", "'data-dir' was empty; using default", { "data-dir": directory });
  }

  /** Reports an error that etcd finds only during startup and logs as fatal, nearly always with the same message. */
  #fatal(problem: string, message = "discovery failed"): Outcome {
    this.#log("fatal", message, { error: this.#hidden(problem) });
    return { kind: "failed", exitCode: 1, logged: this.#logged() };
  }

  #hidden(problem: string): string {
    const { args, environment } = this.#sources;
    return Object.values(environment).reduce<string>(
      (text, value = "") => hideInMessage(text, [value]),
      hideInMessage(problem, args),
    );
  }

  readonly #warn = (message: string, fields?: Fields): void => {
    this.#log("warn", message, fields);
  };

  #log(level: LevelName, message: string, fields?: Fields, standard = false): void {
    this.#lines.push({ level, caller: CALLER, message, fields, standard });
  }

  #logged(): Logged {
    return { lines: this.#lines, logging: this.#logging };
  }
}

/**
 * Returns etcd's four version lines; scripts parse the first. If the program is named `cairn`, Cairn's own version
 * precedes them.
 */
export function versionText(program: string): string {
  const architecture = process.arch === "x64" ? "amd64" : process.arch;
  return [
    ...(isStartedAsCairn(program) ? [`Cairn Version: ${CAIRN_RELEASE}`] : []),
    `etcd Version: ${SERVER_VERSION}`,
    `Git SHA: Not provided (Cairn ${CAIRN_RELEASE})`,
    `Go Version: none (Node ${process.version})`,
    `Go OS/Arch: ${process.platform}/${architecture}`,
    "",
  ].join("\n");
}
