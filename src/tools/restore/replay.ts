// Adds the later writes in the WAL of a damaged directory of etcd to the snapshot of a restore, and reports what it has
// applied and what it could not. It never prints a value.

import { existsSync } from "node:fs";
import { resolve } from "node:path";
import { latin1ToBytes } from "../../base/bytes.ts";
import { countOf } from "../../base/count-of.ts";
import { fileCall } from "../../cli/exit.ts";
import { bool, string } from "../../cli/specs.ts";
import * as guarded from "../../node/guarded/files.ts";
import { progressLines } from "../backup/progress.ts";
import { ScratchFile } from "../backup/scratch-file.ts";
import { argv } from "../host/command.ts";
import type { LastWrite } from "../host/data-directory/etcd-salvage/differing-keys.ts";
import { type Continuation, continueSnapshot } from "../host/data-directory/etcd-salvage/onto-snapshot.ts";
import type { DirectoryFacts } from "../host/data-directory/facts.ts";
import { learnersMaxOf } from "../host/data-directory/inspect.ts";
import { asDryRun, Refusal } from "../host/procedure/plan.ts";
import type { Procedure } from "../host/procedure/procedure.ts";
import { type Snapshot, writeState } from "./source.ts";

export const NO_REPLAY = bool(
  "no-replay",
  "restore the state of FILE itself, without the later writes in the WAL of a damaged etcd",
);
export const SAVE_LATER_KEYS = string(
  "save-later-keys",
  "write the keys of etcd's WAL that the restored data lacks to this new file, as lines of JSON",
);

const UNPROVEN =
  "If the snapshot is of another cluster, the keys and users that this one had before its WAL begins. The WAL has the snapshot's last writes, but another cluster may have received the same, and the result would then mix the two. Check where the file comes from.";

/** Calls `use` with the snapshot to restore. An intact directory is not replayed: the operator wants the older state. */
export async function withReplay(
  procedure: Procedure,
  facts: DirectoryFacts,
  snapshot: Snapshot | undefined,
  use: (snapshot: Snapshot | undefined) => Promise<void>,
): Promise<void> {
  const { local, invocation, print } = procedure;
  const { format, isSalvageable, logDirectory } = facts;
  const target = invocation.flags.string(SAVE_LATER_KEYS.name);
  if (snapshot === undefined || format !== "etcd" || !isSalvageable || logDirectory === undefined) {
    if (target !== "")
      print(`Warning: ${target} is not written, because there is no damaged directory of etcd.`, "warning");
    return await use(snapshot);
  }
  const directory = { ...facts, logDirectory, learnersMax: learnersMaxOf(local.settings) };
  await ScratchFile.with(async (out) => {
    const work = { signal: new AbortController().signal, progress: progressLines(print) };
    const continuation = await continueSnapshot(snapshot.bytes, directory, {
      refusal: refusalOf(procedure),
      save: (state) => writeState(state, out, work),
    });
    const wal = report(procedure, continuation, logDirectory);
    await use({ ...snapshot, wal, ...(continuation.replayed && { bytes: out.content() }) });
  });
}

function report(
  { invocation, print, again }: Procedure,
  continuation: Continuation,
  logDirectory: string,
): NonNullable<Snapshot["wal"]> {
  const { history, replayed, obstacle, laterWrites } = continuation;
  const target = invocation.flags.string(SAVE_LATER_KEYS.name);
  for (const line of replayLines(continuation, logDirectory)) print(`WAL       ${line}`);
  if (target !== "") {
    save(resolve(target), laterWrites);
    print(`Saved     ${countOf(laterWrites.length, "key")} in ${target}`);
  }
  const alternative: string[] = [];
  if (replayed !== undefined)
    alternative.push(
      "\nTo restore the snapshot's own state instead, for example to undo a deletion, begin with this dry run:",
      `  ${asDryRun(again(argv`--no-replay`)).command}`,
    );
  if (laterWrites.length > 0 && target === "")
    alternative.push(
      "\nTo save the lost keys with their last logged values, run:",
      `  ${asDryRun(again(argv`--save-later-keys=later-keys.jsonl`)).command}`,
    );
  const isRelied = replayed !== undefined || obstacle === undefined;
  return {
    isContained: obstacle === undefined,
    laterKeys: laterWrites.map(({ key }) => key),
    doubt: history === "shared" && isRelied ? UNPROVEN : undefined,
    // Behind an obstacle, the damaged database may have more than the replay.
    isExplained: obstacle === undefined || invocation.flags.bool(NO_REPLAY.name),
    alternative,
  };
}

function refusalOf({ invocation: { flags } }: Procedure): string | undefined {
  if (flags.bool(NO_REPLAY.name)) return "--no-replay is given";
  // A point of a backup has the index of its full snapshot, and the operator may have chosen it for its age.
  return flags.changed("store") ? "only a snapshot FILE is continued" : undefined;
}

function* replayLines({ history, replayed, obstacle }: Continuation, directory: string): Generator<string> {
  const common = history === "proven" ? "the same history" : "the snapshot's last writes";
  if (replayed === undefined) {
    yield obstacle === undefined
      ? `${directory} has ${common}, and ends with the snapshot`
      : `${directory} is not replayed: ${obstacle}`;
    return;
  }
  const { first, last, commit, snapshotRevision, written, deleted } = replayed;
  const entries = first === last ? `entry ${last} is` : `entries ${first} to ${last} are`;
  yield `${directory} has ${common}, so ${entries} replayed onto revision ${snapshotRevision} of the snapshot`;
  yield `the replay writes ${countOf(written, "key")} and deletes ${deleted}`;
  if (last > commit)
    yield `the entries after ${commit} may not be committed; they are kept, because they may have been acknowledged`;
  if (obstacle !== undefined) yield `the rest is not replayed: ${obstacle}`;
}

/** Keys and values are in base64, as in etcdctl's JSON. The same command may be repeated, but replaces no other file. */
function save(path: string, writes: readonly LastWrite[]): void {
  const content = Buffer.concat(
    writes.map(({ key, value, lease, index, isPut, isConditional }) => {
      const line = {
        type: isPut ? "PUT" : "DELETE",
        key: latin1ToBytes(key).toBase64(),
        value: value?.toBase64(),
        lease: lease ? String(lease) : undefined,
        index,
        conditional: isConditional,
      };
      return Buffer.from(`${JSON.stringify(line)}\n`);
    }),
  );
  if (!existsSync(path)) fileCall("write", path, () => guarded.writeNewFile(path, content, 0o600));
  else if (!fileCall("read", path, () => hasContent(path, content)))
    throw new Refusal(`${path} exists, and has other content: name a new file in --save-later-keys`);
}

function hasContent(path: string, content: Buffer): boolean {
  return (
    guarded.statSync(path).size === content.length &&
    guarded.readFileSync(path, content.length).equals(content)
  );
}
