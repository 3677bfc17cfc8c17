// One host of --ssh, on which the driver runs `cairn` and reads its JSON. A host that does not respond is an error, and
// must never be taken for one that is gone.

import { statSync } from "node:fs";
import { hostname } from "node:os";
import { resolve } from "node:path";
import { Readable } from "node:stream";
import { humanBytes } from "../../base/go/human-bytes.ts";
import { sh } from "../../base/shell.ts";
import { CAIRN_RELEASE } from "../../base/version.ts";
import { fileCall } from "../../cli/exit.ts";
import { systemClock } from "../../client/clock.ts";
import * as guarded from "../../node/guarded/files.ts";
import { commandOn, type Next, textOf, type Words } from "../host/command.ts";
import type { Line } from "../host/procedure/lines.ts";
import { type Print, Refusal } from "../host/procedure/plan.ts";
import type { MemberJson } from "../host/procedure/procedure.ts";
import type { NextJson, Result } from "../host/procedure/result.ts";
import type { Ending, Greeting, LentFile, Request } from "./session/protocol.ts";
import { CONNECTION_FAILED, objectIn, type Session } from "./session/session.ts";

/** The result of a command. `member` is missing if it has found none. */
export type Answer<Own = unknown> = Result & { readonly member?: MemberJson } & Partial<Own>;

export type Login = { readonly username?: string | undefined; readonly password?: string | undefined };

const NOT_FOUND = 127;
const REPORT_MILLIS = 5000;

export class Host {
  readonly name: string;
  readonly login: Login;
  /** Whether it is a control-plane node with kubectl. It is known after `problem`. */
  hasKubectl = false;
  readonly #connect: () => Session;
  #session: Session | undefined;
  #isAbandoned = false;
  /** The name on this machine of each lent file, by its path on the host. */
  readonly #lent = new Map<string, string>();

  constructor(name: string, connect: () => Session, login: Login) {
    this.name = name;
    this.#connect = connect;
    this.login = login;
  }

  /** For a line that the operator types on this host. It asks for the password. */
  get userFlag(): Words {
    return this.login.username === undefined ? [] : [`--user=${this.login.username}`];
  }

  /** Returns a sentence if the host cannot take part. Only the same release is sure to have the same flags and JSON. */
  async problem(): Promise<string | undefined> {
    const first = await this.#open().greeted;
    const { cairn: release, hasKubectl = false } =
      "cairn" in first ? first : (objectIn<Greeting>(first.stdout) ?? {});
    this.hasKubectl = hasKubectl;
    if (release !== undefined && release !== CAIRN_RELEASE)
      return `${this.name} has Cairn ${release}, and this machine has ${CAIRN_RELEASE}: install the same release on both`;
    if ("cairn" in first) return undefined;
    const what = { [CONNECTION_FAILED]: "cannot be reached", [NOT_FOUND]: "has no cairn in root's PATH" }[
      first.code
    ];
    return `${this.name} ${what ?? "cannot run cairn as root"}: ${first.problem}`;
  }

  /** Runs `cairn WORDS` at once, even beside another driver's command. */
  look(words: Words): Promise<Ending> {
    return this.#open().call(this.#request(words));
  }

  kubectl(...args: readonly string[]): Promise<Ending> {
    return this.#open().call({ kubectl: args });
  }

  /** Runs `cairn WORDS`, and returns its result even if it has failed. Throws a Refusal if there is no result. */
  async ask<Own>(words: Words, onLine?: (line: Line) => void): Promise<Answer<Own>> {
    const verb = textOf(words.slice(0, words[0] === "restore" ? 1 : 2));
    const holder = `"cairn ${verb}" of process ${process.pid} on ${hostname()}`;
    const request = { ...this.#request([...words, "--output=json"]), holder };
    const { code, stdout, problem } = await this.#open().call(request, (line) =>
      onLine?.({ ...line, text: this.#asTyped(line.text) }),
    );
    const answer = objectIn<Answer<Own>>(stdout);
    if (answer !== undefined)
      return {
        ...answer,
        loss: answer.loss && this.#asTyped(answer.loss),
        error: answer.error && this.#asTyped(answer.error),
      };
    throw new Refusal(
      code === CONNECTION_FAILED
        ? `the connection to ${this.name} has ended (${problem}). A command that had begun there goes on to a safe point`
        : `${this.name}: ${problem}`,
    );
  }

  /** Throws the failure that a command has reported. */
  require<T extends Result>(answer: T): T {
    if (answer.error !== null) throw new Refusal(`${this.name}: ${answer.error}`, ...answer.next.map(nextOf));
    return answer;
  }

  /** Copies a file for the time of the connection, and returns its path on the host. One that this machine lacks is there. */
  async lend(file: string, print: Print): Promise<string> {
    const stats = fileCall("stat", file, () => statSync(file, { throwIfNoEntry: false }));
    if (stats === undefined) {
      print(`This machine has no ${file}, so it is read on ${this.name}.`);
      return file;
    }
    if (!stats.isFile()) throw new Refusal(`${file} is not a file`);
    const { size, mtimeMs } = stats;
    print(`Copying ${resolve(file)} (${humanBytes(size)}) to ${this.name}, until this command ends.`);
    return await this.#send({ name: file, size, mtimeMs }, chunksOf(file, size, print));
  }

  lendText(name: string, text: string): Promise<string> {
    const bytes = Buffer.from(text);
    return this.#send({ name, size: bytes.length, mtimeMs: Date.now() }, Readable.from([bytes]));
  }

  async #send(file: LentFile, data: AsyncIterable<Uint8Array>): Promise<string> {
    const { code, stdout, problem } = await this.#open().call({ file }, undefined, data);
    if (code !== 0) throw new Refusal(`${file.name} could not be copied to ${this.name}: ${problem}`);
    this.#lent.set(stdout, file.name);
    return stdout;
  }

  async close(): Promise<void> {
    await this.#session?.close();
  }

  abandon(): void {
    this.#isAbandoned = true;
    this.#session?.abandon();
  }

  #asTyped(text: string): string {
    return [...this.#lent].reduce((rest, [path, name]) => rest.replaceAll(path, () => name), text);
  }

  /** A connection may have been dropped while another host was at work. */
  #open(): Session {
    if (this.#isAbandoned) throw new Refusal("this command was interrupted");
    if (this.#session === undefined || this.#session.isOver) this.#session = this.#connect();
    return this.#session;
  }

  /** The password is never on a command line. */
  #request(words: Words): Extract<Request, { args: unknown }> {
    const { username, password } = this.login;
    const args = words.map((word) => (typeof word === "string" ? word : word.prefix + word.name));
    return username === undefined
      ? { args }
      : { args: [...args, `--user=${username}`], input: `${password}\n` };
  }
}

export function nextOf({ node, args, text, inputs }: NextJson): Next {
  return args === null ? { on: node, command: sh``, details: text, inputs } : commandOn(node, args);
}

async function* chunksOf(file: string, size: number, print: Print): AsyncGenerator<Buffer> {
  let [bytes, reported] = [0, systemClock.now()];
  for await (const chunk of fileCall("open", file, () => guarded.readStream(resolve(file), false))) {
    bytes += (chunk as Buffer).length;
    if (bytes > size) break;
    yield chunk as Buffer;
    if (systemClock.now() - reported < REPORT_MILLIS) continue;
    print(`Copying ${file}: ${humanBytes(bytes)} of ${humanBytes(size)}.`);
    reported = systemClock.now();
  }
  if (bytes !== size) throw new Refusal(`${file} has changed while it was copied`);
}
