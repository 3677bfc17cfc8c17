// Parses the options of --auth-token=jwt and loads the keys, with the error messages of etcd and golang-jwt. Key files
// are reloaded when they change.
import { createPrivateKey, createPublicKey, type KeyObject } from "node:crypto";
import { errorText } from "../../base/error-text.ts";
import { parseDuration } from "../../base/go/duration.ts";
import type { Logger } from "../../ports/logger.ts";
import { WatchedFile } from "../tls/watched-file.ts";
import { plainPem } from "../x509/pem.ts";

const TTL_MILLIS_DEFAULT = 300_000;
const OPTIONS: ReadonlySet<string> = new Set(["sign-method", "pub-key", "priv-key", "ttl"]);
const INVALID = "auth: invalid auth options";
const NO_PEM = "invalid key: Key must be a PEM encoded PKCS1 or PKCS8 key";

/** The key type and its name in errors, by the first two letters of the signing method. */
const KEY_TYPES: Readonly<Record<string, readonly [type: string, name: string]>> = {
  RS: ["rsa", "RSA"],
  PS: ["rsa", "RSA"],
  ES: ["ec", "ECDSA"],
  Ed: ["ed25519", "Ed25519"],
};
const METHOD = /^((HS|RS|PS|ES)(256|384|512)|EdDSA)$/;
/** RFC 7518, sections 3.3 to 3.5, which the library enforces. */
const RSA_BITS_MIN = 2048;
const METHODS_BY_CURVE: Readonly<Record<string, string>> = {
  prime256v1: "ES256",
  secp384r1: "ES384",
  secp521r1: "ES512",
};

export type JwtKeys = {
  /** Undefined if tokens can only be verified. */
  readonly sign: KeyObject | Uint8Array | undefined;
  readonly verify: KeyObject | Uint8Array;
};

export class JwtKeyFiles {
  readonly method: string;
  readonly ttlMillis: number;
  readonly #publicFile: WatchedFile | undefined;
  readonly #privateFile: WatchedFile | undefined;
  readonly #logger: Logger;
  keys: JwtKeys;

  /** Takes the name=value pairs that follow `jwt`. Throws an error with etcd's message if they are invalid. */
  constructor(options: readonly string[], logger: Logger) {
    const values = new Map(options.map((option) => option.split("=", 2) as [string, string]));
    const unknown = [...values.keys()].filter((name) => !OPTIONS.has(name));
    this.#logger = logger;
    this.method = values.get("sign-method") ?? "";
    try {
      this.ttlMillis = ttlOf(values.get("ttl") ?? "");
      this.#publicFile = openFile(values.get("pub-key") ?? "");
      this.#privateFile = openFile(values.get("priv-key") ?? "");
      if (!METHOD.test(this.method) && this.method !== "none")
        throw new Error("auth: invalid auth signature method");
    } catch (error) {
      logger.error("problem loading JWT options", { error: errorText(error) });
      throw new Error(INVALID, { cause: error });
    }
    if (unknown.length > 0) logger.warn("unknown JWT options", { keys: unknown });
    this.keys = this.#read();
  }

  /** Returns whether the keys have changed. Unusable new keys are reported, and the old ones stay in use. */
  refresh(): boolean {
    try {
      const isPublicNew = this.#publicFile?.refresh() === true;
      const isPrivateNew = this.#privateFile?.refresh() === true;
      if (!isPublicNew && !isPrivateNew) return false;
      this.keys = this.#read();
      this.#logger.info("reloaded the JWT keys");
      return true;
    } catch (error) {
      this.#logger.warn("failed to reload the JWT keys; keeping the current keys", {
        error: errorText(error),
      });
      return false;
    }
  }

  #read(): JwtKeys {
    const secret = this.#privateFile?.content;
    const shared = this.#publicFile?.content;
    if (this.method === "none") throw new Error("unsupported signing method: *jwt.signingMethodNone");
    if (this.method.startsWith("HS")) {
      if (secret === undefined || secret.length === 0) throw new Error("auth: missing key data");
      return { sign: secret, verify: secret };
    }
    const [type, name] = KEY_TYPES[this.method.slice(0, 2)]!;
    const sign = readKey(secret, createPrivateKey, type, `${name} private`);
    const verify = readKey(shared, createPublicKey, type, `${name} public`);
    if (sign === undefined && verify === undefined) throw new Error("auth: missing key data");
    for (const key of [sign, verify]) if (key !== undefined) requireUsable(key, this.method);
    if (sign === undefined) return { sign, verify: verify! };
    const derived = createPublicKey(sign);
    if (verify !== undefined && !isSameKey(verify, derived))
      throw new Error("auth: public and private keys don't match");
    return { sign, verify: derived };
  }
}

function ttlOf(text: string): number {
  if (text === "") return TTL_MILLIS_DEFAULT;
  const ttl = parseDuration(text);
  if (!ttl.ok) throw new Error(ttl.error);
  return Number(ttl.value) / 1e6;
}

function openFile(path: string): WatchedFile | undefined {
  if (path === "") return undefined;
  const file = new WatchedFile(path);
  file.refresh();
  return file;
}

function readKey(
  pem: Buffer | undefined,
  parse: (pem: string) => KeyObject,
  type: string,
  name: string,
): KeyObject | undefined {
  if (pem === undefined || pem.length === 0) return undefined;
  let key: KeyObject;
  try {
    key = parse(plainPem(pem));
  } catch (error) {
    throw new Error(NO_PEM, { cause: error });
  }
  if (key.asymmetricKeyType !== type) throw new Error(`key is not a valid ${name} key`);
  return key;
}

/** etcd starts with such keys. Here every login would fail with them. */
function requireUsable({ asymmetricKeyDetails = {} }: KeyObject, method: string): void {
  const { modulusLength = RSA_BITS_MIN, namedCurve } = asymmetricKeyDetails;
  if (modulusLength < RSA_BITS_MIN)
    throw new Error(
      `auth: the RSA key for JWTs has ${modulusLength} bits, but ${method} needs at least ${RSA_BITS_MIN}; ` +
        `create one with "openssl genrsa ${RSA_BITS_MIN}", and give it to every member`,
    );
  const fitting = METHODS_BY_CURVE[namedCurve ?? ""];
  if (namedCurve !== undefined && fitting !== method)
    throw new Error(
      `auth: the key for JWTs is on the curve ${namedCurve}, which ${method} cannot use; ` +
        (fitting === undefined ? "create a key on P-256, P-384 or P-521" : `set sign-method=${fitting}`),
    );
}

function isSameKey(a: KeyObject, b: KeyObject): boolean {
  const der = { type: "spki", format: "der" } as const;
  return a.export(der).equals(b.export(der));
}
