// etcd's simple tokens: 16 random letters, a dot, and the index before that of the granting entry, which is etcd's
// consistent index while it applies that entry. Every member gets all tokens from the log and keeps them in memory only.
// Each use renews a token's TTL.

/** etcd's default, used for a TTL of 0. */
const TTL_MILLIS_DEFAULT = 300_000;
/** A token's TTL is renewed at most this often, so that most uses need only a lookup. */
const EXTENSION_MILLIS = 1000;
/** If there are more valid tokens than this, the token closest to expiry is dropped. */
const TOKENS_MAX = 500_000;

type Token = { readonly text: string; readonly user: string; expiry: number };

export class SimpleTokens {
  readonly #ttlMillis: number;
  /** Keyed by the index of the granting entry, and ordered by expiry. */
  readonly #tokens = new Map<number, Token>();

  constructor(ttlMillis: number = 0) {
    this.#ttlMillis = ttlMillis > 0 ? ttlMillis : TTL_MILLIS_DEFAULT;
  }

  get size(): number {
    return this.#tokens.size;
  }

  assign(prefix: string, index: number, user: string, now: number): string {
    for (const [oldest, { expiry }] of this.#tokens) {
      if (expiry > now && this.#tokens.size < TOKENS_MAX) break;
      this.#tokens.delete(oldest);
    }
    const text = `${prefix}.${index - 1}`;
    this.#tokens.set(index, { text, user, expiry: now + this.#ttlMillis });
    return text;
  }

  /** The user of a valid token. */
  userOf(text: string, now: number): string | undefined {
    const index = tokenIndex(text);
    const token = index === undefined ? undefined : this.#tokens.get(index);
    if (token === undefined || !equalInConstantTime(token.text, text) || token.expiry <= now)
      return undefined;
    const expiry = now + this.#ttlMillis;
    if (expiry - token.expiry >= EXTENSION_MILLIS) {
      token.expiry = expiry;
      this.#tokens.delete(index!);
      this.#tokens.set(index!, token);
    }
    return token.user;
  }

  /** Gives one token, if it is known, to a copy of the state. */
  copyTo(copy: SimpleTokens, text: string): void {
    const index = tokenIndex(text);
    const token = index === undefined ? undefined : this.#tokens.get(index);
    if (token !== undefined) copy.#tokens.set(index!, { ...token });
  }

  /** Drops the tokens of a user that was deleted or has a new password. */
  revoke(user: string): void {
    for (const [index, token] of this.#tokens) if (token.user === user) this.#tokens.delete(index);
  }

  clear(): void {
    this.#tokens.clear();
  }
}

/** Returns the index of the entry that granted a token, or undefined if the token is malformed. */
export function tokenIndex(text: string): number | undefined {
  const dot = text.indexOf(".");
  return dot >= 0 && /^\d{1,20}$/.test(text.slice(dot + 1)) ? Number(text.slice(dot + 1)) + 1 : undefined;
}

/** Compares in constant time, so that the timing does not reveal how much of a guessed token is correct. */
function equalInConstantTime(a: string, b: string): boolean {
  if (a.length !== b.length) return false;
  let difference = 0;
  for (let i = 0; i < a.length; i++) difference |= a.charCodeAt(i) ^ b.charCodeAt(i);
  return difference === 0;
}
