// Reads and writes the objects of a backup in a store. It must never return bytes as good that it has not checked.
import { createHash, randomBytes } from "node:crypto";
import { bytesSource } from "../../storage/bbolt/reader.ts";
import { BackupError, DamageError, isStoreError } from "./errors.ts";
import { seal, sha256, snapshotCipher, unseal } from "./format/envelope.ts";
import { decodePiece, encodePiece, type Piece } from "./format/piece.ts";
import { type Base, type Kind, pieceName, type Records, recordName, type Stored } from "./format/records.ts";
import type { Work } from "./progress.ts";
import type { Body, Store } from "./store/store.ts";

export type HashedPiece = Piece & { readonly sha256: string };

export class Repository {
  readonly store: Store;
  readonly #key: Uint8Array | undefined;

  /** `key`: undefined for no encryption. */
  constructor(store: Store, key: Uint8Array | undefined) {
    this.store = store;
    this.#key = key;
  }

  async readRecord<K extends Kind>(kind: K, number: number): Promise<Stored<Records[K]>> {
    return JSON.parse((await this.#read(recordName(kind, number))).toString());
  }

  async writeRecord<K extends Kind>(kind: K, record: Stored<Records[K]>): Promise<Stored<Records[K]>> {
    await this.#write(recordName(kind, record.number), Buffer.from(JSON.stringify(record)));
    return record;
  }

  async readPiece(timeline: number, first: number): Promise<HashedPiece> {
    const name = pieceName(timeline, first);
    const content = await this.#read(name).catch((error: unknown) => missingIsDamage(name, error));
    return { ...(await decodePiece(content)), sha256: sha256(content) };
  }

  /** Returns the hash for the next piece. May be repeated with the same piece. */
  async writePiece(timeline: number, piece: Piece): Promise<string> {
    const content = await encodePiece(piece);
    await this.#write(pieceName(timeline, piece.first), content);
    return sha256(content);
  }

  /** Returns its name. */
  async writeSnapshot(number: number, body: Body, { signal, progress }: Work): Promise<string> {
    const ending = this.#key === undefined ? "db" : "db.encrypted";
    const name = `${recordName("snapshots", number)}-${randomBytes(16).toString("hex")}.${ending}`;
    const encrypt = snapshotCipher(name, this.#key);
    const read = (offset: number, length: number): Uint8Array => {
      progress(`storing base ${number}`, offset, body.size);
      return encrypt(body.read(offset, length), offset);
    };
    await this.store.create(name, { size: body.size, read }, signal).catch((error: unknown) => {
      // Nobody else knows the name, so only the answer to an earlier attempt was lost.
      if (!isStoreError(error, "exists")) throw error;
    });
    return name;
  }

  /** The bytes are good only once this has resolved. */
  async readSnapshot(base: Stored<Base>, take: (bytes: Uint8Array) => void, work: Work): Promise<void> {
    const decrypt = snapshotCipher(base.snapshot, this.#key);
    const hash = createHash("sha256");
    let size = 0;
    try {
      for await (const chunk of this.store.read(base.snapshot)) {
        work.signal.throwIfAborted();
        const bytes = decrypt(chunk, size);
        hash.update(bytes);
        take(bytes);
        size += bytes.length;
        work.progress(`reading base ${base.number}`, size, base.size);
      }
    } catch (error) {
      missingIsDamage(base.snapshot, error);
    }
    if (size !== base.size)
      throw new DamageError(`${base.snapshot} has ${size} bytes instead of ${base.size}`);
    if (hash.digest("hex") !== base.sha256)
      throw new DamageError(`${base.snapshot} does not match its checksum`);
  }

  async #read(name: string): Promise<Buffer> {
    const chunks: Uint8Array[] = [];
    for await (const chunk of this.store.read(name)) chunks.push(chunk);
    return unseal(name, Buffer.concat(chunks), this.#key);
  }

  async #write(name: string, content: Buffer): Promise<void> {
    try {
      await this.store.create(name, bytesSource(seal(name, content, this.#key)));
    } catch (error) {
      if (!isStoreError(error, "exists")) throw error;
      if (!content.equals(await this.#read(name)))
        throw new BackupError(`another process has written ${name}: run one backup for each store`);
    }
  }
}

function missingIsDamage(name: string, error: unknown): never {
  throw isStoreError(error, "missing") ? new DamageError(`${name} is missing`) : error;
}
