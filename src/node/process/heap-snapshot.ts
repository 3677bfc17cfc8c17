// Writes the heap to a local file, for the search for a leak. The heap contains tokens, private keys and values, so it must
// never be served over the network, and only the member's own user may read the file.
import { open } from "node:fs/promises";
import { pipeline } from "node:stream/promises";
import { getHeapSnapshot } from "node:v8";
import { errorText } from "../../base/error-text.ts";
import type { Logger } from "../../ports/logger.ts";

/** An existing file is not replaced, so repeated signals neither fill the disk nor follow a link. Never rejects. */
export async function writeHeapSnapshot(path: string, logger: Logger): Promise<void> {
  try {
    const file = await open(path, "wx", 0o600);
    await pipeline(getHeapSnapshot(), file.createWriteStream());
    logger.warn("wrote a heap snapshot, which contains secrets", { path });
  } catch (error) {
    const fields = {
      error: errorText(error),
      "next-step": "move any earlier file away, and send the signal again",
    };
    logger.warn("could not write a heap snapshot", fields);
  }
}
