// The revocation lists of a file, read again after it has changed. While the file cannot be read, no
// certificate passes: an older list must never stand in for it.
import { errorText } from "../../base/error-text.ts";
import type { Certificate } from "../x509/certificate.ts";
import { revokedSerials } from "../x509/crl.ts";
import { WatchedFile } from "./watched-file.ts";

export class WatchedRevocations {
  readonly #file: WatchedFile;
  /** The serials, or what is wrong with the file's content. */
  #revoked: ReadonlySet<bigint> | string;

  /** Throws an error with the reason if the file is unusable. */
  constructor(path: string) {
    this.#file = new WatchedFile(path);
    this.#file.refresh();
    this.#revoked = this.#parse();
    if (typeof this.#revoked === "string") throw new Error(this.#revoked);
  }

  /** Returns why a peer that sent these certificates is refused. */
  refusal(certificates: readonly Certificate[]): string | undefined {
    const revoked = this.#current();
    if (typeof revoked === "string")
      return `${revoked}; no certificate is accepted until the CRL file is replaced`;
    const hex = certificates.find(({ serial }) => revoked.has(serial))?.serial.toString(16);
    return hex && `transport: certificate serial ${hex.length % 2 === 0 ? hex : `0${hex}`} revoked`;
  }

  #current(): ReadonlySet<bigint> | string {
    try {
      if (this.#file.refresh()) this.#revoked = this.#parse();
      return this.#revoked;
    } catch (error) {
      return errorText(error);
    }
  }

  #parse(): ReadonlySet<bigint> | string {
    try {
      return revokedSerials(this.#file.content);
    } catch (error) {
      return `${errorText(error)} (CRL file ${this.#file.path})`;
    }
  }
}
