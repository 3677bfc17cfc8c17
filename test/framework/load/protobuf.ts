// A minimal protobuf encoder and decoder for the load generator and the crash tests. It must not share code
// with src/wire, so that client and server cannot make the same mistake.
export function bytesField(field: number, value: Buffer): Buffer {
  return Buffer.concat([varint(field * 8 + 2), varint(value.length), value]);
}

/** Proto3 omits a zero. */
export function numberField(field: number, value: number): Buffer {
  return value === 0 ? Buffer.alloc(0) : Buffer.concat([varint(field * 8), varint(value)]);
}

export function message(...fields: Buffer[]): Buffer {
  return Buffer.concat(fields);
}

function varint(value: number): Buffer {
  const bytes: number[] = [];
  let rest = value;
  while (rest >= 128) {
    bytes.push((rest % 128) + 128);
    rest = Math.floor(rest / 128);
  }
  bytes.push(rest);
  return Buffer.from(bytes);
}

export interface Field {
  readonly field: number;
  readonly number: number;
  readonly bytes: Buffer;
}

const noBytes = Buffer.alloc(0);

/** Yields every field of a message in order. Numbers above 2^53 lose their low digits. */
export function* fieldsOf(buffer: Buffer): Generator<Field> {
  let at = 0;
  const readVarint = (): number => {
    let value = 0;
    for (let scale = 1; ; scale *= 128) {
      if (at >= buffer.length) throw new Error("message ends inside a number");
      const byte = buffer[at++]!;
      value += (byte & 127) * scale;
      if (byte < 128) return value;
    }
  };
  while (at < buffer.length) {
    const tag = readVarint();
    const field = Math.floor(tag / 8);
    if (tag % 8 === 0) {
      yield { field, number: readVarint(), bytes: noBytes };
    } else if (tag % 8 === 2) {
      const length = readVarint();
      if (at + length > buffer.length) throw new Error("message ends inside a field");
      yield { field, number: 0, bytes: buffer.subarray(at, at + length) };
      at += length;
    } else {
      throw new Error(`wire type ${tag % 8} is not expected here`);
    }
  }
}

export function fieldOf(buffer: Buffer, wanted: number): Field | undefined {
  for (const field of fieldsOf(buffer)) if (field.field === wanted) return field;
  return undefined;
}

/**
 * Counts the occurrences of a field. Creates no objects, because it runs a hundred thousand times per second.
 */
export function countField(buffer: Buffer, wanted: number): number {
  let at = 0;
  let count = 0;
  const readVarint = (): number => {
    let value = 0;
    let scale = 1;
    while (at < buffer.length) {
      const byte = buffer[at++]!;
      value += (byte & 127) * scale;
      if (byte < 128) break;
      scale *= 128;
    }
    return value;
  };
  while (at < buffer.length) {
    const tag = readVarint();
    if (Math.floor(tag / 8) === wanted) count++;
    const value = readVarint();
    if (tag % 8 === 2) at += value;
  }
  return count;
}
