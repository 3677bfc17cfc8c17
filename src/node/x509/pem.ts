// Finds the blocks of a PEM text by the rules of Go's encoding/pem: a block begins a line and ends one, and all other
// text is ignored, so a block that is commented out does not count. Node offers OpenSSL's reader only for the first
// block of a text, and Go's reader accepts blocks that OpenSSL refuses, such as one with empty lines.

export type PemBlock = {
  readonly type: string;
  readonly bytes: Buffer;
  /** The block as it is in the file. OpenSSL may not read that: give it `plain`. */
  readonly text: string;
  readonly plain: string;
};

const BEGIN = "-----BEGIN ";
const END = "-----END ";
const DASHES = "-----";
const BASE64 = /^[A-Za-z0-9+/]*={0,2}$/;

/** Returns the blocks, and the lines that belong to none. */
export function splitPem(pem: string | Buffer): { readonly blocks: PemBlock[]; readonly others: string[] } {
  const lines = linesOf(pem);
  const blocks: PemBlock[] = [];
  const isInBlock = new Uint8Array(lines.length);
  let begin: number | undefined;
  for (const [at, line] of lines.entries()) {
    if (line.startsWith(BEGIN)) begin = at;
    if (begin === undefined || !line.startsWith(END)) continue;
    const block = blockOf(lines.slice(begin, at + 1));
    if (block !== undefined) {
      blocks.push(block);
      isInBlock.fill(1, begin, at + 1);
    }
    begin = undefined;
  }
  return { blocks, others: lines.filter((_, at) => isInBlock[at] === 0) };
}

export function pemBlocks(pem: string | Buffer): PemBlock[] {
  return splitPem(pem).blocks;
}

/** The blocks of a file without its other text, for OpenSSL. */
export function plainPem(pem: string | Buffer): string {
  return pemBlocks(pem)
    .map(({ plain }) => plain)
    .join("");
}

export function encodePem(type: string, bytes: Buffer, headers: readonly string[] = []): string {
  const head = headers.length === 0 ? "" : `${headers.join("\n")}\n\n`;
  const body = bytes.toString("base64").replace(/.{1,64}/g, "$&\n");
  return `${BEGIN}${type}${DASHES}\n${head}${body}${END}${type}${DASHES}\n`;
}

/** Throws if the text ends within a block, as that of a file does while it is being written. */
export function requireWholePem(pem: Buffer, path: string): void {
  const lines = linesOf(pem);
  const last = lines.findLastIndex((line) => line.startsWith(BEGIN.trimEnd()));
  if (last >= 0 && pemBlocks(lines.slice(last).join("\n")).length === 0)
    throw new Error(`${path} ends within a PEM block`);
}

/** Like OpenSSL, and unlike Go, it skips a byte order mark, also that of a file which was appended to another. */
function linesOf(pem: string | Buffer): string[] {
  return pem
    .toString("latin1")
    .split("\n")
    .map((line) => line.replace(/^(\xef\xbb\xbf|\ufeff)/, ""));
}

function blockOf(written: readonly string[]): PemBlock | undefined {
  const lines = written.map((line) => line.trimEnd());
  const type = lines[0]!.slice(BEGIN.length, -DASHES.length);
  if (!lines[0]!.endsWith(DASHES) || lines.at(-1) !== `${END}${type}${DASHES}`) return undefined;
  let body = 1;
  while (body < lines.length - 1 && lines[body]!.includes(":")) body++;
  const base64 = lines
    .slice(body, -1)
    .join("")
    .replace(/[ \t\r]/g, "");
  if (base64.length % 4 !== 0 || !BASE64.test(base64)) return undefined;
  const bytes = Buffer.from(base64, "base64");
  const plain = encodePem(type, bytes, lines.slice(1, body));
  return { type, bytes, text: written.join("\n").trimEnd(), plain };
}
