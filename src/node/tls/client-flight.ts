// Finds the certificates in a client's handshake before OpenSSL decodes them (RFC 8446, 4.4.2, 5 and 7.3). This check
// can only reject a client, never admit one. Until the certificates have been seen, any unreadable input must be
// rejected, because OpenSSL might find certificates in it.
import { type CipherGCMTypes, createDecipheriv, createHmac } from "node:crypto";
import { malformed } from "../../base/format-error.ts";

const ContentType = { ChangeCipherSpec: 20, Alert: 21, Handshake: 22, Encrypted: 23 } as const;
const MessageType = { ClientHello: 1, Certificate: 11, Finished: 20 } as const;
const HEADER_BYTES = 5;
const TAG_BYTES = 16;
const NONCE_BYTES = 12;
const UNEXPECTED = "local error: tls: unexpected message";
const EMPTY: Buffer = Buffer.alloc(0);

const SUITES: Readonly<Record<string, { cipher: string; keyBytes: number; digest: string }>> = {
  TLS_AES_128_GCM_SHA256: { cipher: "aes-128-gcm", keyBytes: 16, digest: "sha256" },
  TLS_AES_256_GCM_SHA384: { cipher: "aes-256-gcm", keyBytes: 32, digest: "sha384" },
  TLS_CHACHA20_POLY1305_SHA256: { cipher: "chacha20-poly1305", keyBytes: 32, digest: "sha256" },
};

export class ClientFlight {
  /** The certificates as DER, leaf first. Set when the Certificate message is complete. */
  certificates: Buffer[] | undefined;
  /** True once the Finished message that follows the certificates has been seen. */
  isFinished = false;
  #hasChangedCipher = false;
  readonly #suite: () => string;
  #record = EMPTY;
  #messages = EMPTY;
  /** Only in TLS 1.3. */
  #secret: Buffer | undefined;
  #sequence = 0;

  /** `suite` returns the standard name of the negotiated cipher suite. */
  constructor(suite: () => string) {
    this.#suite = suite;
  }

  /** Takes a line of the socket's `keylog` event. */
  keylog(line: Buffer): void {
    const [label, , secret] = line.toString().trim().split(" ");
    if (label !== "CLIENT_HANDSHAKE_TRAFFIC_SECRET") return;
    this.#secret = Buffer.from(secret!, "hex");
    // Discard everything that was received unencrypted.
    this.#messages = EMPTY;
    this.certificates = undefined;
    this.isFinished = false;
  }

  /** Consumes bytes up to the end of the current record, and returns their number. Throws a FormatError. */
  take(bytes: Buffer): number {
    const before = this.#record.length;
    const joined = before === 0 ? bytes : Buffer.concat([this.#record, bytes]);
    const isSearching = !this.isFinished;
    if (isSearching && (joined[0]! < ContentType.ChangeCipherSpec || joined[0]! > ContentType.Encrypted))
      malformed(0, "tls: first record does not look like a TLS handshake");
    const length = joined.length < HEADER_BYTES ? Infinity : HEADER_BYTES + joined.readUInt16BE(3);
    this.#record = joined.length < length ? joined : EMPTY;
    if (joined.length < length) return bytes.length;
    if (isSearching) this.#read(joined.subarray(0, length));
    return length - before;
  }

  #read(record: Buffer): void {
    if (this.#secret === undefined && this.certificates !== undefined) {
      // In TLS 1.2, Finished is the record after ChangeCipherSpec.
      this.isFinished = this.#hasChangedCipher;
      this.#hasChangedCipher = record[0] === ContentType.ChangeCipherSpec;
      return;
    }
    if (record[0] === ContentType.ChangeCipherSpec || record[0] === ContentType.Alert) return;
    if ((record[0] === ContentType.Encrypted) !== (this.#secret !== undefined)) malformed(0, UNEXPECTED);
    let content = record.subarray(HEADER_BYTES);
    if (this.#secret !== undefined) {
      const padded = this.#decrypt(record, this.#secret);
      const end = padded.findLastIndex((byte) => byte !== 0);
      if (padded[end] === ContentType.Alert) return;
      if (padded[end] !== ContentType.Handshake) malformed(0, UNEXPECTED);
      content = padded.subarray(0, end);
    }
    this.#messages = Buffer.concat([this.#messages, content]);
    while (!this.isFinished) {
      const [body, rest] = vector(this.#messages.subarray(1), 3) ?? [];
      if (body === undefined) return;
      if (this.certificates !== undefined) this.isFinished = this.#messages[0] === MessageType.Finished;
      else if (this.#messages[0] === MessageType.Certificate)
        this.certificates = certificatesIn(body, this.#secret !== undefined);
      else if (this.#messages[0] !== MessageType.ClientHello) malformed(0, UNEXPECTED);
      this.#messages = rest!;
    }
  }

  #decrypt(record: Buffer, secret: Buffer): Buffer {
    const { cipher, keyBytes, digest } =
      SUITES[this.#suite()] ?? malformed(0, "tls: unsupported cipher suite");
    // Implements HKDF-Expand-Label by hand, because node:crypto has no HKDF without the extract step. One block is
    // enough.
    const expand = (label: string, length: number): Buffer =>
      createHmac(digest, secret)
        .update(Buffer.of(0, length, label.length, ...Buffer.from(label), 0, 1))
        .digest()
        .subarray(0, length);
    const nonce = expand("tls13 iv", NONCE_BYTES);
    nonce.writeInt32BE(nonce.readInt32BE(NONCE_BYTES - 4) ^ this.#sequence++, NONCE_BYTES - 4);
    try {
      const decipher = createDecipheriv(cipher as CipherGCMTypes, expand("tls13 key", keyBytes), nonce, {
        authTagLength: TAG_BYTES,
      });
      decipher.setAAD(record.subarray(0, HEADER_BYTES)).setAuthTag(record.subarray(-TAG_BYTES));
      return Buffer.concat([decipher.update(record.subarray(HEADER_BYTES, -TAG_BYTES)), decipher.final()]);
    } catch {
      return malformed(0, "local error: tls: bad record MAC");
    }
  }
}

/** Returns a length-prefixed value and the bytes after it, or undefined if the value is incomplete. */
function vector(bytes: Buffer, lengthBytes: number): [Buffer, Buffer] | undefined {
  const end = bytes.length < lengthBytes ? Infinity : lengthBytes + bytes.readUIntBE(0, lengthBytes);
  return end > bytes.length ? undefined : [bytes.subarray(lengthBytes, end), bytes.subarray(end)];
}

/** TLS 1.3 has a context before the list, and extensions after each certificate. */
function certificatesIn(body: Buffer, isTls13: boolean): Buffer[] {
  const next = (bytes: Buffer, lengthBytes: number): [Buffer, Buffer] =>
    vector(bytes, lengthBytes) ?? malformed(0, "local error: tls: error decoding message");
  const certificates: Buffer[] = [];
  let [list] = next(isTls13 ? next(body, 1)[1] : body, 3);
  while (list.length > 0) {
    const [certificate, rest] = next(list, 3);
    certificates.push(certificate);
    list = isTls13 ? next(rest, 2)[1] : rest;
  }
  return certificates;
}
