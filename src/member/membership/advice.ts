// Instructions for the operator of a member that cannot continue: the reason and the exact commands, as additional
// fields of etcd's own log lines. Only builds messages.
import { recordedWords, type Shell, sh } from "../../base/shell.ts";
import type { Fields } from "../../ports/logger.ts";
import type { MemberOptions } from "../options.ts";
import type { Replica } from "../replica.ts";

/** Thrown when a member must not start, or must stop permanently. `fields` are those of its last log line. */
export class CannotContinueError extends Error {
  override readonly name = "CannotContinueError";
  readonly fields: Fields;

  constructor(message: string, fields: Fields, cause?: Error) {
    super(message, cause && { cause });
    this.fields = fields;
  }
}

/** The member has stopped and marked its data as damaged. It replaces that data when it is opened again. */
export class ReopenError extends CannotContinueError {}

/** The member's data is damaged, and it cannot repair that. Its last log line also names the salvage. */
export class BeyondRepairError extends CannotContinueError {}

export type Rejoining = {
  /** Client URLs of running members; may be empty. */
  readonly endpoints: readonly string[];
  readonly dataDirectory: string;
};

/** Fields of a log line: the reason, and numbered steps. */
export function advice(why: string, steps: readonly string[]): Fields {
  return { why, "next-steps": steps.map((step, at) => `${at + 1}. ${step}`) };
}

/** Steps for a member that was removed from its cluster. */
export function returnSteps(member: Rejoining): string[] {
  return [
    `if it was removed on purpose: move ${member.dataDirectory} away; nothing else is needed`,
    `if not, ${joinStep(member)}`,
  ];
}

/** Steps for when members have the same ids but different histories. */
export function otherHistorySteps(member: Rejoining): string[] {
  return [
    `keep ${member.dataDirectory}, and run "cairn doctor" here and on the other members to compare the copies`,
    'to keep the data of this member: stop the others, and run "cairn restore --from-member" here',
    `to keep the data of the others, and give up the writes that only this member has, which the command lists first: ${joinCommand(member)}`,
  ];
}

/**
 * The step that brings a member back under a new id, with the data of the others. It has no --data-dir, because a path
 * inside a container may mean something else on the node, and no --apply, so that the operator sees the plan first.
 */
export function joinStep(member: Pick<Rejoining, "endpoints">): string {
  return `on this member's node, run: ${joinCommand(member)}`;
}

function joinCommand({ endpoints }: Pick<Rejoining, "endpoints">): Shell {
  return endpoints.length === 0
    ? sh`cairn member join`
    : sh`cairn member join --endpoints ${endpoints.join(",")}`;
}

/** The dry run of a restore from this member's damaged data or another source, with the flags that describe the member. */
export function salvageCommand(
  options: Pick<MemberOptions, "name" | "dataDirectory" | "walDirectory" | "peerUrls" | "clientUrls">,
  source: Shell = sh`--from-member`,
): Shell {
  const flags = Object.entries({
    name: options.name,
    "data-dir": options.dataDirectory,
    "wal-dir": options.walDirectory,
    "initial-advertise-peer-urls": options.peerUrls.join(","),
    "advertise-client-urls": options.clientUrls.join(","),
  }).flatMap(([name, value]) => (value === "" ? [] : sh`--${name}=${value}`));
  return sh`cairn restore ${[source, ...flags]}`;
}

/** Accepts a `salvageCommand` from a peer or a file. Another flag, such as --stop-command, could run anything. */
export function reportedSalvageCommand(text: string): Shell | undefined {
  const command = recordedWords(text);
  const form =
    /^cairn restore --from-member(?: --(?:name|data-dir|wal-dir|initial-advertise-peer-urls|advertise-client-urls)=[^ $]+)*$/;
  return form.test(command.replace(/\\'|\$?'[^']*'/g, "_")) ? command : undefined;
}

export function rejoiningOf({ membership, options }: Pick<Replica, "membership" | "options">): Rejoining {
  const others = membership.members().filter(({ id }) => id !== membership.localId);
  return { endpoints: others.flatMap(({ clientUrls }) => clientUrls), dataDirectory: options.dataDirectory };
}

/** Logs etcd's lines about a removed member, and adds the reason and the next steps. */
export function logRemoved(member: Pick<Replica, "membership" | "options" | "logger">): void {
  const { logger } = member;
  const error = "the member has been permanently removed from the cluster";
  logger.warn("server error", { error });
  const why =
    "a removed id cannot be used again: to bring this member back, add it to the cluster, which gives it a new id";
  logger.warn("data-dir used by this member must be removed", advice(why, returnSteps(rejoiningOf(member))));
}
