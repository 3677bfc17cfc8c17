// A member that cannot flush still applies what the others commit. If they are then lost, the newest data exists only
// in its memory, and no command may stop it before a snapshot is saved.

import { RESCUE_DIRECTORY, rescueFile, saveCommand } from "../../../base/rescue-file.ts";
import { sh } from "../../../base/shell.ts";
import type { Access } from "../cluster/ask.ts";
import { withConditions } from "../cluster/ask-health.ts";
import { impairmentOf, isStoredElsewhere, mayBeAheadOfDisk } from "../cluster/health.ts";
import type { Peer } from "../cluster/peer.ts";
import { probe, survey } from "../cluster/survey.ts";
import { argv } from "../command.ts";
import { inspectDirectory, isReplica } from "../data-directory/inspect.ts";
import { clientFilesOf } from "../settings/client-access.ts";
import { type Caller, listedOf } from "./caller.ts";
import type { LocalMember } from "./local-member.ts";
import { type Next, Refusal, type Run } from "./plan.ts";
import { isRunning } from "./service.ts";

type Stopping = Run & Pick<Caller, "here"> & { readonly local: LocalMember; readonly access: Access };

/** All lines that one command prints name the same file. */
export const RESCUE_FILE: string = rescueFile(new Date(performance.timeOrigin).toISOString());

/** The command that saves a snapshot of the local member. It needs no quorum. */
export function rescueCommand(local: LocalMember, { endpoint = local.clientUrls[0] }: Peer): Next {
  const files = Object.entries(clientFilesOf(local.settings, "")).filter(([, path]) => path !== "");
  const flags = [["endpoints", endpoint], ...files].map(([name, value]) => sh`--${name}=${value ?? ""}`);
  return { on: local.name, command: saveCommand(sh`etcdctl ${flags} snapshot save`, RESCUE_FILE) };
}

/**
 * Throws a Refusal if stopping the local member could lose acknowledged writes. `then` follows the snapshot and the stop.
 * `savedRevision` is that of a snapshot that the command has been given.
 */
export async function keepNewestData(
  { local, access, acceptsLoss, here, print }: Stopping,
  then: readonly Next[],
  savedRevision = 0,
): Promise<void> {
  if (isReplica(local) || !(await isRunning(local))) return;
  const own = await withConditions(await probe(listedOf(local), access), access);
  const { conditions = [], status, members = own.peerPort?.members } = own;
  // A single member acknowledges only what it has flushed.
  if (!mayBeAheadOfDisk(conditions) || members?.length === 1) return;
  const revision = status?.revision ?? Infinity;
  if (savedRevision >= revision) return;
  const peers = await Promise.all((await survey([own], access)).map((peer) => withConditions(peer, access)));
  if (isStoredElsewhere(own, peers)) return;
  // A read of a stalled disk could hang, or return pages that are not durable.
  if (!conditions.includes("diskStalled") && ((await inspectDirectory(local)).revision ?? 0) >= revision)
    return;
  const risk = `${impairmentOf(own)}, so its newest writes${status ? `, up to revision ${revision},` : ""} may exist only in its memory. No other member was seen to have them`;
  if (acceptsLoss) return print(`Warning: ${risk}.`, "warning");
  throw new Refusal(
    `${risk}. Before ${local.name} stops, save a snapshot. If ${RESCUE_DIRECTORY} is on the failing disk, choose a directory on another one`,
    rescueCommand(local, own),
    here(argv`member stop --accept-loss --apply`),
    ...then,
  );
}
