// `cairn restore-keys --prefix`, `--namespace` and the like: writes keys from a past revision into the running cluster. It
// never deletes a key, and without --apply it only prints the difference.

import { latin1FromBytes, latin1ToBytes } from "../../base/bytes.ts";
import { countOf } from "../../base/count-of.ts";
import { goQuoteBytes } from "../../base/go/quote.ts";
import { type KeyRange, overlaps } from "../../base/key-range.ts";
import { shellWords } from "../../base/shell.ts";
import type { ServiceClient } from "../../client/services/service-client.ts";
import { BoltFile, bytesSource } from "../../storage/bbolt/reader.ts";
import { readTables } from "../../storage/etcdfile/backend.ts";
import { decodeRevision } from "../../storage/etcdfile/key-row.ts";
import { decodeKeyValue } from "../../wire/generated/mvccpb.ts";
import type { Catalog } from "../backup/catalog.ts";
import { BackupError, DamageError } from "../backup/errors.ts";
import type { PlainTask } from "../backup/flags.ts";
import { decodeRows } from "../backup/format/delta.ts";
import { findPoint, type Wish } from "../backup/point.ts";
import { type Point, rebuild, UNKNOWN_TTL_SECONDS } from "../backup/rebuild.ts";
import { ScratchFile } from "../backup/scratch-file.ts";
import { describePoint } from "../restore/describe-point.ts";
import { type Deleted, findDeleted } from "./deletions.ts";
import { inWritingOrder, metadataOf, Registry } from "./kubernetes.ts";
import { batches, type ComparedKey, compareKey, type PastKey, pastKeys, writeBatch } from "./part-keys.ts";
import { checkBackupIsOf, type WithCluster, withRunningCluster } from "./running-cluster.ts";
import { selectedRanges, selectedRevisions, typedKey } from "./selection.ts";
import { withSetAside } from "./set-aside.ts";

/** The possible outcomes for a key, as they are printed. */
const OUTCOMES = {
  create: "missing from the cluster",
  replace: "with a different current value, which is overwritten",
  same: "already present",
  keep: "with a different current value, which is kept; --overwrite replaces it",
  leased: "with a lease, skipped; --with-leased restores such keys, and they will expire again",
  deleted: "deleted again later, skipped; add that revision to --deleted-at to undo it too",
  deleting: "in the state Terminating, skipped; use an earlier --time",
};
type Outcome = keyof typeof OUTCOMES;

const FIND_POINT =
  "cairn backup changes --deletions shows when keys were deleted: specify an earlier --revision or --time";

function quoted(key: string): string {
  return goQuoteBytes(latin1ToBytes(key));
}

/** The granted TTL of each lease, in seconds. */
function ttlsOf(file: BoltFile): Map<bigint, number> {
  return new Map(readTables(file).leases.map(({ id, ttl }) => [id, ttl]));
}

export function restorePart(
  task: PlainTask,
  catalog: Catalog,
  wish: Wish,
  withCluster: WithCluster = withRunningCluster,
): Promise<void> {
  return withRestore(task, withCluster, FIND_POINT, (restore) => restore.fromBackup(catalog, wish));
}

export function restoreSetAside(task: PlainTask): Promise<void> {
  return withRestore(
    task,
    withRunningCluster,
    "without a selection, the command lists all keys that differ",
    (restore) => withSetAside(task.flags.strings("set-aside"), task.work, (file) => restore.fromCopy(file)),
  );
}

async function withRestore(
  task: PlainTask,
  withCluster: WithCluster,
  advice: string,
  use: (restore: PartialRestore) => Promise<void>,
): Promise<void> {
  const { flags } = task;
  if ([...flags.strings("prefix"), ...flags.strings("namespace")].includes(""))
    throw new BackupError(
      "--prefix or --namespace is empty: name one. To restore everything, use cairn restore",
    );
  await withCluster(task, (client) => use(new PartialRestore(task, advice, client)));
}

class PartialRestore {
  readonly #task: PlainTask;
  /** What to do if the source lacks the selected keys. */
  readonly #advice: string;
  readonly #client: ServiceClient;
  readonly #registry: Registry;
  readonly #prefixes: readonly string[];
  readonly #ranges: readonly KeyRange[];
  /** The keys of the selected namespaces. */
  readonly #namespaces: readonly string[];
  /** Undefined without --deleted-at. */
  #deleted: Deleted | undefined;

