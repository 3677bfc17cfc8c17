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
import { commandOn, type Next, textOf, type Words, withFlag } from "../host/command.ts";
import type { Line } from "../host/procedure/lines.ts";
import { type Print, Refusal } from "../host/procedure/plan.ts";
import type { MemberJson } from "../host/procedure/procedure.ts";
import type { NextJson, Result } from "../host/procedure/result.ts";
import type { Executables } from "./executables.ts";
import { BootstrapExit } from "./session/bootstrap.ts";
import type { Ending, Greeting, LentFile, Platform, Request } from "./session/protocol.ts";
import { CONNECTION_FAILED, objectIn, type Session, type Supply } from "./session/session.ts";

/** The result of a command. `member` is missing if it has found none. */
export type Answer<Own = unknown> = Result & { readonly member?: MemberJson } & Partial<Own>;

export type Login = { readonly username?: string | undefined; readonly password?: string | undefined };

/** What all hosts of a command share. */
export type Link = {
  readonly connect: (destination: string, supply: Supply) => Session;
  readonly executables: Executables;
  readonly login: Login;
  readonly print: Print;
};

const CHUNK_BYTES = 1 << 20;
const REPORT_MILLIS = 5000;

export class Host {
  readonly name: string;
  readonly login: Login;
  /** What the agent has said of itself. It is known after `problem`. */
  greeting: Partial<Greeting> = {};
  /** True if the host lacks our release, and runs a copy that ends with the connection. */
  isBorrowing = false;
  /** The name of its member, once a command has found one. */
  memberName: string | undefined;
  readonly #link: Link;
  #copied = "the executable";
  #session: Session | undefined;
  #isAbandoned = false;
  /** The name on this machine of each lent file, by its path on the host. */
  readonly #lent = new Map<string, string>();

  constructor(name: string, link: Link) {
    this.name = name;
    this.#link = link;
    this.login = link.login;
  }

  /** For a line that the operator types on this host. It asks for the password. */
  get userFlag(): Words {
    return this.login.username === undefined ? [] : [`--user=${this.login.username}`];
  }

  /** Returns a sentence if the host cannot take part. Only the same release is sure to have the same flags and JSON. */
  async problem(): Promise<string | undefined> {
    const first = await this.#open().greeted;
    if ("cairn" in first) {
      this.greeting = first;
      return undefined;
    }
    const release = objectIn<Greeting>(first.stdout)?.cairn;
    if (release !== undefined)
      return `${this.name} needs Cairn ${CAIRN_RELEASE}, like this command, but ${this.#copied} is Cairn ${release}`;
    if (first.code === BootstrapExit.NoExecutable && this.isBorrowing) return `${this.name} ${first.problem}`;
    const what = {
      [CONNECTION_FAILED]: "cannot be reached",
      [BootstrapExit.NotCopied]: `cannot store ${this.#copied}`,
      [BootstrapExit.DoesNotRun]: `cannot run ${this.#copied}`,
    }[first.code];
    return `${this.name} ${what ?? "cannot run cairn as root"}: ${first.problem}`;
  }

  async *#supply(platform: Platform): AsyncGenerator<Uint8Array> {
    this.isBorrowing = true;
    const { name, bytes, sha256 } = await this.#link.executables.agentFor(platform);
    this.#copied = name;
    yield Buffer.from(`${bytes.length} ${sha256}\n`);
    yield* this.#announced(name, bytes.length, piecesOf(bytes));
  }

  /** Runs `cairn WORDS` at once, even beside another driver's command. */
  look(words: Words): Promise<Ending> {
    return this.#open().call(this.#request(words));
  }

  kubectl(...args: readonly string[]): Promise<Ending> {
    return this.#open().call({ kubectl: args });
  }

  /** Runs `cairn WORDS`, and returns its result even if it has failed. Throws a Refusal if there is no result. A command with `input` gets no login. */
  async ask<Own>(words: Words, onLine?: (line: Line) => void, input?: string): Promise<Answer<Own>> {
    const verb = textOf(words.slice(0, `${words[0]}`.startsWith("restore") ? 1 : 2));
    const holder = `"cairn ${verb}" of process ${process.pid} on ${hostname()}`;
    const request = { ...this.#request(withFlag(words, "--output=json"), input), holder };
    const { code, stdout, problem } = await this.#open().call(request, (line) =>
      onLine?.({ ...line, text: this.#asTyped(line.text) }),
    );
    const answer = objectIn<Answer<Own>>(stdout);
    this.memberName = answer?.member?.name ?? this.memberName;
    if (answer !== undefined)
      return {
        ...answer,
        next: answer.next.map((one) => ({
          ...one,
          args: one.args?.map((word) => this.#asTyped(word)) ?? null,
        })),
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
    const stream = fileCall("open", file, () => guarded.readStream(resolve(file), false));
    return await this.#send({ name: file, size, mtimeMs }, this.#announced(resolve(file), size, stream));
  }

  lendText(name: string, text: string): Promise<string> {
    const bytes = Buffer.from(text);
    return this.#send({ name, size: bytes.length, mtimeMs: Date.now() }, Readable.from([bytes]));
  }

  /** Returns the path on the host of the executable to install there, or "" for the agent's own. */
  async lendExecutable(isAgentRight: boolean): Promise<string> {
    if (isAgentRight && this.greeting.isExecutable) return "";
    const { name, bytes } = await this.#link.executables
      .targetFor(this.greeting.machine!)
      .catch((error: unknown) => {
        throw error instanceof Refusal ? new Refusal(`${this.name} ${error.message}`) : error;
      });
    const file = { name, size: bytes.length, mtimeMs: Date.now() };
    return await this.#send(file, this.#announced(name, bytes.length, piecesOf(bytes)));
  }

  async *#announced(
    name: string,
    size: number,
    chunks: AsyncIterable<Buffer> | Iterable<Buffer>,
  ): AsyncGenerator<Buffer> {
    const { print } = this.#link;
    print(`Copying ${name} (${humanBytes(size)}) to ${this.name}, until this command ends.`);
    let [bytes, reported] = [0, systemClock.now()];
    for await (const chunk of chunks) {
      bytes += chunk.length;
      if (bytes > size) break;
      yield chunk;
      if (systemClock.now() - reported < REPORT_MILLIS) continue;
      print(`Copying ${name} to ${this.name}: ${humanBytes(bytes)} of ${humanBytes(size)}.`);
      reported = systemClock.now();
    }
    if (bytes !== size) throw new Refusal(`${name} has changed while it was copied`);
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
    if (this.#session === undefined || this.#session.isOver)
      this.#session = this.#link.connect(this.name, (platform) => this.#supply(platform));
    return this.#session;
  }

  /** The password is never on a command line. */
  #request(words: Words, input?: string): Extract<Request, { args: unknown }> {
    const { username, password } = this.login;
    const logsIn = username !== undefined && input === undefined;
    const args = (logsIn ? withFlag(words, `--user=${username}`) : words).map((word) =>
      typeof word === "string" ? word : word.prefix + word.name,
    );
    return { args, input: logsIn ? `${password}\n` : input };
  }
}

export function nextOf({ node, args, text, inputs }: NextJson): Next {
  return args === null ? { on: node, command: sh``, details: text, inputs } : commandOn(node, args);
}

function* piecesOf(bytes: Buffer): Generator<Buffer> {
  for (let at = 0; at < bytes.length; at += CHUNK_BYTES) yield bytes.subarray(at, at + CHUNK_BYTES);
}
