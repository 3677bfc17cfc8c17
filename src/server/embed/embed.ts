// The package's main entry: runs a server inside the caller's process. Takes etcd's flags and ignores the
// environment. Prints nothing, and logs only to --log-outputs.
import { createLogger } from "../../node/logger/logger.ts";
import { configOf } from "./flags.ts";
import { type Server, startServer } from "./server.ts";

export type { Server } from "./server.ts";
// biome-ignore lint/performance/noBarrelFile: the public entry of the package, for users only.
export { StartError } from "./start-error.ts";

/**
 * Starts a server and resolves when it is ready.
 *
 * A running server ends the process if it cannot continue safely: if a flush of its log fails, because the
 * content of the disk is then unknown, or if it cannot apply a committed entry.
 *
 * @param flags etcd's command-line flags, as separate arguments.
 * @throws StartError if the flags are wrong or the server cannot start.
 * @example
 * ```ts
 * const server = await embed(["--data-dir", directory, "--log-outputs", "/dev/null"]);
 * await server.close();
 * ```
 */
export async function embed(flags: readonly string[]): Promise<Server> {
  const args = ["etcd", ...flags];
  const config = configOf(args);
  const logger = createLogger(config.logging, "server/embed/embed.ts");
  try {
    const server = await startServer(config, logger, args);
    return {
      ...server,
      close: async () => {
        await server.close();
        await logger.flush();
        logger.close();
      },
    };
  } catch (error) {
    logger.flushSync();
    logger.close();
    throw error;
  }
}
