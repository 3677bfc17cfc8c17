// Opens the journal that --journal-url names, and closes it when its server stops or fails to start.

import type { Config } from "../../config/config.ts";
import type { NodeLogger } from "../../node/logger/logger.ts";
import type { Journal } from "../../ports/journal.ts";
import type { Server } from "./running-server.ts";
import { cannotStartFor } from "./start-error.ts";

export async function withJournal<Started extends Server>(
  config: Config,
  logger: NodeLogger,
  start: (journal: Journal | undefined) => Promise<Started>,
): Promise<Started> {
  if (config.journal === undefined) return start(undefined);
  const { openPostgresJournal } = await import("../../node/postgres/open.ts");
  const options = { ...config.journal, logger: logger.named("node/postgres/database.ts") };
  const journal = await openPostgresJournal(options).catch((error: unknown) =>
    cannotStartFor("failed to open the journal", error),
  );
  try {
    const server = await start(journal);
    let closing: Promise<void> | undefined;
    const close = (): Promise<void> => {
      closing ??= server.close().finally(() => journal.close());
      return closing;
    };
    return { ...server, close };
  } catch (error) {
    await journal.close();
    throw error;
  }
}
