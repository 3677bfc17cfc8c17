// Reads the flags of `cairn restore-keys` that select keys. Keys are escaped as in the
// audit log, so that any bytes can be typed.
import { typedKey } from "../../base/key-escape.ts";
import { type KeyRange, NO_END, overlaps } from "../../base/key-range.ts";
import { Exit, fail } from "../../cli/exit.ts";
import type { FlagSet } from "../../cli/flag-set.ts";
import { BackupError } from "../backup/errors.ts";
import { Registry } from "./kubernetes.ts";

/** All keys are in latin1. */
export class Selection {
  readonly registry: Registry;
  readonly prefixes: readonly string[];
  readonly ranges: readonly KeyRange[];
  /** The keys of the selected namespaces. */
  readonly namespaces: readonly string[];

  constructor(flags: FlagSet) {
    if ([...flags.strings("prefix"), ...flags.strings("namespace")].includes(""))
      throw new BackupError(
        "--prefix or --namespace is empty: name one. To restore everything, use cairn restore",
      );
    this.registry = new Registry(flags.string("etcd-prefix"));
    this.prefixes = flags.strings("prefix").map(typedKey);
    this.ranges = selectedRanges(flags);
    this.namespaces = [...new Set(flags.strings("namespace"))].map((name) =>
      this.registry.namespaceKey(name),
    );
  }

  /** Whether more than namespaces are selected. */
  get hasKeys(): boolean {
    return this.prefixes.length + this.ranges.length > 0;
  }

  /** A key that the user may read, even with permissions only for the selection. */
  get firstKey(): string {
    return this.prefixes[0] ?? this.namespaces[0] ?? (this.ranges[0]?.key || "\0");
  }

  has(key: string): boolean {
    return (
      this.prefixes.some((prefix) => key.startsWith(prefix)) ||
      this.ranges.some((range) => overlaps(range, { key })) ||
      this.namespaceOf(key) !== ""
    );
  }

  /** Whether --exact-key has the key. */
  isNamed(key: string): boolean {
    return this.ranges.some((range) => range.key === key && range.end === undefined);
  }

  /** The key of the selected namespace that is or holds this object, or "". */
  namespaceOf(key: string): string {
    const namespace = this.namespaces.length === 0 ? "" : (this.registry.namespaceOf(key) ?? key);
    return this.namespaces.includes(namespace) ? namespace : "";
  }
}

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

function selectedRanges(flags: FlagSet): KeyRange[] {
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
