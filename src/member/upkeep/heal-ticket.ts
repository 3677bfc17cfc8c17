// The file that `cairn heal` writes to a data directory while it replaces a member by itself under a new id.
// It exists from before the cluster is changed until the new member has caught up, so that an interrupted
// replacement is detected and completed. Readable text.

import { type ClusterId, clusterId, type MemberId, memberId } from "../../base/brand.ts";
import { utf8FromBytes, utf8ToBytes } from "../../base/bytes.ts";
import { errorText } from "../../base/error-text.ts";
import { formatBigJson, jsonBool, jsonObject, jsonText, parseBigJson } from "../../base/go/json.ts";
import { hexId } from "../../core/cluster/ids.ts";
import type { Disk } from "../../ports/disk.ts";
import { readWholeFile, replaceFile } from "../../storage/log/files/replace-file.ts";

/** Beside member/ while `cairn heal` moves that folder; then inside the new one, whose fate it shares. */
export const TICKET_NAME = "cairn-heal.json";
export const TICKET_FORMAT = 1;

export type HealTicket = {
  /**
   * "begun": the cluster may have been changed, the directory has not. "ready": the next start joins as
   * `newId`.
   */
  readonly step: "begun" | "ready";
  readonly clusterId: ClusterId;
  readonly oldId: MemberId;
  /** Same as `oldId` until the ticket is ready. */
  readonly newId: MemberId;
  readonly peerUrls: readonly string[];
  readonly wasLearner: boolean;
  /** Peer URLs of the other members, from which the new member gets the membership. */
  readonly others: readonly string[];
  /** For a repeated run, which may find the old data moved away. */
  readonly walDirectory: string;
  readonly isEtcd: boolean;
};

export function ticketPath(dataDirectory: string): string {
  return `${dataDirectory}/${TICKET_NAME}`;
}

/** The path of the ticket that counts, if there is one. */
export async function findTicket(disk: Disk, dataDirectory: string): Promise<string | undefined> {
  for (const path of [ticketPath(dataDirectory), ticketPath(`${dataDirectory}/member`)])
    if (await disk.exists(path)) return path;
  return undefined;
}

export async function readTicket(disk: Disk, dataDirectory: string): Promise<HealTicket | undefined> {
  const path = await findTicket(disk, dataDirectory);
  if (path === undefined) return undefined;
  const bytes = await readWholeFile(disk, path);
  return bytes === undefined ? undefined : decode(utf8FromBytes(bytes), path);
}

/** Durable when it resolves. After a crash the file has either the old or the new content. */
export async function writeTicket(disk: Disk, dataDirectory: string, ticket: HealTicket): Promise<void> {
  const bytes = utf8ToBytes(encode(ticket));
  if (ticket.step === "begun") return await replaceFile(disk, dataDirectory, TICKET_NAME, bytes);
  await disk.makeDirectory(`${dataDirectory}/member`);
  await replaceFile(disk, `${dataDirectory}/member`, TICKET_NAME, bytes);
  await removeFrom(disk, dataDirectory);
}

export async function removeTicket(disk: Disk, dataDirectory: string): Promise<void> {
  for (const directory of [`${dataDirectory}/member`, dataDirectory]) await removeFrom(disk, directory);
}

async function removeFrom(disk: Disk, directory: string): Promise<void> {
  if (!(await disk.exists(ticketPath(directory)))) return;
  await disk.remove(ticketPath(directory));
  await disk.syncDirectory(directory);
}

function encode(ticket: HealTicket): string {
  const { step, peerUrls, wasLearner, others, walDirectory, isEtcd } = ticket;
  const ids = {
    clusterId: hexId(ticket.clusterId),
    oldId: hexId(ticket.oldId),
    newId: hexId(ticket.newId),
  };
  return `${formatBigJson({ format: String(TICKET_FORMAT), step, ...ids, peerUrls: [...peerUrls], wasLearner, others: [...others], walDirectory, isEtcd })}\n`;
}

function decode(text: string, path: string): HealTicket {
  try {
    const json = jsonObject(parseBigJson(text), "the ticket");
    const id = (name: string): bigint => BigInt(`0x${jsonText(json[name], name)}`);
    const texts = (name: string): string[] => {
      const list = json[name];
      return Array.isArray(list) ? list.map((each) => jsonText(each, name)) : [];
    };
    return {
      step: jsonText(json["step"], "step") === "ready" ? "ready" : "begun",
      clusterId: clusterId(id("clusterId")),
      oldId: memberId(id("oldId")),
      newId: memberId(id("newId")),
      peerUrls: texts("peerUrls"),
      wasLearner: jsonBool(json["wasLearner"], "wasLearner"),
      others: texts("others"),
      walDirectory: jsonText(json["walDirectory"] ?? "", "walDirectory"),
      isEtcd: json["isEtcd"] === true,
    };
  } catch (error) {
    const reason = errorText(error);
    throw new Error(
      `${path} is no note of cairn heal (${reason}); run cairn heal again, or remove it if this member was never healed`,
    );
  }
}
