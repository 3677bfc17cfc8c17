// Checks, before anything is changed, that the member's volumes have room for what a plan writes beside the old data.
import { existsSync, statfsSync, statSync } from "node:fs";
import { dirname } from "node:path";
import { humanBytes } from "../../../base/go/human-bytes.ts";
import { fileCall } from "../../../cli/exit.ts";
import { DATABASE } from "../../../member/directory/layout.ts";
import type { DirectoryFacts, MemberDirectories } from "../data-directory/facts.ts";
import { Refusal } from "./plan.ts";

/** etcd allocates two WAL files of 64 MB, however small its data is. Cairn's first segment and its reserve need less. */
export const LOG_BYTES = 128_000_000;

/** The bytes that will be written below the --data-dir, and those that go to the --wal-dir if there is one. */
export type Room = { readonly data: number; readonly log: number };

/** Cairn imports a database that it is given, which needs the same space again. An unknown server may be Cairn. */
export function roomForMember(databaseBytes: number, server: DirectoryFacts["format"]): Room {
  return { data: server === "etcd" ? databaseBytes : 2 * databaseBytes, log: LOG_BYTES };
}

type Volume = { readonly path: string; readonly free: number };

/** `log` is absent if the log is on the volume of the data. */
export type Volumes = { readonly data: Volume; readonly log?: Volume };

export function volumesOf({ dataDirectory, walDirectory }: MemberDirectories): Volumes {
  const [data, log] = [existing(dataDirectory), existing(walDirectory || dataDirectory)];
  const volume = (path: string): Volume => {
    const { bavail, bsize } = fileCall("statfs", path, () => statfsSync(path));
    return { path, free: bavail * bsize };
  };
  return { data: volume(data), ...(statSync(data).dev !== statSync(log).dev && { log: volume(log) }) };
}

/** Returns the start of a sentence that names the volume with too little free space, if there is one. */
export function lackOn({ data, log }: Volumes, room: Room): string | undefined {
  const needs: [Volume, number][] =
    log === undefined
      ? [[data, room.data + room.log]]
      : [
          [data, room.data],
          [log, room.log],
        ];
  const [volume, bytes] = needs.find(([{ free }, needed]) => free < needed) ?? [];
  return (
    volume &&
    `${volume.path} has ${humanBytes(volume.free)} of free space, but ${humanBytes(bytes!)} are needed`
  );
}

export function lackOfRoom(directories: MemberDirectories, room: Room): string | undefined {
  return lackOn(volumesOf(directories), room);
}

export function requireRoom(directories: MemberDirectories, room: Room): void {
  const lack = lackOfRoom(directories, room);
  if (lack !== undefined)
    throw new Refusal(
      `${lack} for the new data, because the old data is kept. Free some space or enlarge the volume`,
    );
}

function existing(path: string): string {
  return existsSync(path) ? path : existing(dirname(path));
}

/** The size of etcd's database file, or 0 if the directory has none. */
export function etcdDatabaseBytes({ dataDirectory }: Pick<MemberDirectories, "dataDirectory">): number {
  const path = `${dataDirectory}/${DATABASE}`;
  return existsSync(path) ? statSync(path).size : 0;
}
