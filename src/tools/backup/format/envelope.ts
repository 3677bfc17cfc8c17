// Checksums and encryption. An object is a header of 8 bytes, its content, and the SHA-256 of its name and of all
// that: so damage is told from a wrong key. Encrypted content is salt, AES-256-GCM text and tag, with a key of its own.
import { createCipheriv, createDecipheriv, createHash, hkdfSync, randomBytes } from "node:crypto";
import { BackupError, DamageError } from "../errors.ts";

const PLAIN = "CAIRNB1p";
const ENCRYPTED = "CAIRNB1e";
const HASH_BYTES = 32;
const SALT_BYTES = 32;
const TAG_BYTES = 16;
const BLOCK_BYTES = 16;
/** Each derived key encrypts one message, so the nonce may be constant. */
const NONCE = Buffer.alloc(12);

export function sha256(bytes: Uint8Array): string {
  return createHash("sha256").update(bytes).digest("hex");
}

function checksum(name: string, bytes: Uint8Array): Buffer {
  return createHash("sha256").update(`${name}\0`).update(bytes).digest();
}

function derive(key: Uint8Array, salt: Uint8Array | string, name: string): Buffer {
  return Buffer.from(hkdfSync("sha256", key, salt, name, 32));
}

/** `key`: undefined for no encryption. */
export function seal(name: string, content: Uint8Array, key: Uint8Array | undefined): Buffer {
  let parts = [Buffer.from(PLAIN), content];
  if (key !== undefined) {
    const salt = randomBytes(SALT_BYTES);
    const cipher = createCipheriv("aes-256-gcm", derive(key, salt, name), NONCE);
    parts = [Buffer.from(ENCRYPTED), salt, cipher.update(content), cipher.final(), cipher.getAuthTag()];
  }
  const bytes = Buffer.concat(parts);
  return Buffer.concat([bytes, checksum(name, bytes)]);
}

/** Throws a DamageError, or a BackupError if the key does not fit. */
export function unseal(name: string, object: Buffer, key: Uint8Array | undefined): Buffer {
  const bytes = object.subarray(0, -HASH_BYTES);
  if (!checksum(name, bytes).equals(object.subarray(-HASH_BYTES)))
    throw new DamageError(`${name} does not match its checksum`);
  const header = bytes.toString("latin1", 0, PLAIN.length);
  const content = bytes.subarray(PLAIN.length);
  if (header !== PLAIN && header !== ENCRYPTED)
    throw new BackupError(`${name} has a newer format: update Cairn`);
  if (key === undefined && header === PLAIN) return content;
  if (key === undefined)
    throw new BackupError("the backup is encrypted: give its key with --encryption-key-file");
  if (header === PLAIN)
    throw new BackupError(`${name} is not encrypted: leave out --encryption-key-file, or use an empty store`);
  try {
    const decipher = createDecipheriv(
      "aes-256-gcm",
      derive(key, content.subarray(0, SALT_BYTES), name),
      NONCE,
    );
    decipher.setAuthTag(content.subarray(-TAG_BYTES));
    return Buffer.concat([decipher.update(content.subarray(SALT_BYTES, -TAG_BYTES)), decipher.final()]);
  } catch {
    throw new BackupError(
      `the key does not open ${name}: use the --encryption-key-file that made this backup`,
    );
  }
}

/**
 * Encrypts or decrypts any part of a snapshot with AES-256-CTR. Its name is random, and so is its key. The hash in
 * its base's record authenticates it.
 */
export function snapshotCipher(
  name: string,
  key: Uint8Array | undefined,
): (bytes: Uint8Array, offset: number) => Uint8Array {
  if (key === undefined) return (bytes) => bytes;
  const own = derive(key, "snapshot", name);
  return (bytes, offset) => {
    const counter = Buffer.alloc(BLOCK_BYTES);
    counter.writeBigUInt64BE(BigInt(Math.floor(offset / BLOCK_BYTES)), 8);
    const cipher = createCipheriv("aes-256-ctr", own, counter);
    cipher.update(Buffer.alloc(offset % BLOCK_BYTES));
    return cipher.update(bytes);
  };
}
