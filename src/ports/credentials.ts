// Password hashing and signed tokens. They need libraries and a lot of CPU time, so they are implemented in src/node.
import type { Cancellation } from "../base/cancellation.ts";
import type { EtcdError } from "../base/errors.ts";
import type { Caller } from "./call.ts";

/** A request gives up its place in the queue when it is canceled. Its `done` may then never be called. */
export interface Passwords {
  /** Hashes a password. `done` is called once, asynchronously, with a bcrypt hash in Go's format (`$2a$…`). */
  hash(
    password: string,
    cost: number,
    done: (hash: string | EtcdError) => void,
    cancellation?: Cancellation,
  ): void;
  /**
   * Checks a password against a hash; a malformed hash never matches. `done` is called once, asynchronously. Pending
   * checks are served round-robin by client host.
   */
  matches(
    password: string,
    hash: string,
    host: string,
    done: (matches: boolean | EtcdError) => void,
    cancellation?: Cancellation,
  ): void;
}

/** Tokens that contain their user and are signed, such as JWT. */
export interface SignedTokens {
  /** Returns the cached caller for a token that was verified before, or undefined if `verify` must be called. */
  known(token: string): Caller | undefined;
  /**
   * Verifies a token. `done` is called once, asynchronously; for an invalid token, the caller's `refusal` field is set.
   */
  verify(token: string, done: (caller: Caller) => void): void;
  /** Creates a signed token. `done` is called once, asynchronously. */
  sign(user: string, revision: number, done: (token: string | EtcdError) => void): void;
}
