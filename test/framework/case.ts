// The type of an interop case, and helpers for most cases: a temporary server and simple checks. A case must finish
// within its time limit and clean up what it started.
import assert from "node:assert/strict";
import { errorText } from "../../src/base/error-text.ts";
import { makeCertificates } from "./certificates.ts";
import type { Need } from "./needs.ts";
import { makeRunDir, removeRunDir } from "./paths.ts";
import { realEtcd, Server, type ServerCommand, type ServerOptions } from "./server.ts";

export interface Settings {
  /** The server under test. */
  readonly subject: ServerCommand;
  /** Set if the server under test runs on a journal: as the only replica, or as the follower of another. */
  readonly replica?: "leader" | "follower";
  readonly quick: boolean;
  readonly seed: number;
  /** The number of operations in the differential case. */
  readonly operations: number;
  /** Duration of load and of hostile clients. */
  readonly seconds: number;
  /** Rounds of kill -9 and other faults. */
  readonly rounds: number;
  /** Rounds under Patroni. They take a minute each, so their default is lower. */
  readonly failovers: number;
  /** Size and duration of a whole control plane; `churn` is in pods per minute. */
  readonly plane: Readonly<Record<"nodes" | "churn" | "minutes" | "faultSeconds", number>>;
}

/**
 * What the cases of one file have in common. A file in interop/cases exports this as `suite`, beside its `cases`, and
 * needs no other registration.
 */
export interface Suite {
  /**
   * The files, and the folders with a final slash, whose change should run these cases. The suite's own sources, and the
   * documents that they read, are added automatically.
   */
  readonly covers: readonly string[];
  /** What the host must have. Go, which builds the real programs, is taken for granted. */
  readonly needs?: readonly Need[];
  /** When the full form runs, and in which part of `npm run long`. The short form also runs for each commit. */
  readonly schedule: `${"nightly" | "weekly"}/${string}`;
  /** Options of the runner for that part. */
  readonly longOptions?: string;
}

/** Its `needs` add to those of its suite. Its `schedule` and `longOptions` replace the suite's. */
export interface Case extends Partial<Omit<Suite, "covers">> {
  /** The guarantee that the case tests. */
  readonly name: string;
  readonly limitMs?: number;
  /** The case measures time or memory, so no other case may run concurrently. */
  readonly alone?: boolean;
  /** It does not run for each commit, because it is slow or a similar case covers most of it. */
  readonly longOnly?: boolean;
  /** `npm run long -- --sample` prefers it to the other cases of its part, because it is the shortest. */
  readonly isSample?: boolean;
  run(settings: Settings): Promise<void>;
}

export type ServerExtras = Omit<ServerOptions, "dataDir" | "tls"> & { readonly tls?: boolean };

/** Runs `body` with a new server, then stops the server and deletes its data. */
export async function withServer(
  command: ServerCommand,
  extras: ServerExtras,
  body: (server: Server, dir: string) => Promise<void>,
): Promise<void> {
  const dir = makeRunDir(command.label);
  const { tls, ...options } = extras;
  const certificates = tls === true ? { tls: await makeCertificates(`${dir}/tls`) } : {};
  const server = await Server.start(command, { ...options, ...certificates, dataDir: `${dir}/data` });
  try {
    await body(server, dir);
  } catch (error) {
    throw withLog(error, server);
  } finally {
    await server.stop();
    removeRunDir(dir);
  }
}

/** Runs `body` with a new real etcd and a new server under test, started with the same options. */
export async function withBoth(
  subject: ServerCommand,
  extras: ServerExtras,
  body: (real: Server, ours: Server) => Promise<void>,
): Promise<void> {
  await withServer(await realEtcd(), extras, (real) =>
    withServer(subject, extras, (ours) => body(real, ours)),
  );
}

/** Warnings that every start of Cairn logs. */
const usual = /on single port|to use default name|token is not cryptographically/;

function withLog(error: unknown, server: Server): Error {
  const lines = server.log().trimEnd().split("\n");
  const log = lines
    .filter((line) => !usual.test(line))
    .slice(-8)
    .join("\n");
  return new Error(`${errorText(error)}\nlog of the server:\n${log}`);
}

/** Compares strictly: a Buffer is not a Uint8Array, and a property that is undefined is not a missing one. */
export function equal<T>(actual: T, expected: NoInfer<T>, what: string): void {
  try {
    assert.deepStrictEqual(actual, expected);
  } catch (difference) {
    throw new Error(`${what}: ${errorText(difference)}`);
  }
}

export function match(text: string, pattern: RegExp, what: string): RegExpExecArray {
  const found = pattern.exec(text);
  if (found === null) throw new Error(`${what}: ${pattern} is not in\n${text}`);
  return found;
}

export function check(ok: boolean, what: string): void {
  if (!ok) throw new Error(what);
}

/** Prints immediately. The runner buffers console.log until the case ends. */
export function say(line: string): void {
  process.stdout.write(`        ${line}\n`);
}
