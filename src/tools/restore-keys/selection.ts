// Reads the flags of `cairn restore-keys` that select keys exactly. Keys are escaped as in the
// audit log, so that any bytes can be typed.
import { latin1FromBytes, utf8ToBytes } from "../../base/bytes.ts";
import { unescapeKey } from "../../base/key-escape.ts";
import { type KeyRange, NO_END } from "../../base/key-range.ts";
import { Exit, fail } from "../../cli/exit.ts";
import type { FlagSet } from "../../cli/flag-set.ts";

/** The revisions of --deleted-at, in ascending order. */
export function selectedRevisions(flags: FlagSet): number[] {
  const texts = flags.strings("deleted-at");
  if (!flags.changed("deleted-at")) return [];
  if (texts.length === 0 || texts.some((text) => !/^\d{1,15}$/.test(text) || Number(text) < 2))
    fail(Exit.BadArgs, "--deleted-at needs revisions, such as 4712,4715");
  const other = ["revision", "time", "prefix", "namespace", "exact-key", "range"].find((name) =>
    flags.changed(name),
  );
  if (other !== undefined) fail(Exit.BadArgs, `--deleted-at and --${other} are mutually exclusive`);
  return texts.map(Number).sort((a, b) => a - b);
}

/** Converts a key as it is typed to latin1. */
export function typedKey(text: string): string {
  return unescapeKey(latin1FromBytes(utf8ToBytes(text)));
}

export function selectedRanges(flags: FlagSet): KeyRange[] {
  const ranges = flags.strings("range").map((text) => {
    const [key, end, ...more] = text.split("..");
    if (end === undefined || more.length > 0)
      fail(
        Exit.BadArgs,
        "--range needs START..END, or START.. for a range without end; write other dots as \\x2e",
      );
    return { key: typedKey(key!), end: end === "" ? NO_END : typedKey(end) };
  });
  return [...flags.strings("exact-key").map((text) => ({ key: typedKey(text) })), ...ranges];
}
