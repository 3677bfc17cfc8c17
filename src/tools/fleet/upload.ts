// Lends a snapshot file of this machine to the host that restores it. The copy has every Secret, so only root can read
// it, and it is deleted afterwards.
import { createHash } from "node:crypto";
import { type Stats, statSync } from "node:fs";
import { resolve } from "node:path";
import { humanBytes } from "../../base/go/human-bytes.ts";
import { sh } from "../../base/shell.ts";
import { fileCall } from "../../cli/exit.ts";
import { systemClock } from "../../client/clock.ts";
import * as guarded from "../../node/guarded/files.ts";
import { type Print, Refusal } from "../host/procedure/plan.ts";
import type { Host } from "./host.ts";

const REPORT_MILLIS = 5000;
/** Another user may be able to write to a directory of backups, or for temporary files, but not to /var/lib. */
const folder = "/var/lib/cairn-ssh";
/** A connection that is cut ends the input too, so the size is checked. */
const RECEIVE = [
  `umask 077; mkdir -p ${folder} && cat >"$1.$$" && [ "$(wc -c <"$1.$$")" -eq "$2" ]`,
  'touch -d "@$3" "$1.$$" && mv "$1.$$" "$1" && exit; rm -f "$1.$$"; exit 1',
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
  // A restore recognizes its own repetition by the file's name, size and time, so the copy gets the same ones each time.
  const hash = createHash("sha256");
  for await (const chunk of chunksOf(file, stats, "Reading", print)) hash.update(chunk);
  const path = `${folder}/${hash.digest("hex").slice(0, 16)}.db`;
  print(
    `Copying ${resolve(file)} (${humanBytes(stats.size)}) to ${host.name}:${path}, until this command ends.`,
  );
  const { code, problem } = await host.run({
    text: RECEIVE,
    args: [sh`${path} ${stats.size} ${Math.ceil(stats.mtimeMs / 1000)}`],
    input: chunksOf(file, stats, "Copying", print),
  });
  if (code !== 0) throw new Refusal(`${file} could not be copied to ${host.name}: ${problem}`);
  try {
    await use(path);
  } finally {
    const removal = await host.run({ text: 'rm -f "$1"', args: [sh`${path}`] });
    if (removal.code !== 0) print(`Warning: ${path} is still on ${host.name}: ${removal.problem}`);
  }
}

async function* chunksOf(file: string, { size }: Stats, verb: string, print: Print): AsyncGenerator<Buffer> {
  let [bytes, reported] = [0, systemClock.now()];
  for await (const chunk of fileCall("open", file, () => guarded.readStream(resolve(file), false))) {
    yield chunk as Buffer;
    bytes += (chunk as Buffer).length;
    if (systemClock.now() - reported < REPORT_MILLIS) continue;
    print(`${verb} ${file}: ${humanBytes(bytes)} of ${humanBytes(size)}.`);
    reported = systemClock.now();
  }
}
