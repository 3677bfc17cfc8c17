// One host of --ssh, on which the driver runs `cairn` and reads its JSON. A host that does not respond is an error, and
// must never be taken for one that is gone.
import { type Shell, sh, shellWords } from "../../base/shell.ts";
import { CAIRN_RELEASE } from "../../base/version.ts";
import { MARK_VARIABLE, markOf } from "../host/procedure/lines.ts";
import { type Next, Refusal } from "../host/procedure/plan.ts";
import type { MemberJson } from "../host/procedure/procedure.ts";
import type { NextJson, Result } from "../host/procedure/result.ts";
import { type Ending, type Script, SSH_FAILED, type Transport } from "./ssh.ts";

/** The result of a command. `member` is missing if it has found none. */
export type Answer<Own = unknown> = Result & { readonly member?: MemberJson } & Partial<Own>;

export type Login = { readonly username?: string | undefined; readonly password?: string | undefined };

export const LOCK = "/run/cairn-ssh.lock";

const CAIRN = 'exec cairn "$@"';
/**
 * A plan outlives its connection, so a driver that is run again waits here for the command of the earlier one. A member
 * that the command starts must not inherit the lock.
 */
const CAIRN_IN_TURN = [
  `mask=$(umask); umask 077; exec 9>>${LOCK}; umask $mask`,
  `flock -n 9 || { echo ${markOf("waiting")}Waiting for an earlier command on this host. >&2; flock 9; } || exit`,
  `${MARK_VARIABLE}=1 cairn "$@" 9>&-; exit`,
].join("; ");
const NOT_FOUND = 127;

export class Host {
  readonly name: string;
  readonly #transport: Transport;
  readonly #login: Login;

  constructor(name: string, transport: Transport, login: Login) {
    this.name = name;
    this.#transport = transport;
    this.#login = login;
  }

  run(script: Script): Promise<Ending> {
    return this.#transport(this.name, script);
  }

  /** Returns a sentence if the host cannot take part. Only the same release is sure to have the same flags and JSON. */
  async problem(): Promise<string | undefined> {
    const { code, stdout, problem } = await this.run({ text: CAIRN, args: [sh`version --output=json`] });
    if (code === SSH_FAILED) return `${this.name} cannot be reached: ${problem}`;
    if (code === NOT_FOUND) return `${this.name} cannot run cairn as root: ${problem}`;
    const release = objectIn<{ cairn: string }>(stdout)?.cairn;
    if (release === undefined) return `${this.name} does not show its release: ${problem}`;
    return release === CAIRN_RELEASE
      ? undefined
      : `${this.name} has Cairn ${release}, and this machine has ${CAIRN_RELEASE}: install the same release on both`;
  }

  /** Runs `cairn WORDS` at once, even beside an earlier command. */
  look(words: Shell): Promise<Ending> {
    return this.run(this.#script(CAIRN, words));
  }

  /** Runs `cairn WORDS`, and returns its result even if it has failed. Throws a Refusal if there is no result. */
  async ask<Own>(words: Shell, onLine?: Script["onLine"]): Promise<Answer<Own>> {
    const script = this.#script(CAIRN_IN_TURN, sh`${[words]} --output=json`);
    const { code, stdout, problem } = await this.run({ ...script, onLine });
    const answer = objectIn<Answer<Own>>(stdout);
    if (answer !== undefined) return answer;
    throw new Refusal(
      code === SSH_FAILED
        ? `the connection to ${this.name} has failed (${problem}). A command that had begun there goes on`
        : `${this.name}: ${problem}`,
    );
  }

  /** Throws the failure that a command has reported. */
  require<T extends Result>(answer: T): T {
    if (answer.error !== null) throw new Refusal(`${this.name}: ${answer.error}`, ...answer.next.map(nextOf));
    return answer;
  }

  #script(text: string, words: Shell): Script {
    const { username, password } = this.#login;
    if (username === undefined) return { text, args: [words] };
    return { text, args: [words, sh`--user=${username}`], input: `${password}\n` };
  }
}

export function nextOf({ node, args, text }: NextJson): Next {
  return args === null ? { on: node, command: sh``, details: text } : { on: node, command: shellWords(args) };
}

/** The JSON object that ends the output. A login shell may have printed a greeting before it. */
export function objectIn<T>(stdout: string): T | undefined {
  try {
    return JSON.parse(stdout.slice(stdout.lastIndexOf("\n{") + 1)) as T;
  } catch {
    return undefined;
  }
}
