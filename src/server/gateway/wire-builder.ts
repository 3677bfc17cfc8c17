// Builds a protobuf message from fields in any order, in one pass and without an object per nested message:
// the fields go into one buffer, and the lengths of the nested messages are inserted at the end.
import { allocate } from "../../base/bytes.ts";
import { sizeVarint32, writeBigint, writeVarint32 } from "../../wire/writer.ts";

const VARINT_BYTES_MAX = 10;

export class WireBuilder {
  #bytes = allocate(128);
  #end = 0;
  /** The offset at which each nested message's length must be inserted, and that length. */
  readonly #offsets: number[] = [];
  readonly #lengths: number[] = [];
  /** Total size of the length prefixes that are known so far. */
  #inserted = 0;
  /** For each open message: its index, and the value of #inserted when it was opened. */
  readonly #open: number[] = [];

  /** Approximate memory of the builder. */
  get heldBytes(): number {
    return this.#bytes.length + 24 * this.#offsets.length;
  }

  tag(number: number, wireType: number): void {
    this.#reserve(VARINT_BYTES_MAX);
    this.#end = writeVarint32(number * 8 + wireType, this.#bytes, this.#end);
  }

  varint(value: bigint): void {
    this.#reserve(VARINT_BYTES_MAX);
    this.#end = writeBigint(value, this.#bytes, this.#end);
  }

  /** Writes a length-delimited value. */
  delimited(bytes: Uint8Array): void {
    this.#reserve(VARINT_BYTES_MAX + bytes.length);
    const start = writeVarint32(bytes.length, this.#bytes, this.#end);
    this.#bytes.set(bytes, start);
    this.#end = start + bytes.length;
  }

  /** Begins a nested message, after its tag. */
  open(): void {
    this.#open.push(this.#offsets.length, this.#inserted);
    this.#offsets.push(this.#end);
    this.#lengths.push(0);
  }

  close(): void {
    const insertedBefore = this.#open.pop()!;
    const index = this.#open.pop()!;
    const length = this.#end - this.#offsets[index]! + this.#inserted - insertedBefore;
    this.#lengths[index] = length;
    this.#inserted += sizeVarint32(length);
  }

  finish(): Uint8Array {
    const out = allocate(this.#end + this.#inserted);
    let from = 0;
    let at = 0;
    for (let i = 0; i < this.#offsets.length; i++) {
      const offset = this.#offsets[i]!;
      // Short spans are copied in a loop, because creating a view for each of a million empty messages would take 100
      // ms.
      if (offset - from > 64) out.set(this.#bytes.subarray(from, offset), at);
      else for (let k = from; k < offset; k++) out[at + k - from] = this.#bytes[k]!;
      at = writeVarint32(this.#lengths[i]!, out, at + offset - from);
      from = offset;
    }
    out.set(this.#bytes.subarray(from, this.#end), at);
    return out;
  }

  #reserve(bytes: number): void {
    const wanted = this.#end + bytes;
    if (wanted <= this.#bytes.length) return;
    const larger = allocate(Math.max(wanted, 2 * this.#bytes.length));
    larger.set(this.#bytes.subarray(0, this.#end));
    this.#bytes = larger;
  }
}
