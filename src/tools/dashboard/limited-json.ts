// Parses JSON that anybody may have written. A megabyte of tiny or nested parts would stop a member for longer than
// a heartbeat, so they are counted first.

const [QUOTE, BACKSLASH, COMMA, BRACKET, BRACE] = Buffer.from('"\\,[{');

/** Throws if the bytes are not JSON, or have more than `partsMax` fields and elements. */
export function parseLimited(bytes: Buffer, partsMax: number): unknown {
  let parts = 0;
  let isQuoted = false;
  for (let at = 0; at < bytes.length; at++) {
    const byte = bytes[at];
    if (byte === BACKSLASH) at++;
    else if (byte === QUOTE) isQuoted = !isQuoted;
    else if (!isQuoted && (byte === COMMA || byte === BRACKET || byte === BRACE) && ++parts > partsMax)
      throw new RangeError(`more than ${partsMax} parts`);
  }
  return JSON.parse(bytes.toString());
}
