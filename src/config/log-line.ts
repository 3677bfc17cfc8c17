// A log line produced while parsing the configuration, buffered until the logger exists.
import type { LevelName } from "../node/logger/format.ts";
import type { Fields } from "../ports/logger.ts";

export type LogLine = {
  readonly level: LevelName;
  readonly caller: string;
  readonly message: string;
  readonly fields: Fields | undefined;
  /** Write the line to the default logger (JSON on stderr), even if another one is configured. */
  readonly standard: boolean;
};
