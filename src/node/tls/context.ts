// The TLS configuration of a listener: certificate, key, CA bundle and CRL. Changed files are loaded before the next
// handshake. If a new file is unusable, the old content stays in use, except that an unusable CRL rejects every
// certificate.

import { constants } from "node:crypto";
import { createSecureContext, type SecureContextOptions, type SecureVersion, type TLSSocket } from "node:tls";
import { errorText } from "../../base/error-text.ts";
import type { Logger } from "../../ports/logger.ts";
import { type Certificate, leafInPem } from "../x509/certificate.ts";
import { hostProblem } from "../x509/names.ts";
import { plainPem } from "../x509/pem.ts";
import { CLIENT_USAGE, SERVER_USAGE } from "../x509/verifier.ts";
import { isEncryptedKey, keyPairProblem } from "./key-pair.ts";
import { screenClient, verifyPeer } from "./peer-certificate.ts";
import { type Expiry, WatchedCas, warnIfExpired } from "./watched-cas.ts";
import { WatchedFile } from "./watched-file.ts";
import { WatchedRevocations } from "./watched-revocations.ts";

/**
 * OpenSSL 3.5's default groups, and the two hybrids with NIST curves that Go also accepts. A slash separates levels of
 * preference, "*" marks the key shares of an outgoing connection, and "?" a group that may be missing, as in FIPS mode.
 */
const GROUPS =
  "?*X25519MLKEM768:?SecP256r1MLKEM768:?SecP384r1MLKEM1024/?*X25519:?secp256r1/?X448:?secp384r1:?secp521r1/?ffdhe2048:?ffdhe3072";
/** Older releases have neither ML-KEM nor that syntax. */
const HAS_ML_KEM = /^(3\.([5-9]|\d\d)|[4-9])\./.test(process.versions.openssl);

export type TlsOptions = {
  readonly certFile: string;
  readonly keyFile: string;
  /**
   * If set, client certificates are required and verified, even without clientCertAuth, as in etcd. Empty if not set.
   */
  readonly trustedCaFile: string;
  readonly clientCertAuth: boolean;
  /** A file of CRLs in DER, as in etcd, or in PEM. Empty if there is none. */
  readonly crlFile: string;
  readonly allowedCommonNames: readonly string[];
  readonly allowedHostnames: readonly string[];
  /**
   * OpenSSL names for TLS 1.2, joined by ":" (see src/config/cipher-suites). If undefined, Node's default is
   * used.
   */
  readonly ciphers: string | undefined;
  readonly minVersion: SecureVersion | undefined;
  readonly maxVersion: SecureVersion | undefined;
};

/** As in Go, the suites of TLS 1.3 cannot be configured. */
const TLS13_CIPHERS = "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256";

function withTls13(ciphers: string): string {
  const older = ciphers.split(":").filter((name) => !name.startsWith("TLS_"));
  return [TLS13_CIPHERS, ...older].join(":");
}

/**
 * Renegotiation is disabled, as in Go, because a client could change its certificate after the check. Session
 * resumption is disabled if client certificates are checked, because a resumed session has no intermediate
 * certificates.
 */
const SECURE_OPTIONS = constants.SSL_OP_NO_RENEGOTIATION;
const VERIFYING_OPTIONS = SECURE_OPTIONS | constants.SSL_OP_NO_TICKET;

export class TlsContext {
  readonly #options: TlsOptions;
  readonly #logger: Logger;
  readonly #cert: WatchedFile;
  readonly #key: WatchedFile;
  readonly #cas: WatchedCas;
  readonly #revocations: WatchedRevocations | undefined;
  #current: SecureContextOptions;
  /** When the certificate of `#current` expires. */
  #notAfter = 0;
  /** Remembers a new certificate while its key file cannot be read. */
  #hasChanged = false;
  /** Incremented with each new secure context, so that the listener knows when to replace its cached context. */
  generation = 1;

