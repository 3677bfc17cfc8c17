// Computes the command, the environment and the directories with which systemd starts a service. What systemd has
// answered is taken from there. The files supply the rest, and everything if there is no answer.
import { resolve } from "node:path";
import { isSamePath } from "../../../../node/host/same-path.ts";
import { Doubts, NotUnderstood } from "../doubts.ts";
import type { MachineFiles } from "../machine-files.ts";
import type { Flags } from "../member-settings.ts";
import { type Answers, NO_ANSWERS, type Properties } from "./ask.ts";
import { allSpecifiers, MANAGED_DIRECTORIES, withSpecifiers } from "./specifiers.ts";
import {
  type Assignment,
  environmentFileOf,
  sectionOf,
  variablesOf,
  withVariables,
  wordsOf,
} from "./syntax.ts";
import { matchingPaths, type UnitFiles } from "./unit-files.ts";

/** systemd sets these, to values that its files do not reveal. */
const VOLATILE =
  /^(PATH|LANG|USER|LOGNAME|HOME|SHELL|INVOCATION_ID|JOURNAL_STREAM|SYSTEMD_EXEC_PID|NOTIFY_SOCKET)$/;
const MANAGER_SETTINGS = "/etc/systemd/system.conf";

/** The texts that it returns may contain the marks of `doubts`. Its methods throw `NotUnderstood`. */
export class Service {
  readonly name: string;
  /** The unit's file, then its drop-ins. Empty if there is no such unit. */
  readonly paths: readonly string[];
  readonly settings: readonly Assignment[];
  readonly doubts = new Doubts();
  readonly #files: MachineFiles;
  readonly #manager: Properties;
  readonly #answer: Properties | undefined;
  readonly #errors: NotUnderstood[] = [];
  #specifiers: Flags | undefined;

