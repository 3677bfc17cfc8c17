// `etcdutl hashkv`. Unlike etcdutl it opens the file read-only, so that a snapshot's checksum stays valid.
import { statSync } from "node:fs";
import { finish, UNPACED } from "../../base/pace.ts";
import type { Invocation } from "../../cli/command.ts";
import { Exit, fileCall } from "../../cli/exit.ts";
import { consoleLog } from "../datafile/console-log.ts";
import { openDatabase, withDatabase } from "../datafile/database.ts";
import { openCurrent } from "../datafile/export.ts";
import { hashKvSteps } from "../datafile/hash-kv.ts";
import { printerOf } from "./printer.ts";

export async function hashKv({ args, flags, output }: Invocation): Promise<void> {
  const path = args[0]!;
  const printer = printerOf(flags.string("write-out"), output);
  const database = await openCurrent(path, consoleLog(output), (file) => {
    fileCall("stat", file, () => statSync(file));
    return openDatabase(file, "exclusive", flags.durationMillis("timeout"), Exit.Panic);
  });
  printer.hashKv(
    await withDatabase(database, ({ file }) => finish(hashKvSteps(file, flags.number("rev"), UNPACED))),
  );
}
