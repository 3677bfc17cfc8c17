// Finds the blocks of a PEM text. Text between blocks is ignored, as in Go.
export type PemBlock = { readonly type: string; readonly text: string; readonly bytes: Buffer };

export function pemBlocks(pem: string | Buffer): PemBlock[] {
  const blocks = pem
    .toString("latin1")
    .matchAll(/-----BEGIN ([^-]+)-----((?:(?!-----)[\s\S])*?)-----END \1-----/g);
  return [...blocks].map(([text, type, body]) => ({
    type: type!,
    text,
    bytes: Buffer.from(body!, "base64"),
  }));
}

/** Throws if the text ends within a block, as that of a file does while it is being written. */
export function requireWholePem(pem: Buffer, path: string): void {
  const text = pem.toString("latin1");
  const last = text.lastIndexOf("-----BEGIN");
  if (last >= 0 && pemBlocks(text.slice(last)).length === 0)
    throw new Error(`${path} ends within a PEM block`);
}