  /** Throws an error with the file name and reason if the files are unusable. The member must not start then. */
  constructor(options: TlsOptions, logger: Logger) {
    if (options.certFile === "" || options.keyFile === "") {
      throw new Error(
        `KeyFile and CertFile must both be present[key: ${options.keyFile}, cert: ${options.certFile}]`,
      );
    }
    this.#options = options;
    this.#logger = logger;
    this.#cert = new WatchedFile(options.certFile);
    this.#key = new WatchedFile(options.keyFile);
    for (const file of [this.#cert, this.#key]) file.refresh();
    this.#current = this.#build();
    this.#cas = new WatchedCas(options.trustedCaFile, logger);
    this.#revocations = options.crlFile === "" ? undefined : new WatchedRevocations(options.crlFile);
  }

  get requiresClientCertificate(): boolean {
    return this.#options.trustedCaFile !== "" || this.#options.clientCertAuth;
  }

  /** Options for createSecureContext. */
  get secureContextOptions(): SecureContextOptions {
    return this.#current;
  }

  #build(): SecureContextOptions {
    const { ciphers, minVersion, maxVersion, certFile, keyFile } = this.#options;
    const [cert, key] = [this.#cert.content, this.#key.content];
    const problem = keyPairProblem(cert, key);
    if (problem !== undefined) {
      const encrypted = isEncryptedKey(key)
        ? "; the key is encrypted, and there is no flag for a passphrase"
        : "";
      throw new Error(`${problem} (certificate ${certFile}, key ${keyFile}${encrypted})`);
    }
    const built: SecureContextOptions = {
      cert: plainPem(cert),
      key: plainPem(key),
      // Keep this empty: x509/verifier.ts verifies certificates, and OpenSSL would verify them a second time if it had
      // CAs.
      ca: [],
      minVersion: minVersion ?? "TLSv1.2",
      honorCipherOrder: true,
      secureOptions: this.requiresClientCertificate ? VERIFYING_OPTIONS : SECURE_OPTIONS,
    };
    if (HAS_ML_KEM) built.ecdhCurve = GROUPS;
    if (maxVersion !== undefined) built.maxVersion = maxVersion;
    if (ciphers !== undefined) built.ciphers = withTls13(ciphers);
    try {
      createSecureContext(built);
    } catch (error) {
      throw new Error(`${errorText(error)} (certificate ${certFile}, key ${keyFile})`, { cause: error });
    }
    const leaf = leafInPem(cert);
    warnIfExpired(leaf, certFile, this.#logger);
    this.#notAfter = leaf.notAfter;
    return built;
  }

  /**
   * Loads changed files; call it before each handshake. Costs one stat per file. Unusable files are not
   * loaded.
   */
  refresh(): void {
    const { certFile, keyFile } = this.#options;
    this.#cas.refresh();
    try {
      for (const file of [this.#cert, this.#key]) if (file.refresh()) this.#hasChanged = true;
      if (!this.#hasChanged) return;
      this.#hasChanged = false;
      this.#current = this.#build();
      this.generation++;
      this.#logger.info("reloaded TLS certificates", { "cert-file": certFile });
    } catch (error) {
      const fields = { "cert-file": certFile, "key-file": keyFile, error: errorText(error) };
      this.#logger.warn("failed to reload TLS files; keeping the current files", fields);
    }
  }

  /** Loads changed files first, because a member may go for months without a handshake. */
  expiries(): Expiry[] {
    this.refresh();
    return [
      { kind: "certificate", path: this.#options.certFile, notAfter: this.#notAfter },
      ...this.#cas.expiries(),
    ];
  }

  /** Checks a client's certificates during the handshake. Returns the reason if it must be rejected. */
  screen(socket: TLSSocket, sent: readonly Buffer[]): string | undefined {
    return screenClient(socket, this.#cas.verifier, sent);
  }

  /** Checks a client after the handshake. Returns etcd's error message if it must be rejected. */
  refusal(socket: TLSSocket): string | undefined {
    if (!this.requiresClientCertificate) return this.#nameRefusal(undefined);
    const verdict = verifyPeer(socket, this.#cas.verifier, { usage: CLIENT_USAGE });
    if (verdict.refusal !== undefined) return verdict.refusal;
    return this.#nameRefusal(verdict.certificates[0]) ?? this.#revocations?.refusal(verdict.certificates);
  }

  /** Checks the server `host` after the handshake. Returns the reason if it is not trusted. */
  serverRefusal(socket: TLSSocket, host: string): string | undefined {
    const verdict = verifyPeer(socket, this.#cas.verifier, { usage: SERVER_USAGE, host });
    return verdict.refusal === undefined ? this.#nameRefusal(verdict.certificates[0]) : verdict.refusal;
  }

  #nameRefusal(peer: Certificate | undefined): string | undefined {
    const { allowedCommonNames, allowedHostnames } = this.#options;
    if (allowedCommonNames.length === 0 && allowedHostnames.length === 0) return undefined;
    return peer !== undefined && this.#allows(peer) ? undefined : "client certificate authentication failed";
  }

  #allows(peer: Certificate): boolean {
    const { allowedCommonNames, allowedHostnames } = this.#options;
    if (allowedCommonNames.length > 0) return allowedCommonNames.includes(peer.commonName);
    return allowedHostnames.some((host) => hostProblem(peer, host) === undefined);
  }
}
