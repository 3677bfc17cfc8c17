// The SignedTokens port: JSON web tokens with the claims of etcd (username, revision and exp), signed or only
// verified. The library is loaded when the server starts with --auth-token=jwt.
import type { KeyObject } from "node:crypto";
import { errorText } from "../../base/error-text.ts";
import { Code, type EtcdError, errors, etcdError } from "../../base/errors.ts";
import { type Caller, NOBODY } from "../../ports/call.ts";
import type { SignedTokens } from "../../ports/credentials.ts";
import type { Logger } from "../../ports/logger.ts";
import { JwtKeyFiles } from "./jwt-keys.ts";

/** Maximum number of verified tokens that are cached to skip the signature check. */
const KNOWN_MAX = 10_000;
/** Minimum interval between checks of the key files for changes. */
const REFRESH_MILLIS = 1000;
const INVALID: Caller = Object.freeze({ ...NOBODY, refusal: errors.invalidAuthToken });

type Jose = typeof import("jose");

/**
 * `options` are the parts of --auth-token after `jwt`. Rejects with etcd's message if the options or keys are invalid.
 * `wall` must be the member's wall clock, because the member compares a token's expiry with that clock.
 */
export async function jwtTokens(
  options: readonly string[],
  logger: Logger,
  wall = (): number => Date.now(),
): Promise<SignedTokens> {
  const keys = new JwtKeyFiles(options, logger);
  return new JwtTokens(await import("jose"), keys, logger, wall);
}

class JwtTokens implements SignedTokens {
  readonly #jose: Jose;
  readonly #files: JwtKeyFiles;
  readonly #logger: Logger;
  readonly #wall: () => number;
  readonly #known = new Map<string, Caller>();
  /** The calls that arrive with a token while it is being verified share that work. */
  readonly #verifying = new Map<string, Promise<Caller>>();
  #refreshed = 0;

  constructor(jose: Jose, files: JwtKeyFiles, logger: Logger, wall: () => number) {
    this.#jose = jose;
    this.#files = files;
    this.#logger = logger;
    this.#wall = wall;
  }

  known(token: string): Caller | undefined {
    this.#refresh();
    return this.#known.get(token);
  }

  verify(token: string, done: (caller: Caller) => void): void {
    this.#refresh();
    void (this.#verifying.get(token) ?? this.#beginVerifying(token)).then(done);
  }

  #beginVerifying(token: string): Promise<Caller> {
    const verifying = this.#verify(token, this.#files.keys.verify)
      .catch((error: unknown) => {
        this.#logger.warn("failed to parse a JWT token", { error: errorText(error) });
        return INVALID;
      })
      .finally(() => this.#verifying.delete(token));
    this.#verifying.set(token, verifying);
    return verifying;
  }

  sign(user: string, revision: number, done: (token: string | EtcdError) => void): void {
    this.#refresh();
    const { keys, method, ttlMillis } = this.#files;
    if (keys.sign === undefined) {
      queueMicrotask(() => done(errors.verifyOnlyKey));
      return;
    }
    new this.#jose.SignJWT({ username: user, revision })
      .setProtectedHeader({ alg: method, typ: "JWT" })
      .setExpirationTime(Math.floor((this.#wall() + ttlMillis) / 1000))
      .sign(keys.sign)
      .then(done, (error: unknown) => done(etcdError(Code.Unknown, errorText(error))));
  }

  async #verify(token: string, key: KeyObject | Uint8Array): Promise<Caller> {
    // Accept only the configured signing method, so that a token cannot select its own verification algorithm.
    const { payload } = await this.#jose.jwtVerify(token, key, {
      algorithms: [this.#files.method],
      currentDate: new Date(this.#wall()),
    });
    const { username, revision, exp } = payload;
    if (typeof username !== "string") throw new Error("the claim username is missing");
    if (typeof revision !== "number") throw new Error("the claim revision is missing");
    const caller: Caller = {
      name: username,
      revision: Math.max(0, Math.trunc(revision)),
      refusal: undefined,
      expiresAt: exp === undefined ? Number.POSITIVE_INFINITY : exp * 1000,
    };
    if (key === this.#files.keys.verify) this.#remember(token, caller);
    return caller;
  }

  #remember(token: string, caller: Caller): void {
    for (const oldest of this.#known.keys()) {
      if (this.#known.size < KNOWN_MAX) break;
      this.#known.delete(oldest);
    }
    this.#known.set(token, caller);
  }

  #refresh(): void {
    const now = Date.now();
    if (Math.abs(now - this.#refreshed) < REFRESH_MILLIS) return;
    this.#refreshed = now;
    if (!this.#files.refresh()) return;
    this.#known.clear();
    this.#verifying.clear();
  }
}
