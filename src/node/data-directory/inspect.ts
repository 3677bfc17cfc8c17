// The one reader of a data directory, ours or etcd's, in use or not (decision 150). It never changes a file, and
// never throws for what it finds there.
import { readdirSync, statSync } from "node:fs";
import { errorText } from "../../base/error-text.ts";
import { EtcdDataError } from "../../storage/etcdfile/import.ts";
import { isDiskErrorCode, LogOpenError } from "../../storage/log/errors.ts";
import { logDirectory } from "../../storage/log/files/paths.ts";
import type { MemberSettings } from "../settings/member-settings.ts";
import { readCairn } from "./cairn-contents.ts";
import { readEtcd } from "./etcd-contents.ts";
import type { Condition, DataPlace, DirectoryFacts, Owner } from "./facts.ts";
import type { Reading } from "./replay.ts";
import { useOf } from "./use.ts";

/** A running member changes its files under the reader. Damage is what two readings in a row agree on. */
const READINGS_MAX = 4;

type Found = Omit<DirectoryFacts, "owner" | "use">;
type Note = (facts: Partial<Found>) => void;
type Place = DataPlace & { readonly settings?: MemberSettings | undefined };

/** Takes about as long as reading the files once, and the memory of the key index. */
export async function inspectDirectory(place: Place): Promise<DirectoryFacts> {
  const outside = { owner: ownerOf(place), use: await useOf(place) };
  let found = await read(place);
  for (let readings = 1; found.problem !== undefined && outside.use.state === "in-use"; readings++) {
    if (readings === READINGS_MAX) {
      const problem = "its files kept changing while they were read; stop the member, or try again";
      return { ...found, ...outside, condition: "unreadable", problem };
    }
    const before = found.problem;
    found = await read(place);
    if (found.problem === before) break;
  }
  return { ...found, ...outside };
}

/** The first owner other than root, from the inside out: a mount point or an earlier sudo leaves root's. */
export function ownerOf({ dataDirectory, walDirectory }: DataPlace): Owner | undefined {
  const owners = [`${dataDirectory}/member`, dataDirectory, walDirectory].flatMap((path) => {
    try {
      const { uid, gid } = statSync(path);
      return [{ uid, gid }];
    } catch {
      return [];
    }
  });
  return owners.find(({ uid }) => uid !== 0) ?? owners[0];
}

export function learnersMaxOf(settings: MemberSettings | undefined): number {
  return Number(settings?.flags["max-learners"] ?? settings?.flags["experimental-max-learners"] ?? 1);
}

async function read({ dataDirectory, walDirectory, settings }: Place): Promise<Found> {
  const found: Found = { dataDirectory, walDirectory, condition: "unreadable", isLogMissing: false };
  const note: Note = (facts) => void Object.assign(found, facts);
  const learnersMax = learnersMaxOf(settings);
  try {
    note({ condition: await readLayout({ dataDirectory, walDirectory, learnersMax, note }, note) });
  } catch (error) {
    note({
      condition: conditionOf(error),
      problem: errorText(error).replace(/\. Nothing was changed.*/s, ""),
    });
  }
  return found;
}

async function readLayout(reading: Reading, note: Note): Promise<Condition> {
  const { dataDirectory, walDirectory } = reading;
  const exists = namesIn(dataDirectory) !== undefined;
  const log = logDirectory(dataDirectory, walDirectory);
  if (namesIn(log) !== undefined) {
    note({ format: "cairn", logDirectory: log });
    return await readCairn(log, reading);
  }
  const snap = namesIn(`${dataDirectory}/member/snap`) ?? [];
  if (snap.includes(".touch") && statSync(`${dataDirectory}/member/snap/.touch`).isDirectory()) {
    note({ format: "cairn", logDirectory: log, isLogMissing: true, problem: missingLog(log) });
    return "incomplete";
  }
  const wal = walDirectory || `${dataDirectory}/member/wal`;
  const hasLog = namesIn(wal)?.some((name) => name.endsWith(".wal")) === true;
  if (!hasLog && !snap.some((name) => /(^|\.)(db|snap)$/.test(name))) return exists ? "empty" : "absent";
  note({ format: "etcd", logDirectory: wal, isLogMissing: !hasLog });
  return await readEtcd(wal, reading).catch((error: unknown) => {
    if (hasLog && snap.includes("db")) throw error;
    note({ problem: hasLog ? `${dataDirectory}/member/snap/db is missing` : missingLog(wal) });
    return "incomplete";
  });
}

function missingLog(directory: string): string {
  return `there is no log in ${directory}; if it is kept elsewhere, name it with --wal-dir`;
}

/** Undefined only if the directory certainly does not exist. */
function namesIn(directory: string): string[] | undefined {
  try {
    return readdirSync(directory);
  } catch (error) {
    if (isDiskErrorCode(error, "ENOENT")) return undefined;
    throw error;
  }
}

function conditionOf(error: unknown): Condition {
  if (error instanceof EtcdDataError || error instanceof LogOpenError)
    return error.kind === "corrupt" ? "damaged" : error.kind === "incomplete" ? "incomplete" : "unreadable";
  return error instanceof Error && "code" in error ? "unreadable" : "damaged";
}