  constructor(name: string, units: UnitFiles, { manager, units: answers }: Answers = NO_ANSWERS) {
    const { files } = units;
    this.name = name;
    this.#files = files;
    this.#manager = manager;
    const [found, answer] = [units.of(name), answers.get(name)];
    // /lib is often a link to /usr/lib, and a file should have the same name with and without an answer.
    const loaded = [
      ...(answer?.get("FragmentPath") ?? []),
      ...printedWords(answer?.get("DropInPaths")?.[0]),
    ].map((path) => found.find((own) => isSamePath(own, path)) ?? path);
    // Before a reload, systemd does not notice a new directory of drop-ins, and does not report the unit as changed.
    this.#answer = found.every((path) => loaded.includes(path)) ? answer : undefined;
    this.paths = this.#answer === undefined ? found : loaded;
    this.settings = this.paths.flatMap((path) =>
      sectionOf("Service", path, files.utf8(path) ?? "", this.#errors),
    );
  }

  /** The assignments to a setting since the last empty one, which resets it. */
  list(key: string): Assignment[] {
    const all = this.settings.filter((one) => one.key === key);
    return all.slice(all.findLastIndex(({ value }) => value === "") + 1);
  }

  /** A setting with a single value. */
  value(key: string): string | undefined {
    const last = this.list(key).at(-1);
    return (this.#said(key) ?? (last && this.expanded(last.value, last.place))) || undefined;
  }

  expanded(text: string, place: string): string {
    this.#specifiers ??= allSpecifiers(this.name, this.paths[0]!, this.#files);
    return withSpecifiers(text, this.#specifiers, (written) => this.doubts.mark(written, place));
  }

  /** The program and its arguments. `variables` are those of `environment`. */
  command(variables: Flags): string[] {
    if (this.#answer === undefined && this.#errors.length > 0) throw this.#errors[0];
    const line = this.list("ExecStart").at(-1);
    if (line === undefined) return [];
    // systemd keeps an escape that it does not know.
    const [first = "", ...rest] = wordsOf(line, (one) => (one === ";" ? "\0;" : `\\${one}`));
    const [prefix] = /^[-@:+!]*/.exec(first)!;
    if (rest.includes(";") || first.startsWith("|", prefix.length))
      throw new NotUnderstood(line.place, "ExecStart= is not a single command");
    const written = [first.slice(prefix.length), ...rest].map((word) =>
      word === "\0;" ? ";" : word.replaceAll("\0;", "\\;"),
    );
    // With @, the second word is only the name that the process gets.
    const [program = "", ...args] = this.#asSystemdHasIt(written, prefix.includes("@"), line.place);
    return [
      program,
      ...(prefix.includes(":")
        ? args
        : withVariables(args, (name) => this.variable(name, variables, line.place))),
    ];
  }

  /** systemctl joins the words with spaces, so their boundaries are taken from the file. */
  #asSystemdHasIt([program = "", ...rest]: readonly string[], isRenamed: boolean, place: string): string[] {
    const written = isRenamed ? rest : [program, ...rest];
    const own = written.map((word) => this.expanded(word, place));
    const [, path, printed] =
      /^\{ path=(.*?) ; argv\[\]=(.*)/s.exec(this.#answer?.get("ExecStart")?.at(-1) ?? "") ?? [];
    const joined = printed?.slice(0, printed.lastIndexOf(" ; ignore_errors="));
    if (joined === undefined || joined === own.join(" "))
      return [path ?? this.expanded(program, place), ...own.slice(1)];
    const parts = joined.split(" ");
    if (parts.length !== own.join(" ").split(" ").length)
      throw new NotUnderstood(place, "systemd has other words than this line seems to have");
    return [path!, ...own.map((word) => parts.splice(0, word.split(" ").length).join(" ")).slice(1)];
  }

  /** The value of a variable in the command. It is one of `variables`, or one that systemd sets by itself. */
  variable(name: string, variables: Flags, place: string): string {
    if (Object.hasOwn(variables, name)) return variables[name]!;
    if (this.#words("UnsetEnvironment").includes(name)) return "";
    const [kind, , top] =
      MANAGED_DIRECTORIES.find(([each]) => name === `${each.toUpperCase()}_DIRECTORY`) ?? [];
    if (kind !== undefined) {
      const said = this.#said(`${kind}Directory`);
      const names = said === undefined ? this.#words(`${kind}Directory`) : printedWords(said);
      const paths = [...new Set(names.map((each) => resolve(top!, each.split(":")[0]!)))];
      // systemd's versions join several in different orders.
      return paths.length > 1 ? this.doubts.mark(`$${name}`, place) : (paths[0] ?? "");
    }
    if (name === "CREDENTIALS_DIRECTORY")
      return this.settings.some(({ key }) => /^(Load|Set|Import)Credential/.test(key))
        ? this.expanded("%d", place)
        : "";
    const user = this.value("User");
    const account = user === undefined ? undefined : this.#files.account(user);
    const known =
      name === "HOME" ? account?.home : name === "USER" || name === "LOGNAME" ? account?.name : undefined;
    return known ?? (VOLATILE.test(name) ? this.doubts.mark(`$${name}`, place) : "");
  }

  /** The environment files in order, with their wildcards expanded. One that is missing or optional keeps its name. */
  environmentFiles(): { readonly path: string; readonly isOptional: boolean }[] {
    const own = this.list("EnvironmentFile");
    const patterns = this.#answer
      ? (this.#answer.get("EnvironmentFiles") ?? []).map((one) =>
          one.replace(/^(.*) \(ignore_errors=(yes|no)\)$/, (_, path, ignores) =>
            ignores === "yes" ? `-${path}` : path,
          ),
        )
      : own.map(({ value, place }) => this.expanded(value, place));
    const doubt = this.doubts.firstIn(patterns);
    if (doubt !== undefined) throw doubt;
    // systemd ignores a path that is not absolute, as one in quotes is.
    return patterns
      .filter((one) => /^-?\//.test(one))
      .flatMap((given) => {
        const [pattern, isOptional] = [given.replace(/^-/, ""), given.startsWith("-")];
        const paths = /[*?[\\]/.test(pattern) ? matchingPaths(pattern, this.#files) : [];
        if (paths === undefined)
          throw new NotUnderstood(
            (own.find(({ value }) => /[*?[\\]/.test(value)) ?? own[0])?.place ?? this.name,
            "the wildcard is not understood",
          );
        return (paths.length > 0 ? paths : [pattern]).map((path) => ({ path, isOptional }));
      });
  }

  /** The variables that the manager, the unit and its environment files set. */
  environment(): Flags {
    const version =
      Number.parseInt(this.#manager.get("Version")?.[0]?.replace(/^\D+/, "") ?? "", 10) || undefined;
    const passed = this.list("PassEnvironment").flatMap((line) =>
      wordsOf(line).map((name) => `${name}=${this.doubts.mark(`$${name}`, line.place)}`),
    );
    if (this.paths.length === 0) return {};
    const all = { ...this.#managerVariables(), ...variablesOf([...passed, ...this.#ownVariables()]) };
    for (const { path } of this.environmentFiles())
      Object.assign(all, environmentFileOf(path, this.#files.utf8(path) ?? "", version));
    const unset = this.#words("UnsetEnvironment");
    return Object.fromEntries(
      Object.entries(all).filter(
        ([name, value]) => !unset.includes(name) && !unset.includes(`${name}=${value}`),
      ),
    );
  }

  #ownVariables(): string[] {
    const said = this.#said("Environment");
    if (said === undefined) return this.#words("Environment");
    // An old systemctl does not quote a value with spaces.
    const printed = printedWords(said);
    return printed.every((one) => /^\w+=/.test(one)) ? printed : this.#words("Environment");
  }

  #managerVariables(): Flags {
    const said = this.#manager.get("Environment")?.[0];
    if (said !== undefined)
      return variablesOf(printedWords(said).filter((one) => !/^(PATH|LANG)=/.test(one)));
    const dropIns = this.#files.names(`${MANAGER_SETTINGS}.d`).filter((name) => name.endsWith(".conf"));
    const lines = [MANAGER_SETTINGS, ...dropIns.map((name) => `${MANAGER_SETTINGS}.d/${name}`)]
      .flatMap((path) => sectionOf("Manager", path, this.#files.utf8(path) ?? "", []))
      .filter(({ key }) => key === "DefaultEnvironment");
    return variablesOf(lines.flatMap((line) => wordsOf(line).map((word) => this.expanded(word, line.place))));
  }

  workingDirectory(): string {
    const given = this.value("WorkingDirectory")?.replace(/^[-!]/, "") ?? "/";
    if (given !== "~") return given;
    const home = this.#files.account(this.value("User") ?? "root")?.home;
    return home ?? this.doubts.mark("~", this.list("WorkingDirectory").at(-1)!.place);
  }

  /** The directories of the host that the service sees elsewhere. */
  mounts(): { readonly inside: string; readonly host: string }[] {
    const [other] = ["RootDirectory", "RootImage"].flatMap((key) => this.list(key));
    if (other !== undefined)
      throw new NotUnderstood(other.place, `with ${other.key}=, the member's paths are not the host's`);
    const binds = ["BindPaths", "BindReadOnlyPaths"].flatMap((key) => this.#words(key));
    const doubt = this.doubts.firstIn(binds);
    if (doubt !== undefined) throw doubt;
    return binds.map((one) => {
      const [host = "", inside = host] = one.replace(/^-/, "").split(":");
      return { inside, host };
    });
  }

  #words(key: string): string[] {
    return this.list(key).flatMap((line) => wordsOf(line).map((word) => this.expanded(word, line.place)));
  }

  #said(property: string): string | undefined {
    return this.#answer?.get(property)?.[0];
  }
}

/** systemctl prints a list as a shell's words. */
function printedWords(value = ""): string[] {
  return wordsOf({ value, place: "systemctl show" }, String);
}
