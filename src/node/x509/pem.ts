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
