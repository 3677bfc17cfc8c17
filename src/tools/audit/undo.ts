// Builds the `cairn restore-keys` command that undoes deletions. It only creates missing keys, and never overwrites one.

import { existsSync } from "node:fs";
import { join } from "node:path";
import { withoutPort } from "../../base/host-port.ts";
import { shellWords } from "../../base/shell.ts";
import type { FlagSet } from "../../cli/flag-set.ts";
import type { RequestLine } from "../../service/audit/line.ts";
import { STORE_FLAGS } from "../backup/store/flags.ts";
import { unitStore } from "../doctor/observe/collect/backup-store.ts";
import { USUAL_PLACES } from "../host/copies/search.ts";
import { clientFilesOf, endpointOf } from "../host/settings/client-access.ts";
import type { MemberSettings } from "../host/settings/member-settings.ts";

/** Linux limits one argument to 128 KiB. */
const REVISIONS_MAX = 10_000;
const UNKNOWN_STORE = "STORE";

/** The flags that name the backup, and those that reach the cluster. */
export type Restore = { readonly store: readonly string[]; readonly connection: readonly string[] };

export function restoreCommand(flags: FlagSet, member: MemberSettings | undefined): Restore {
  const found = [unitStore(""), ...USUAL_PLACES].find((path) => existsSync(join(path, "timelines")));
  const given = (name: string): string =>
    flags.string(name) || (name === "store" ? (found ?? UNKNOWN_STORE) : "");
  // cairn restore-keys reads etcdctl's variables, and refuses a flag that is also set there.
  const isSetUp = Object.keys(process.env).some((name) => /^ETCDCTL_(ENDPOINTS|CACERT|CERT|KEY)$/.test(name));
  const connection: Record<string, string> =
    member === undefined || isSetUp
      ? {}
      : { endpoints: endpointOf(member.flags), ...clientFilesOf(member, "") };
  return {
    store: STORE_FLAGS.flatMap(({ name }) => flag(`--${name}`, given(name))),
    connection: Object.entries(connection).flatMap(([name, value]) => flag(`--${name}`, value)),
  };
}

function flag(name: string, value: string): string[] {
  return value === "" ? [] : [shellWords([name, value])];
}

export function isDeletion({ deleted, revision }: RequestLine): boolean {
  return deleted !== undefined && revision !== undefined;
}

/** Whether a deletion came from the revocation or expiry of a lease. */
export function isEndOfLease({ method }: RequestLine): boolean {
  return method.startsWith("Lease");
}

/** A dry run. The deletions are named by their revisions, so that it selects no key that they did not delete. */
export function undoCommand(deletions: readonly RequestLine[], { store, connection }: Restore): string {
  return [
    "cairn restore-keys",
    ...store,
    `--deleted-at ${deletions.map(({ revision }) => revision)}`,
    ...connection,
  ].join(" ");
}

/** A client with a name may connect again from its host. Without a name, only one connection is known to be one client. */
function clientOf({ user, certificate, address, userAgent, via, member, revision }: RequestLine): string {
  const host = withoutPort(String(address));
  // All connections to a Unix socket have the same address.
  const connection = host === address ? revision : [member, address];
  return JSON.stringify([user, certificate, userAgent, via, user || certificate ? host : connection]);
}

/** The paragraphs that follow the requests, if any of them has deleted keys. */
export function undoAllText(lines: readonly RequestLine[], restore: Restore): string[] {
  const deletions = lines.filter(isDeletion);
  if (deletions.length === 0) return [];
  // The end of a lease is rarely an accident.
  const direct = deletions.filter(({ method }) => method === "DeleteRange" || method === "Txn");
  const hasRange = deletions.some(({ keys }) =>
    keys?.some(({ op, end }) => op === "delete" && end !== undefined),
  );
  const advice = [
    ...(hasRange
      ? ["The log does not say which keys a range contained at the time. Its undo lists them."]
      : []),
    "An undo is a dry run until you add --apply. It creates only missing keys, each with its last value before the deletion.",
    "It leaves out keys that had a lease, such as locks. With --with-leased they return, and will expire again.",
    ...(restore.store.includes(`--store ${UNKNOWN_STORE}`)
      ? [`Replace ${UNKNOWN_STORE} with the --store of cairn backup.`]
      : []),
    ...(restore.connection.length === 0
      ? [
          "Unless ETCDCTL_ variables name the cluster, add --endpoints, and for TLS --cacert, --cert and --key.",
        ]
      : []),
    `If the backup does not run continuously, update it first: cairn backup run ${[...restore.store, ...restore.connection].join(" ")} --once`,
  ];
  return [...togetherText(direct, restore), advice.join("\n")];
}

function togetherText(deletions: readonly RequestLine[], restore: Restore): string[] {
  if (deletions.length < 2) return [];
  if (new Set(deletions.map(clientOf)).size > 1)
    return [
      "These deletions may come from different clients. Undo only the mistakes: --deleted-at takes a list of revisions.",
    ];
  if (deletions.length > REVISIONS_MAX)
    return [`One command undoes up to ${REVISIONS_MAX} deletions. Narrow the search with --revision.`];
  const command = undoCommand(deletions, restore);
  return [
    `To undo these ${deletions.length} deletions together, begin with a dry run:\n  ${command}\nIf it lists only keys that should return:\n  ${command} --apply`,
  ];
}
