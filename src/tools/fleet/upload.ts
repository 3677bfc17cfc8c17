// Lends a snapshot file of this machine to the host that restores it. The copy has every Secret, so only root can read
// it. The script that receives it deletes it when its connection ends, however this command has ended.
import { randomUUID } from "node:crypto";
import { type Stats, statSync } from "node:fs";
import { resolve } from "node:path";
import { humanBytes } from "../../base/go/human-bytes.ts";
import { sh } from "../../base/shell.ts";
import { fileCall } from "../../cli/exit.ts";
import { systemClock } from "../../client/clock.ts";
import * as guarded from "../../node/guarded/files.ts";
import { type Print, Refusal } from "../host/procedure/plan.ts";
import { type Host, LOCK } from "./host.ts";

const REPORT_MILLIS = 5000;
/** Another user may be able to write to a directory of backups, or for temporary files, but not to /var/lib. */
const folder = "/var/lib/cairn-ssh";
const RECEIVED = "The file is received.";
/** A connection that is cut ends the input too, so the size is checked. A restore that goes on still needs the file. */
const LEND = [
  `umask 077; trap 'rm -f "$1"' EXIT; mkdir -p ${folder} && head -c "$2" >"$1" && [ "$(wc -c <"$1")" -eq "$2" ]`,
  `touch -d "@$3" "$1" && echo ${RECEIVED} >&2 && cat >/dev/null && flock ${LOCK} true`,
].join(" && ");

/** Calls `use` with the path on the host. A `file` that this machine does not have is such a path already. */
export async function withFileOn(
  host: Host,
  file: string,
  print: Print,
  use: (path: string) => Promise<void>,
): Promise<void> {
  const stats = fileCall("stat", file, () => statSync(file, { throwIfNoEntry: false }));
  if (stats === undefined) return await use(file);
  if (!stats.isFile()) throw new Refusal(`${file} is not a file`);
  const path = `${folder}/${randomUUID().slice(0, 8)}.db`;
  print(
    `Copying ${resolve(file)} (${humanBytes(stats.size)}) to ${host.name}:${path}, until this command ends.`,
  );
  const [received, returned] = [Promise.withResolvers<undefined>(), Promise.withResolvers<void>()];
  async function* input(size: Stats): AsyncGenerator<Buffer> {
    yield* chunksOf(file, size, print);
    await returned.promise;
  }
  const lending = host.run({
    text: LEND,
    args: [sh`${path} ${stats.size} ${Math.ceil(stats.mtimeMs / 1000)}`],
    input: input(stats),
    onLine: ({ text }) => text === RECEIVED && received.resolve(undefined),
  });
  try {
    const failed = await Promise.race([received.promise, lending]);
    if (failed !== undefined)
      throw new Refusal(`${file} could not be copied to ${host.name}: ${failed.problem}`);
    await use(path);
  } finally {
    returned.resolve();
    await lending;
  }
}

async function* chunksOf(file: string, { size }: Stats, print: Print): AsyncGenerator<Buffer> {
  let [bytes, reported] = [0, systemClock.now()];
  for await (const chunk of fileCall("open", file, () => guarded.readStream(resolve(file), false))) {
    yield chunk as Buffer;
    bytes += (chunk as Buffer).length;
    if (systemClock.now() - reported < REPORT_MILLIS) continue;
    print(`Copying ${file}: ${humanBytes(bytes)} of ${humanBytes(size)}.`);
    reported = systemClock.now();
  }
  // The host would wait for the rest forever.
  if (bytes < size) throw new Error(`${file} has become shorter`);
}
