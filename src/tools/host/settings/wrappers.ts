// Follows a command through `env`, `nice` and simple shell scripts to the server that it starts. It runs nothing, and
// throws `NotUnderstood` at anything that could change the server's arguments, variables or directory in an unknown way.

import { basename, resolve } from "node:path";
import { unlessRefused } from "../../../node/host/unless-refused.ts";
import { readRegularFile } from "../../../node/read-text.ts";
import { type Doubts, NotUnderstood } from "./doubts.ts";
import { serverArgs } from "./flags.ts";
import type { MachineFiles } from "./machine-files.ts";
import type { Flags } from "./member-settings.ts";
import { areServerArgs, isServerProgram } from "./server-program.ts";
import { commandsIn, type SimpleCommand } from "./shell-script.ts";
import { variablesOf } from "./systemd/syntax.ts";

export type Start = {
  readonly words: readonly string[];
  readonly variables: Flags;
  readonly directory: string;
  /** The file and line of the command. */
  readonly place: string;
};

/** These change how the rest of their command line is scheduled, and nothing else. */
const SCHEDULERS = /^(nice|ionice|chrt|taskset|numactl|choom|prlimit|nohup|setsid|stdbuf)$/;
const SHELLS = /^(ba|da|a|k)?sh$/;
/** With these, the next command or its variables depend on something that only running the script shows. */
const DECIDING =
  /^(if|for|while|until|case|select|function|eval|read|declare|typeset|local|readonly|let|shift|pushd|alias|mapfile|getopts|command|builtin|time|!|\0.*)$/s;
/** These are run for their effect. Any other command before `&&` may be a test. */
const PREPARING = /^(|cd|export|unset|set|\.|source|mkdir|chown|chmod|touch|rm|ulimit|umask|echo|sleep)$/;
/** A shell sets these by itself. */
const SHELL_VARIABLES = /^(HOSTNAME|PWD|OLDPWD|UID|EUID|PPID|RANDOM|SECONDS|IFS|BASH\w*)$/;
const SETTINGS =
  /(\bETCD_|--(name|data-dir|wal-dir|config-file|listen-|initial-|advertise-|peer-|client-cert|cert-file))/;
const SET_OPTION = /^([-+][aeuxo]+|allexport|pipefail|errexit|nounset|xtrace)$/;
const SCRIPT_BYTES_MAX = 64 << 10;
/** Scripts may call each other in a circle. */
const SCRIPTS_MAX = 8;

type Shell = {
  readonly own: Map<string, string>;
  readonly exported: Set<string>;
  directory: string;
  exportsAll: boolean;
};

export class Wrappers {
  /** The scripts that were read. Their writers can choose the member's flags. */
  readonly scripts: string[] = [];
  readonly #files: MachineFiles;
  readonly #doubts: Doubts;
  readonly #implicit: (name: string, place: string) => string;

  /** `implicit` gives the value of a variable that the supervisor sets by itself, or "". */
  constructor(files: MachineFiles, doubts: Doubts, implicit: (name: string, place: string) => string) {
    this.#files = files;
    this.#doubts = doubts;
    this.#implicit = implicit;
  }

  /** How the server is started in the end. Undefined if the command leads to another program. */
  serverOf(start: Start): Start | undefined {
    const { words, place } = start;
    if (serverArgs(words) !== undefined)
      return this.#hasSettings(start) ? this.#inScript(start, words, true) : start;
    const name = basename(words[0] ?? "");
    // Such as `etcd gateway` or `cairn backup run`.
    if (serverArgs([name]) !== undefined) return undefined;
    if (name === "env") return this.#afterEnv(start);
    if (SCHEDULERS.test(name)) {
      const at = words.findIndex(
        (word, index) =>
          index > 0 && !/^(-|[\d,-]+$|0x[\da-f]+$|all$|idle$|realtime$|best-effort$)/.test(word),
      );
      return at < 0 ? undefined : this.serverOf({ ...start, words: words.slice(at) });
    }
    if (!SHELLS.test(name)) return this.#isRenamed(start) ? start : this.#inScript(start, words, true);
    const at = words.findIndex((word, index) => index > 0 && !/^-[ceux]+$/.test(word));
    if (words[at]?.startsWith("-"))
      throw new NotUnderstood(place, `the option ${words[at]} of the shell is not understood`);
    if (!words.slice(1, at).some((word) => word.includes("c")))
      return this.#inScript(start, words.slice(at), false);
    return this.#run(words[at]!, shellOf(start), words.slice(at + 1), () => place);
  }

  /** Whether the program is a start script that has the server's name. A launcher, such as npm's, only passes its arguments on. */
  #hasSettings({ words: [program = ""], directory }: Start): boolean {
    const text = program.includes("/") ? scriptAt(resolve(directory, program), this.#files) : undefined;
    return (
      text?.startsWith("#!") === true && text.split("\n").some((line) => SETTINGS.test(line.split("#")[0]!))
    );
  }

