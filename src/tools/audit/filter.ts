// The conditions of `cairn audit`, from its flags. A request matches a key if any of its ranges includes the key.
import { parseDuration } from "../../base/go/duration.ts";
import { typedKey } from "../../base/key-escape.ts";
import { endOfPrefix, type KeyRange, overlaps } from "../../base/key-range.ts";
import { Exit, fail } from "../../cli/exit.ts";
import type { FlagSet } from "../../cli/flag-set.ts";
import { parseTime } from "../../cli/time.ts";
import { KINDS, type Kind, type RequestLine } from "../../service/audit/line.ts";

export type Filter = {
  /** In milliseconds since 1970. */
  readonly since: number;
  readonly until: number;
  readonly revisions: readonly [first: number, last: number] | undefined;
  /** Checks the conditions other than time. */
  matches(line: RequestLine): boolean;
};

export function filterOf(flags: FlagSet, now: number): Filter {
  const [users, kind] = [flags.strings("by-user"), flags.string("kind")];
  if (kind !== "" && !KINDS.includes(kind as Kind))
    fail(Exit.BadArgs, `--kind must be one of ${KINDS.join(", ")}`);
  const selections: KeyRange[][] = [
    flags.strings("exact-key").map((text) => ({ key: typedKey(text) })),
    flags.strings("prefix").map((text) => ({ key: typedKey(text), end: endOfPrefix(typedKey(text)) })),
  ].filter((ranges) => ranges.length > 0);
  const revisions = flags.changed("revision") ? revisionsOf(flags.string("revision")) : undefined;
  const onlyDeletions = flags.bool("deletions");
  const time = (name: string, otherwise: number): number =>
    flags.changed(name) ? timeOf(name, flags.string(name), now) : otherwise;
  return {
    since: time("since", Number.NEGATIVE_INFINITY),
    until: time("until", Number.POSITIVE_INFINITY),
    revisions,
    matches: (line) => {
      const { keys = [], revision = Number.NaN } = line;
      const uses = onlyDeletions ? keys.filter(({ op }) => op === "delete") : keys;
      // A failed login has no user yet.
      const names = [line.user, line.certificate, line.method === "Authenticate" && line.details?.["user"]];
      const isRead = keys.some(({ op, prevKv }) => prevKv || (op !== "put" && op !== "delete"));
      return (
        (users.length === 0 || users.some((user) => names.includes(user))) &&
        (kind === "" || line.kind === kind || (kind === "read" && isRead)) &&
        (!onlyDeletions || line.deleted !== undefined) &&
        (revisions === undefined || (revision >= revisions[0] && revision <= revisions[1])) &&
        selections.every((ranges) => ranges.some((range) => uses.some((use) => overlaps(use, range))))
      );
    },
  };
}

function revisionsOf(text: string): [first: number, last: number] {
  const [, first, dots, last] = /^(\d*)(?:(\.\.)(\d*))?$/.exec(text) ?? [];
  if (!first && !last) fail(Exit.BadArgs, "--revision needs a number, or a range such as 4700..4800");
  return [Number(first), dots === undefined ? Number(first) : Number(last || Number.POSITIVE_INFINITY)];
}

function timeOf(name: string, text: string, now: number): number {
  const ago = parseDuration(text);
  if (ago.ok) return now - Number(ago.value) / 1e6;
  const time = parseTime(text);
  if (time === undefined)
    fail(
      Exit.BadArgs,
      `--${name} needs a time with its zone, such as 2026-03-01T09:30:00Z, or a duration such as 2h`,
    );
  return time;
}
