// Passwords and signed tokens. They need libraries and much computing time, so the edge implements them.
import type { EtcdError } from "../base/errors.ts";
import type { Caller } from "./call.ts";

export interface Passwords {
  /** `done` is called later, once, with a bcrypt hash in Go's form (`$2a$…`). */
  hash(password: string, cost: number, done: (hash: string | EtcdError) => void): void;
  /** `done` is called later, once. A hash that cannot be read matches no password. Client hosts take turns. */
  matches(password: string, hash: string, host: string, done: (matches: boolean | EtcdError) => void): void;
}

/** Tokens that contain their user and are signed, such as JWT. */
export interface SignedTokens {
  /** The caller of a token that was verified before; undefined: call `verify`. */
  known(token: string): Caller | undefined;
  /** `done` is called later, once. An invalid token gives a caller with a refusal. */
  verify(token: string, done: (caller: Caller) => void): void;
  /** `done` is called later, once. */
  sign(user: string, revision: number, done: (token: string | EtcdError) => void): void;
}
