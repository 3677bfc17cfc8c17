// Keys as text that can be shown, typed and turned back into the same bytes. A backslash is doubled; invisible
// characters and bytes that are not UTF-8 become \xNN.
import { isUtf8 } from "node:buffer";

export function bufferOf(bytes: Uint8Array): Buffer {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
}

export function keyText(key: Uint8Array): string {
  const encoding = isUtf8(key) ? "utf8" : "latin1";
  const bytes = bufferOf(key);
  // Each folder is encoded alone, so that a key's text starts with the text of its folder.
  if (encoding === "latin1" && bytes.includes("/"))
    return bytes
      .toString(encoding)
      .split("/")
      .map((part) => keyText(Buffer.from(part, encoding)))
      .join("/");
  return bytes
    .toString(encoding)
    .replace(encoding === "utf8" ? /\\|(?! )[\p{C}\p{Z}]/gu : /\\|[^ -~]/g, (character) =>
      character === "\\" ? "\\\\" : Buffer.from(character, encoding).toString("hex").replace(/../g, "\\x$&"),
    );
}

export function keyBytes(text: string): Buffer {
  const bytes = Buffer.from(text)
    .toString("latin1")
    .replace(/\\\\|\\x([0-9a-fA-F]{2})/g, (_, hex?: string) =>
      hex === undefined ? "\\" : String.fromCharCode(Number.parseInt(hex, 16)),
    );
  return Buffer.from(bytes, "latin1");
}
