// The flags shared by the backup and restore commands, and the repository that these flags select.

import { printableLine } from "../../base/printable.ts";
import type { Invocation } from "../../cli/command.ts";
import { Exit, ExitError, fail, fileCall } from "../../cli/exit.ts";
import type { FlagSpec } from "../../cli/flag.ts";
import type { FlagSet } from "../../cli/flag-set.ts";
import type { Run } from "../../cli/specs.ts";
import { duration, uint } from "../../cli/specs.ts";
import { decodeText } from "../../node/decode-text.ts";
import { readFileOrOwnPipe } from "../../node/read-text.ts";
import { type Recording, withoutResult } from "../host/procedure/result.ts";
import { isExpected, withAdvice } from "./errors.ts";
import { type Key, parseKey } from "./format/key.ts";
import { progressLines, type Work } from "./progress.ts";
import { Repository } from "./repository.ts";
import type { Retention } from "./retention.ts";
import { storeFlagsOf } from "./store/flags.ts";
import { openStore } from "./store/open.ts";
import { useUnitSettings } from "./unit.ts";

export type PlainTask = Recording & { readonly work: Work };

export type Task = PlainTask & { readonly repository: Repository };

export const RETENTION_FLAGS: readonly FlagSpec[] = [
  duration("window", "how far back every revision can be restored", 24 * 3600),
  uint("keep-hourly", "number of hourly full snapshots to keep", 24),
  uint("keep-daily", "number of daily full snapshots to keep", 7),
  uint("keep-weekly", "number of weekly full snapshots to keep", 4),
];

export function retentionOf(flags: FlagSet): Retention {
  if (flags.durationMillis("window") < 0) fail(Exit.BadArgs, "--window must not be negative");
  return {
    windowMillis: flags.durationMillis("window"),
    hourly: flags.number("keep-hourly"),
    daily: flags.number("keep-daily"),
    weekly: flags.number("keep-weekly"),
  };
}

function keyIn(path: string): Promise<Key> {
  return parseKey(
    path,
    fileCall("open", path, () => decodeText(readFileOrOwnPipe(path))),
  );
}

export async function openRepository(url: string, flags: FlagSet): Promise<Repository> {
  useUnitSettings(url, flags);
  // An empty path, as from an unset variable, must not mean "without encryption".
  const key = flags.changed("encryption-key-file")
    ? await keyIn(flags.string("encryption-key-file"))
    : undefined;
  const s3 = {
    endpoint: flags.string("s3-endpoint"),
    region: flags.string("s3-region"),
    caFile: flags.string("s3-cacert"),
    addressing: flags.string("s3-addressing"),
  };
  const store = await openStore(url, s3);
  return new Repository(store, key, undefined, storeFlagsOf(store.url, flags));
}

/** Opens the repository for a command, and turns its errors into exit code 1. */
export function withRepository(run: (task: Task) => Promise<void>): Run {
  return withTask(async (task) => {
    if (task.flags.string("store") === "")
      fail(Exit.BadArgs, "--store is missing: name the backup's directory, or s3://BUCKET/PREFIX");
    const repository = await openRepository(task.flags.string("store"), task.flags);
    await run({ ...task, repository }).finally(() => repository.store.close());
  });
}

/** Wraps a command that needs no repository, and gives it its flags, output and progress reporting. */
export function withTask(run: (task: PlainTask) => Promise<void>): Run {
  return async (invocation: Invocation | Recording) => {
    const { output } = invocation;
    const work = {
      signal: new AbortController().signal,
      progress: progressLines((line) => output.err(printableLine(line))),
    };
    try {
      await run({ ...withoutResult(invocation), ...invocation, work });
    } catch (error) {
      throw isExpected(error) ? new ExitError(Exit.Error, withAdvice(error)) : error;
    }
  };
}
