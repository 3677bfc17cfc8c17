// Checks that the local member's directory may be replaced by a restore. Never changes it.

import { join } from "node:path";
import type { ClusterMember } from "../../core/cluster/membership.ts";
import { isWithin } from "../../node/host/same-path.ts";
import { argv, commandOn, input } from "../host/command.ts";
import type { DirectoryFacts } from "../host/data-directory/facts.ts";
import {
  refuseReplica,
  requireKnownFormat,
  requireLogDirectory,
  requireOwner,
  requireRightDirectory,
} from "../host/data-directory/guards.ts";
import { memberOwner } from "../host/data-directory/owner.ts";
import { salvageWords } from "../host/data-directory/salvage.ts";
import { doctorOn } from "../host/procedure/caller.ts";
import { inspectLocal } from "../host/procedure/local-data.ts";
import { Refusal } from "../host/procedure/plan.ts";
import type { Procedure } from "../host/procedure/procedure.ts";
import { readFence } from "./fence.ts";

const INTO_JOURNAL =
  "Get a snapshot FILE (from a backup: cairn export --store STORE FILE), stop the replicas, and run: cairn journal import FILE --replace --raise-revision --journal-url URL";
/** The default of etcd's --initial-advertise-peer-urls. */
const DEFAULT_PEER_URL = "http://localhost:2380";

export async function inspectDestination(procedure: Procedure): Promise<DirectoryFacts> {
  const { local, applies } = procedure;
  refuseReplica(local, INTO_JOURNAL);
  if (local.walDirectory !== "" && isWithin(local.walDirectory, join(local.dataDirectory, "member")))
    throw new Refusal("--wal-dir also contains the member's other data: use a separate directory");
  const facts = await inspectLocal(procedure);
  // An interrupted restore has passed these checks, and may have moved the files since.
  if (facts.isRestoring && readFence(local) !== undefined) return facts;
  requireKnownFormat(facts);
  requireRightDirectory(facts);
  if (applies) requireAccess(procedure, facts);
  if (facts.isLogMissing && procedure.invocation.flags.bool("from-member"))
    throw noOwnData(facts, local.name);
  requireLogDirectory(facts);
  return { ...facts, owner: memberOwner(local.settings, facts) };
}

export function requireAccess({ invocation }: Procedure, facts: DirectoryFacts): void {
  // I/O errors do not prevent a salvage, which skips the unreadable parts and reports what is lost.
  const isSalvaged = facts.isSalvageable && invocation.flags.bool("from-member");
  requireOwner(isSalvaged ? { ...facts, condition: "damaged" } : facts);
}

/**
 * The refusal of --from-member without a log. The usual advice, to move the directory away, helps only with another
 * source.
 */
function noOwnData(facts: DirectoryFacts, name: string): Refusal {
  const { dataDirectory, logDirectory, isSalvageable } = facts;
  return new Refusal(
    `${dataDirectory} was used by a member, but its log is not in ${logDirectory}: mount its disk, or specify the ` +
      "member's --wal-dir. If the log is lost, --from-member cannot work here: restore on another member, or " +
      `${isSalvageable ? "export what the database has, " : ""}move ${dataDirectory}/member away and replace ` +
      "--from-member with a snapshot FILE or --store STORE",
    isSalvageable ? commandOn(name, argv`cairn ${salvageWords(facts)}`) : doctorOn(name),
  );
}

/** Gives etcd's default address to a bare member without data, unless there is a sign that it has another. */
export function withPeerUrls(procedure: Procedure, members: readonly ClusterMember[]): Procedure {
  const { local, again } = procedure;
  if (local.peerUrls.length > 0) return procedure;
  if (local.name === "default" && members.length <= 1)
    return { ...procedure, local: { ...local, peerUrls: [DEFAULT_PEER_URL] } };
  const listed = members.map(({ name, peerUrls }) => `${name}=${peerUrls[0]}`).join(", ");
  throw new Refusal(
    `${local.dataDirectory} does not say which member this is: specify its name and peer URL${listed && `. The data is from ${listed}`}`,
    again(
      local.name === "default" ? argv`--name=${input("NAME")}` : [],
      argv`--initial-advertise-peer-urls=${input("URL")}`,
    ),
  );
}