  #isRenamed({ words: [program = "", ...args], directory }: Start): boolean {
    if (!program.includes("/") || serverArgs(["etcd", ...args]) === undefined) return false;
    const path = resolve(directory, program);
    if (isServerProgram(this.#files.root + path)) return true;
    return areServerArgs(args) && scriptAt(path, this.#files) === undefined;
  }

  #afterEnv(start: Start): Start | undefined {
    const variables = { ...start.variables };
    const words = start.words.slice(1);
    while (/^-|=/.test(words[0] ?? "")) {
      const word = words.shift()!;
      if (word === "-u") delete variables[words.shift() ?? ""];
      else if (word === "-i" || word === "-") for (const name in variables) delete variables[name];
      else if (!word.startsWith("-")) Object.assign(variables, variablesOf([word]));
      else if (word !== "--")
        throw new NotUnderstood(start.place, `the option ${word.split("=")[0]} of env is not understood`);
    }
    return this.serverOf({ ...start, words, variables });
  }

  #inScript(start: Start, words: readonly string[], needsHeader: boolean): Start | undefined {
    if (words.length === 0 || (needsHeader && !words[0]!.includes("/"))) return undefined;
    const path = resolve(start.directory, words[0]!);
    const text = scriptAt(path, this.#files);
    const [, interpreter = "", options = ""] =
      /^#! ?(?:\S*\/env +)?(\S+)(?: +-(\w+))?/.exec(text ?? "") ?? [];
    if (text === undefined || (needsHeader && !SHELLS.test(basename(interpreter)))) return undefined;
    const exportsAll = needsHeader && options.includes("a");
    return this.#runFile(path, text, { ...shellOf(start), exportsAll }, words);
  }

  #runFile(path: string, text: string, shell: Shell, args: readonly string[]): Start | undefined {
    if (this.scripts.push(path) > SCRIPTS_MAX)
      throw new NotUnderstood(`${path}:1`, "too many scripts are involved");
    let [line, counted] = [1, 0];
    return this.#run(text, shell, args, (at) => {
      for (; counted < at; counted++) if (text[counted] === "\n") line++;
      return `${path}:${line}`;
    });
  }

  #run(
    script: string,
    shell: Shell,
    args: readonly string[],
    placeOf: (at: number) => string,
  ): Start | undefined {
    const variable = (name: string, place: string): string | undefined =>
      shell.own.get(name) ??
      (SHELL_VARIABLES.test(name)
        ? this.#doubts.mark(`$${name}`, place)
        : this.#implicit(name, place) || undefined);
    // After `test … &&` or `… ||`, it is not known whether a command runs.
    let isCertain = true;
    const commands = commandsIn(script, { variable, args, doubts: this.#doubts, placeOf });
    for (const command of commands) {
      const { assignments, words, place, end } = command;
      if (assignments.length + words.length === 0) continue;
      const before = JSON.stringify([[...shell.own], [...shell.exported], shell.directory]);
      const found = this.#step(command, shell, args);
      const hasEffect =
        found !== undefined ||
        before !== JSON.stringify([[...shell.own], [...shell.exported], shell.directory]);
      // If the script ends with the server, it starts that one or none.
      const isLast = (): boolean => [...commands].every((later) => later.words.length === 0);
      if (hasEffect && !isCertain && !(found !== undefined && isLast()))
        throw new NotUnderstood(place, "whether this command runs depends on the one before it");
      if (found !== undefined || (words[0] === "exec" && words.length > 1 && isCertain)) return found;
      isCertain = end === "&&" ? isCertain && PREPARING.test(words[0] ?? "") : end !== "||";
    }
    return undefined;
  }

  #step(
    { assignments, words, place }: SimpleCommand,
    shell: Shell,
    args: readonly string[],
  ): Start | undefined {
    const [first, ...rest] = words;
    const assign = (all: readonly string[], exports: boolean): void => {
      for (const [name, value] of Object.entries(variablesOf(all))) shell.own.set(name, value);
      if (exports) for (const one of all) shell.exported.add(one.split("=")[0]!);
    };
    const doubt =
      /^(export|unset|set|cd|\.|source)$/.test(first ?? "") &&
      this.#doubts.firstIn(rest.map((word) => word.split("=")[0]!));
    if (doubt) throw doubt;
    if (first === undefined) assign(assignments, shell.exportsAll);
    else if (first === "export" && !rest[0]?.startsWith("-")) assign(rest, true);
    else if (first === "unset") for (const name of rest) shell.own.delete(name);
    else if (first === "set" && rest.every((word) => SET_OPTION.test(word))) {
      const last = rest.findLast((word, at) => /^[-+].*a/.test(word) || rest[at + 1] === "allexport");
      shell.exportsAll = last?.startsWith("-") ?? shell.exportsAll;
    } else if (first === "cd" && /^[^-]/.test(rest[0] ?? ""))
      shell.directory = resolve(shell.directory, rest[0]!);
    else if (first === "." || first === "source") {
      const path = resolve(shell.directory, rest[0] ?? "");
      const text = scriptAt(path, this.#files);
      if (text === undefined) throw new NotUnderstood(place, `${path} cannot be read`);
      return this.#runFile(path, text, shell, args);
    } else if (
      DECIDING.test(first) ||
      /^(set|cd|export)$/.test(first) ||
      (first === "printf" && rest[0] === "-v")
    )
      throw (
        this.#doubts.firstIn([first]) ?? new NotUnderstood(place, `the shell's "${first}" is not understood`)
      );
    else {
      const exported = [...shell.own].filter(([name]) => shell.exported.has(name));
      const variables = { ...Object.fromEntries(exported), ...variablesOf(assignments) };
      return this.serverOf({
        words: first === "exec" ? rest : words,
        variables,
        directory: shell.directory,
        place,
      });
    }
    return undefined;
  }
}

/** Undefined for a file that cannot be read, or is too large for a script. */
export function scriptAt(path: string, { root }: MachineFiles): string | undefined {
  return unlessRefused(() => readRegularFile(root + path, 0, SCRIPT_BYTES_MAX).bytes.toString());
}

function shellOf({ variables, directory }: Start): Shell {
  return {
    own: new Map(Object.entries(variables)),
    exported: new Set(Object.keys(variables)),
    directory,
    exportsAll: false,
  };
}
