// Reads what --from names: files, folders and standard input, plain or in gzip. A file that cannot be read must never
// keep the others from being used.
import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { gunzipSync } from "node:zlib";
import { errorText } from "../../../../base/error-text.ts";
import { decodeText } from "../../../../node/decode-text.ts";
import { readStream } from "../../../../node/guarded/files.ts";

export type SavedFile = { readonly path: string; readonly text: string; readonly savedAt: number };

/** These bound the time and memory for a folder that was named by mistake. */
const ENTRIES_MAX = 1000;
const BYTES_MAX = 256 << 20;
const GZIP_MAGIC = "1f8b";

export async function eachFile(
  named: readonly string[],
  use: (file: SavedFile) => void,
  skip: (path: string, why: string) => void,
): Promise<void> {
  const paths = [...new Set(named)];
  for (const [at, path] of paths.entries()) {
    if (at === ENTRIES_MAX) return skip(`${path} and the rest`, `only ${ENTRIES_MAX} files are read`);
    try {
      const stat = path === "-" ? undefined : statSync(path);
      if (stat === undefined) use({ path: "stdin", text: await textOf(process.stdin), savedAt: Date.now() });
      else if (stat.isDirectory()) {
        const names = readdirSync(path).filter((name) => !name.startsWith("."));
        if (names.length === 0) skip(path, "the folder is empty");
        paths.push(
          ...names
            .sort()
            .slice(0, ENTRIES_MAX)
            .map((name) => join(path, name)),
        );
      } else if (stat.isFile() || named.includes(path))
        use({ path, text: await textOf(readStream(path, !stat.isFile())), savedAt: stat.mtimeMs });
    } catch (error) {
      skip(path, errorText(error));
    }
  }
}

export async function textOf(stream: AsyncIterable<Buffer>): Promise<string> {
  const chunks: Buffer[] = [];
  let size = 0;
  for await (const chunk of stream) {
    size += chunk.length;
    if (size > BYTES_MAX) throw new Error("it is too long; tail -n 50000 keeps enough of a log");
    chunks.push(chunk);
  }
  let bytes: Buffer = Buffer.concat(chunks);
  if (bytes.toString("hex", 0, 2) === GZIP_MAGIC) bytes = gunzipSync(bytes, { maxOutputLength: BYTES_MAX });
  const text = decodeText(bytes);
  if (text.slice(0, 512).includes("\0"))
    throw new Error("it is not a text file; unpack a tar or zip file first");
  return text;
}
