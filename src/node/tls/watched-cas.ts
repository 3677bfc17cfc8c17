// The CAs of a trusted CA file, reloaded when it changes, or the system's CAs. If a changed file is invalid, the old
// CAs stay in use.
import { errorText } from "../../base/error-text.ts";
import type { Logger } from "../../ports/logger.ts";
import { type Certificate, certificatesInPem } from "../x509/certificate.ts";
import { requireWholePem } from "../x509/pem.ts";
import { systemCas } from "../x509/system-cas.ts";
import { Verifier } from "../x509/verifier.ts";
import { WatchedFile } from "./watched-file.ts";

/** When a loaded file stops being fully valid, in milliseconds since 1970. */
export type Expiry = {
  readonly kind: "certificate" | "ca";
  readonly path: string;
  readonly notAfter: number;
};

export class WatchedCas {
  readonly #file: WatchedFile | undefined;
  readonly #logger: Logger;
  /** Undefined until the system's CAs are needed. */
  #verifier: Verifier | undefined;

  /** An empty `path` selects the system's CAs. Throws an error with the reason if the file is unusable. */
  constructor(path: string, logger: Logger) {
    this.#logger = logger;
    if (path === "") return;
    this.#file = new WatchedFile(path);
    this.#file.refresh();
    this.#verifier = readCaFile(this.#file, logger);
  }

  get verifier(): Verifier {
    this.#verifier ??= systemCas();
    return this.#verifier;
  }

  /** Empty for the system's CAs, which the operating system renews. */
  expiries(): Expiry[] {
    if (this.#file === undefined) return [];
    const notAfter = Math.min(...this.verifier.roots.map((root) => root.notAfter));
    return [{ kind: "ca", path: this.#file.path, notAfter }];
  }

  refresh(): void {
    const file = this.#file;
    if (file === undefined) return;
    const fields = { "trusted-ca-file": file.path };
    try {
      if (!file.refresh()) return;
      requireWholePem(file.content, file.path);
      this.#verifier = readCaFile(file, this.#logger);
      this.#logger.info("reloaded TLS certificates", fields);
    } catch (error) {
      const text = "failed to reload TLS files; keeping the current files";
      this.#logger.warn(text, { ...fields, error: errorText(error) });
    }
  }
}

function readCaFile({ content, path }: WatchedFile, logger: Logger): Verifier {
  let cas: Verifier;
  try {
    cas = new Verifier(certificatesInPem(content));
  } catch (error) {
    throw new Error(`${errorText(error)} (trusted CA file ${path})`, { cause: error });
  }
  // Stricter than etcd, which starts with such a file and then rejects every client.
  if (cas.roots.length === 0)
    throw new Error(`tls: failed to find any PEM data in certificate input (trusted CA file ${path})`);
  for (const root of cas.roots) warnIfExpired(root, path, logger);
  return cas;
}

/**
 * Logs a warning for an expired certificate. It is still used, because a clock may be wrong and the peer may
 * not check it.
 */
export function warnIfExpired(
  { notBefore, notAfter, commonName, organization }: Certificate,
  path: string,
  logger: Logger,
): void {
  const now = Date.now();
  if (now >= notBefore && now <= notAfter) return;
  const fields = {
    path,
    subject: commonName === "" ? `O=${organization}` : `CN=${commonName}`,
    "not-before": new Date(notBefore).toISOString(),
    "not-after": new Date(notAfter).toISOString(),
  };
  logger.warn("certificate has expired or is not yet valid", fields);
}