  constructor(task: PlainTask, advice: string, client: ServiceClient) {
    this.#task = task;
    this.#advice = advice;
    this.#client = client;
    this.#registry = new Registry(task.flags.string("etcd-prefix"));
    this.#prefixes = task.flags.strings("prefix").map(typedKey);
    this.#ranges = selectedRanges(task.flags);
    this.#namespaces = task.flags.strings("namespace").map((name) => this.#registry.namespaceKey(name));
  }

  async fromBackup(catalog: Catalog, wish: Wish): Promise<void> {
    const { flags, print, work } = this.#task;
    const current = await this.#checkCluster(catalog);
    const revisions = selectedRevisions(flags);
    const point =
      revisions.length === 0
        ? await this.#point(catalog, wish)
        : await this.#pointBefore(catalog, revisions, wish);
    if (revisions.length > 0) this.#deleted = await this.#findDeleted(catalog, point, revisions, current);
    // The compaction drops the history, so the rebuilt database has one row for each key.
    const target = { ...point, compactRevision: point.revision };
    await rebuild(catalog, target, work, async (rebuilt) => {
      for (const line of await describePoint(catalog, point, rebuilt, wish)) print(line);
      await this.#restore(
        new BoltFile(rebuilt.snapshot),
        (key) => this.#deleted?.rows.has(key) || this.#isWanted(key),
      );
    });
  }

  async fromCopy(file: BoltFile): Promise<void> {
    const isAll = this.#prefixes.length + this.#ranges.length + this.#namespaces.length === 0;
    this.#task.print(
      "Warning: a key that the cluster has deleted on purpose also counts as missing. --namespace, --prefix and --exact-key select keys.",
    );
    await this.#restore(file, (key) => isAll || this.#isWanted(key));
  }

  async #restore(file: BoltFile, isWanted: (key: string) => boolean): Promise<void> {
    const { flags, print } = this.#task;
    await ScratchFile.with(async (scratch) => {
      const past = pastKeys(file, isWanted, this.#registry, scratch, this.#deleted?.rows ?? new Map());
      this.#checkPast(past);
      const writes = await this.#difference(inWritingOrder(past, this.#registry));
      await this.#checkKubernetes(writes);
      await this.#describeLeases(writes, file);
      const hint = this.#deleted === undefined ? ` If keys are missing, ${this.#advice}.` : "";
      if (writes.length === 0) print(`There is nothing to write.${hint}`);
      else if (flags.bool("apply")) await this.#write(writes, file);
      else
        print(
          `This was a dry run. To write ${countOf(writes.length, "key")}, run this command again with --apply.`,
        );
    });
  }

  #isWanted(key: string): boolean {
    return (
      this.#prefixes.some((prefix) => key.startsWith(prefix)) ||
      this.#ranges.some((range) => overlaps(range, { key })) ||
      this.#namespaces.includes(this.#registry.namespaceOf(key) ?? key)
    );
  }

  /** Returns the cluster's revision. */
  async #checkCluster(catalog: Catalog): Promise<number> {
    const key = this.#prefixes[0] ?? this.#namespaces[0] ?? (this.#ranges[0]?.key || "\0");
    const { header } = await this.#client.kv.get(latin1ToBytes(key));
    if (!this.#task.flags.bool("adopt")) checkBackupIsOf(header!.clusterId, catalog);
    return header!.revision;
  }

  async #findDeleted(
    catalog: Catalog,
    point: Point,
    revisions: readonly number[],
    current: number,
  ): Promise<Deleted> {
    const { revision } = await findPoint(catalog, {
      timeline: point.full.timeline,
      full: 0,
      revision: 0,
      time: 0,
    });
    if (revision < current)
      this.#task.print(
        `Warning: the backup ends at revision ${revision}, and the cluster is at ${current}. A key that was deleted again in between would return. Wait for the continuous backup, or run your backup command with --once.`,
      );
    return findDeleted(catalog, point, revisions, revision).catch((error: unknown) => {
      if (!(error instanceof DamageError)) throw error;
      throw new DamageError(
        `${error.message}. To restore without the later revisions, use --revision ${point.revision} with --prefix or --exact-key`,
      );
    });
  }

  /**
   * Finds the restore point. The default is just before the namespaces' latest deletion began, or the newest point if
   * there was no deletion.
   */
  async #point(catalog: Catalog, wish: Wish): Promise<Point> {
    const point = await findPoint(catalog, wish);
    const { timeline } = point.full;
    const start = catalog.windowStarts.find((full) => full.timeline === timeline);
    if (wish.revision !== 0 || wish.time !== 0 || this.#namespaces.length === 0 || start === undefined)
      return point;
    const began = new Map<string, number>();
    const deleting = new Set<string>();
    for await (const delta of catalog.log(timeline, start.revision)) {
      this.#task.work.progress(
        "looking for the deletion",
        delta.first - start.revision,
        point.revision - start.revision,
      );
      for (const row of decodeRows(bytesSource(delta.rows), start.revision + 1, delta.last)) {
        const kv = decodeKeyValue(row.value);
        const key = latin1FromBytes(kv.key);
        if (!this.#namespaces.includes(key)) continue;
        const { main, tombstone } = decodeRevision(row.key);
        const isDeleting = tombstone || metadataOf(kv.value)?.isTerminating;
        if (isDeleting === undefined)
          throw new BackupError(`${key} is encrypted or in an unknown format; ${this.#advice}`);
        if (isDeleting && !deleting.has(key)) began.set(key, main);
        if (isDeleting) deleting.add(key);
        else deleting.delete(key);
      }
    }
    if (began.size === 0) return point;
    for (const [key, revision] of began)
      this.#task.print(`Deletion  of ${key} began at revision ${revision}`);
    return findPoint(catalog, { ...wish, timeline, revision: Math.min(...began.values()) - 1 });
  }

  /** The point before the first of the revisions, on the timeline that has the last. */
  async #pointBefore(catalog: Catalog, revisions: readonly number[], wish: Wish): Promise<Point> {
    const { timeline } = (await findPoint(catalog, { ...wish, revision: revisions.at(-1)! })).full;
    return findPoint(catalog, { ...wish, timeline, revision: revisions[0]! - 1 });
  }

  #checkPast(past: readonly PastKey[]): void {
    for (const prefix of this.#prefixes)
      if (!past.some(({ key }) => key.startsWith(prefix)))
        throw new BackupError(`no key began with ${quoted(prefix)} at that point; ${this.#advice}`);
    // A transaction may also delete keys that do not exist, so one of the ranges is enough.
    const empty = this.#ranges.filter((range) => !past.some(({ key }) => overlaps(range, { key })));
    if (empty.length > 0 && empty.length === this.#ranges.length)
      throw new BackupError(`no key of --exact-key or --range existed at that point; ${this.#advice}`);
    for (const { key } of empty)
      this.#task.print(`Warning: the selection at ${quoted(key)} had no key at that point.`);
    for (const namespace of this.#namespaces) {
      const found = past.find(({ key }) => key === namespace);
      if (found === undefined)
        throw new BackupError(`${namespace} did not exist at that point; ${this.#advice}`);
      if (found.metadata?.isTerminating)
        throw new BackupError(
          `${namespace} was already Terminating at that point, and may have lost objects. Specify an earlier --revision or --time, or omit both to restore from just before the deletion`,
        );
    }
  }

  #outcome({ key, state, lease, metadata }: ComparedKey): Outcome {
    const { flags } = this.#task;
    if (state === "same") return "same";
    if (this.#deleted?.again.has(key)) return "deleted";
    if (metadata?.isTerminating) return "deleting";
    if (lease !== 0n && !flags.bool("with-leased")) return "leased";
    if (state === "missing") return "create";
    return flags.bool("overwrite") ? "replace" : "keep";
  }

  /** Prints the difference, with keys but no values. Returns the keys to write. */
  async #difference(past: readonly PastKey[]): Promise<ComparedKey[]> {
    const { print } = this.#task;
    const counts = new Map<Outcome, number>();
    const writes: ComparedKey[] = [];
    for (const batch of batches(past))
      for (const each of await Promise.all(batch.map((key) => compareKey(this.#client, key)))) {
        const outcome = this.#outcome(each);
        counts.set(outcome, (counts.get(outcome) ?? 0) + 1);
        if (outcome !== "same") print(`  ${outcome.padEnd(8)} ${quoted(each.key)}${this.#versionText(each)}`);
        if (outcome === "create" || outcome === "replace") writes.push(each);
      }
    if (counts.size > 0) print("In total:");
    for (const [outcome, count] of counts)
      print(`${outcome.padEnd(9)} ${countOf(count, "key")} ${OUTCOMES[outcome]}`);
    return writes;
  }

  /** With --deleted-at, the keys do not all come from the printed restore point. */
  #versionText({ key, writtenAt }: PastKey): string {
    if (this.#deleted === undefined) return "";
    const again = this.#deleted.again.get(key);
    return again === undefined ? `, as written at revision ${writtenAt}` : `, again at revision ${again}`;
  }

  async #describeLeases(writes: readonly ComparedKey[], file: BoltFile): Promise<void> {
    const ttls = ttlsOf(file);
    const fates = new Map<bigint, string>();
    for (const { key, lease } of writes) {
      if (lease === 0n) continue;
      if (!fates.has(lease)) {
        const { ttl } = await this.#client.lease.timeToLive(lease);
        fates.set(
          lease,
          ttl < 0
            ? `${ttls.get(lease) ?? UNKNOWN_TTL_SECONDS} s after the restore, with a new lease that nobody renews. To keep it, put it again without a lease`
            : `in ${ttl} s, unless its lease is renewed. If it is a lock, it blocks others until then`,
        );
      }
      this.#task.print(`Warning: ${quoted(key)} will expire again ${fates.get(lease)}.`);
    }
  }

  async #checkKubernetes(writes: readonly ComparedKey[]): Promise<void> {
    const { print } = this.#task;
    const registry = this.#registry;
    const objects = writes.filter(
      ({ key, metadata }) =>
        metadata !== undefined || (this.#namespaces.length > 0 && key.startsWith(registry.root)),
    );
    const needed = objects.flatMap(({ key }) => [registry.namespaceOf(key), registry.definitionOf(key)]);
    for (const key of new Set([...this.#namespaces, ...needed])) {
      if (key === undefined) continue;
      const [now] = (await this.#client.kv.get(latin1ToBytes(key))).kvs;
      if (now !== undefined && metadataOf(now.value)?.isTerminating)
        throw new BackupError(
          `nothing was written: ${key} is still Terminating, and Kubernetes would delete the objects again. Run this command again when it is gone`,
        );
      if (now === undefined && !writes.some((each) => each.key === key))
        print(
          `Warning: some objects depend on a key that no longer exists. Create it again or, if the backup has it, add ${shellWords(["--prefix", key])}`,
        );
    }
    const unread = objects.filter(({ metadata }) => metadata === undefined).length;
    if (unread > 0)
      print(
        `Warning: ${countOf(unread, "object")} ${unread === 1 ? "is" : "are"} encrypted or in an unknown format. Such objects are restored even if they were Terminating, and the API server needs the encryption key of that time.`,
      );
    if (objects.some(({ key }) => key.startsWith(`${registry.root}persistentvolumeclaims/`)))
      print(
        "Warning: volume claims are restored, but deleted volumes and their data are not. Check kubectl get pv.",
      );
  }

  async #write(writes: readonly ComparedKey[], file: BoltFile): Promise<void> {
    const { print, work } = this.#task;
    const { lease } = this.#client;
    const ttls = ttlsOf(file);
    const leases = new Map([[0n, 0n]]);
    let written = 0;
    for (const batch of batches(writes)) {
      for (const { lease: id } of batch) {
        if (leases.has(id)) continue;
        // An expired lease gets a new id, so that its former holder cannot renew it.
        const hasEnded = (await lease.timeToLive(id)).ttl < 0;
        leases.set(id, hasEnded ? (await lease.grant(ttls.get(id) ?? UNKNOWN_TTL_SECONDS)).id : id);
      }
      const changed = await writeBatch(
        this.#client,
        batch.map((each) => ({ ...each, lease: leases.get(each.lease)! })),
      );
      for (const { key } of changed) print(`  changed  ${quoted(key)}`);
      written += batch.length - changed.length;
      work.progress("writing keys", written, writes.length);
    }
    print(`Restored ${countOf(written, "key")}.`);
    if (written < writes.length)
      throw new BackupError(
        `skipped ${countOf(writes.length - written, "key")} that changed during the restore: run the command again without --apply to see the difference`,
      );
  }
}
