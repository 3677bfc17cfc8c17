// The restore of a whole cluster: the local member becomes a cluster of one with a new id, which the others then join
// (decision 155). It must report what is lost before it changes anything, and never lowers the revision.

import { utf8FromBytes } from "../../base/bytes.ts";
import { countOf } from "../../base/count-of.ts";
import { humanBytes } from "../../base/go/human-bytes.ts";
import { sh } from "../../base/shell.ts";
import { hexId } from "../../core/cluster/ids.ts";
import type { Loss } from "../../member/damage/salvage/loss.ts";
import { NoStateError } from "../../member/damage/salvage/newest-state.ts";
import { restoredCluster } from "../../member/membership/restored-cluster.ts";
import { nodeDigest } from "../../node/digest.ts";
import { isSamePath } from "../../node/host/same-path.ts";
import { BoltFile } from "../../storage/bbolt/reader.ts";
import { type BackendTables, readTables } from "../../storage/etcdfile/backend.ts";
import { progressLines, type Work } from "../backup/progress.ts";
import { listed } from "../host/cluster/peer.ts";
import { argv, commandOn } from "../host/command.ts";
import {
  type Candidate,
  precedes,
  rivalsOf,
  rivalsOfMember,
  withPossibleTime,
} from "../host/copies/choice.ts";
import type { Comparison } from "../host/copies/compare.ts";
import { copyTable } from "../host/copies/copy-table.ts";
import { unsalvagedCopy } from "../host/copies/directory.ts";
import { historyOf, historyOfFile } from "../host/copies/history.ts";
import { type Inventory, inventoryOf } from "../host/copies/inventory.ts";
import { type RestoredIdentity, restoredIdentity } from "../host/copies/origin.ts";
import { databaseCopy } from "../host/copies/snapshot.ts";
import { type CopySource, readAndCompare } from "../host/copies/sources.ts";
import type { DirectoryFacts } from "../host/data-directory/facts.ts";
import { DirectoryRefusal } from "../host/data-directory/guards.ts";
import {
  laterWritesAdvice,
  type Salvaged,
  SalvageError,
  salvageLines,
  withSalvaged,
} from "../host/data-directory/salvage.ts";
import { doctorOn } from "../host/procedure/caller.ts";
import { LOSS_UP_TO, lossOfPlan, printWayBack, requireAccepted } from "../host/procedure/given-up.ts";
import { linksIn } from "../host/procedure/local-checks.ts";
import { isUsable, withLocalCopy } from "../host/procedure/local-data.ts";
import { hasNewerWrites, isAnnounced, isLoss } from "../host/procedure/loss.ts";
import { keepNewestData, RESCUE_FILE } from "../host/procedure/newest-data.ts";
import { asDryRun, type Next, type Print, Refusal, runPlan, type Step } from "../host/procedure/plan.ts";
import type { Procedure } from "../host/procedure/procedure.ts";
import { requireRoom, roomForMember } from "../host/procedure/room.ts";
import { stopSteps } from "../host/procedure/stop-and-start.ts";
import { stage } from "./data-directory.ts";
import { inspectDestination, requireAccess, withPeerUrls } from "./destination.ts";
import { EVIDENCE, recordSource } from "./evidence.ts";
import { fenceEmptyDirectory } from "./fence.ts";
import { finishEarlierRestore, lastSteps, nextAfterRestore, replaceStep } from "./finish.ts";
import { type Others, requireOthersStopped, rivalSteps } from "./others.ts";
import { requireQuotaForFile, requireQuotaForOwnData } from "./quota.ts";
import { measure, withRaisedRevision } from "./raise.ts";
import { adminsOf } from "./readiness.ts";
import { readReceipt } from "./receipt.ts";
import { withReplay } from "./replay.ts";
import { OWN_DATA, type Snapshot, type Source, withOwnData, withStateFile } from "./source.ts";

export async function restoreCluster(procedure: Procedure, source: Source): Promise<void> {
  // This comes before the directory is read, because its disk may hang.
  if (source === OWN_DATA) {
    const gone = procedure.gone.length === 0 ? [] : argv`--gone=${procedure.gone.join(",")}`;
    await keepNewestData(procedure, [procedure.here(argv`restore ${RESCUE_FILE} ${gone}`)]);
  }
  const facts = await inspectDestination(procedure);
  if (await finishEarlierRestore(procedure, source, facts)) return;
  // The search runs while the source is verified.
  const inventory = inventoryOf(procedure.local);
  await source.open((opened) =>
    withReplay(procedure, facts, opened, (snapshot) =>
      new Restore(procedure, source, snapshot, facts).run(inventory),
    ),
  );
}

class Restore {
  #procedure: Procedure;
  readonly #source: Source;
  /** Undefined if the member's own data is restored. */
  readonly #snapshot: (Snapshot & { readonly file: BoltFile; readonly copy: CopySource }) | undefined;
  readonly #work: Work;
  /** The local data, and how it compares with the snapshot. Both are read again after the member has stopped. */
  #facts: DirectoryFacts;
  #comparison: Comparison | undefined;
  /** Set if the member's own data is restored although it is damaged. */
  #loss: Loss | undefined;

  constructor(procedure: Procedure, source: Source, snapshot: Snapshot | undefined, facts: DirectoryFacts) {
    this.#procedure = procedure;
    this.#source = source;
    this.#snapshot = snapshot && {
      ...snapshot,
      file: new BoltFile(snapshot.bytes),
      copy: databaseCopy(snapshot.bytes, { name: source.name, clusterId: snapshot.clusterId }),
    };
    this.#facts = facts;
    this.#work = { signal: new AbortController().signal, progress: progressLines(procedure.print) };
  }

  async run(inventory: Promise<Inventory>): Promise<void> {
    const snapshot = this.#snapshot && {
      ...this.#snapshot,
      members: readTables(this.#snapshot.file).members,
    };
    const procedure = withPeerUrls(this.#procedure, snapshot?.members ?? []);
    this.#procedure = procedure;
    const { local, print, applies } = procedure;
    if (snapshot === undefined) await this.#describeOwnData();
    const revision =
      snapshot === undefined ? this.#facts.revision : await this.#describeSnapshot(snapshot.file);
    if (snapshot !== undefined) await keepNewestData(procedure, [procedure.again()], revision);
    const inOtherCopies = this.#describeOtherCopies(await inventory);
    // A revision can never be lowered again, so its problems are reported before the member is stopped.
    for (const warning of this.#identity(revision ?? this.#highest, Date.now()).warnings)
      print(`Warning: ${warning}`, "warning");
    for (const link of linksIn(local))
      print(
        `Warning: ${link} is a symbolic link. It stays with the old data, and the new data is written to the volume of ${local.dataDirectory}.`,
        "warning",
      );
    const {
      confirmations = [],
      stops,
      comparisons,
      ...others
    } = await requireOthersStopped(procedure, this.#facts, snapshot);
    await this.#compare();
    if (this.#comparison?.isContained === false) requireAccepted(procedure, this.#facts.revision);
    if (this.#comparison?.isContained && this.#facts.format !== undefined) print(this.#comparison.text);
    const stored = [...(this.#facts.members ?? []), ...(snapshot?.members ?? [])].filter(({ name }) =>
      others.stopped.includes(name),
    );
    const stopped = others.stopped.join(", ");
    if (
      stopped !== "" &&
      stops.length < others.stopped.length &&
      !hasNewerWrites(this.#comparison, snapshot?.wal)
    )
      print(
        `Stopped members may have newer data. cairn member join compares it on ${stopped} before giving it up.`,
      );
    if (stopped !== "" && this.#loss !== undefined)
      print(
        `Run cairn inspect on the data directory of ${stopped} first, and restore the member that keeps the most.`,
      );
    const build: Step = {
      text: `Write and verify the data of a new cluster with the one member ${local.name} at ${local.peerUrls.join(",")}, at a higher revision.`,
      run: (report) => this.#build(others, report),
    };
    // A dry run tolerates these refusals, so that the loss can be judged before the outage begins.
    const beforeApply: Next[] = [...stops];
    const defer = (error: unknown): Step[] => {
      if (applies) throw error;
      if (error instanceof Refusal && error.next.length > 0)
        beforeApply.push(...error.next.filter(({ command }) => command !== procedure.again().command));
      else if (error instanceof DirectoryRefusal)
        beforeApply.push({ on: local.name, command: sh`resolve this first:`, details: error.message });
      else throw error;
      return [];
    };
    try {
      if (!applies) requireAccess(procedure, this.#facts);
    } catch (error) {
      defer(error);
    }
    const stop = await stopSteps(procedure, { isDataKept: true, isOutage: true }).catch(defer);
    const setAside: string[] = [];
    const steps = [
      ...stop,
      build,
      replaceStep(local, setAside),
      ...(await lastSteps(procedure)),
      ...rivalSteps(procedure, stored.map(listed)),
    ];
    const loss = lossOfPlan(procedure, {
      directory: this.#facts,
      comparison: this.#comparison,
      restore: {
        ...others,
        salvage: this.#loss,
        wal: snapshot?.wal,
        inBackup: [snapshot?.loss, snapshot?.guessedTtls].filter(Boolean).join(" ") || undefined,
        inOtherCopies,
        running: comparisons,
      },
    });
    const dryRun = asDryRun(procedure.again(argv`--keep-later-writes`)).command;
    const alternative = this.#loss ? laterWritesAdvice(this.#loss, dryRun) : snapshot?.wal?.alternative;
    await runPlan(
      {
        steps,
        ...loss,
        confirmations,
        beforeApply,
        alternative,
        next: () => {
          if (this.#comparison?.lostKeys?.length && isUsable(this.#facts))
            printWayBack(procedure, setAside, local.clientUrls[0]);
          return nextAfterRestore(procedure, []);
        },
      },
      procedure,
    );
  }

  /** Lists the node's other copies. Returns a sentence if the restore passes over one that may have more. */
  #describeOtherCopies({ copies, skipped }: Inventory): string | undefined {
    const file = copies.find((one) => isSamePath(one.path, this.#source.name));
    const path = file?.path ?? this.#source.name;
    const history = this.#snapshot ? historyOfFile(this.#snapshot.file) : historyOf(this.#facts);
    const chosen = withPossibleTime({ ...file, path, ...history });
    recordSource(this.#procedure, this.#snapshot ? chosen : { ...chosen, path: this.#facts.dataDirectory });
    const isAlone = copies.every((one) => one === file && one.distrust === undefined);
    for (const line of copyTable(isAlone ? [] : copies, chosen, skipped))
      this.#procedure.print(`Found     ${line}`, "copies");
    // If the member has data, that data shows which history is the cluster's.
    const hasData = this.#snapshot === undefined || (isUsable(this.#facts) && this.#facts.revision !== 1);
    // A restore from a store names what that has beyond the restored point.
    const isFromStore = this.#procedure.invocation.flags.changed("store");
    const trusted = copies.filter((one) => one !== file && !one.distrust && !(one.isStore && isFromStore));
    const rivals = hasData ? rivalsOfMember(trusted, chosen) : rivalsOf(trusted, chosen);
    // A replay extends the file, so that the last write of an older copy may no longer be among its newest rows.
    const isOlder = (one: Candidate): boolean => Boolean(this.#snapshot?.wal && file && precedes(one, file));
    const paths = rivals.filter((one) => !isOlder(one)).map((one) => one.path);
    const more = paths.length > 1 ? `, or in ${countOf(paths.length - 1, "older file")}` : "";
    return (
      paths[0] &&
      `Any writes that are only in ${paths[0]}${more}. The restored data is not known to contain them.`
    );
  }

  async #compare(): Promise<void> {
    const stays = this.#snapshot?.copy;
    if (stays === undefined) return;
    this.#comparison = this.#snapshot?.wal?.isExplained
      ? await readAndCompare(unsalvagedCopy(this.#procedure.local, this.#facts), stays)
      : await withLocalCopy(this.#procedure, this.#facts, (own) => readAndCompare(own, stays));
  }

  async #describeOwnData(): Promise<void> {
    const salvaged = isUsable(this.#facts) ? undefined : await this.#salvage();
    // The exact size of the new database is known only once it is built, and is checked again then.
    requireRoom(this.#procedure.local, roomForMember(this.#facts.liveBytes ?? 0, this.#facts.format));
    await requireQuotaForOwnData(this.#procedure, this.#facts, this.#work);
    const { liveBytes: bytes, hasAuthentication, users: names } = this.#facts;
    if (this.#procedure.invocation.flags.bool(EVIDENCE.name))
      this.#procedure.record({ bytes, admins: hasAuthentication ? { names } : undefined });
    if (salvaged !== undefined) {
      for (const line of salvageLines(salvaged)) this.#procedure.print(line);
      return;
    }
    const { condition, keys = 0, revision, lastIndex = 0, commitIndex = 0 } = this.#facts;
    if (condition === "busy") {
      const at = revision === undefined ? "" : `at revision ${revision}, `;
      this.#procedure.print(`Data      ${at}in use; it is verified once the member has stopped`);
      return;
    }
    const tail =
      lastIndex > commitIndex ? `; its log from index ${commitIndex + 1} on may not be committed` : "";
    this.#procedure.print(`Data      ${countOf(keys, "key")} at revision ${revision}${tail}`);
  }

  /** Reads the member's damaged data. Throws a Refusal if nothing can be recovered. */
  async #salvage(use?: (file: BoltFile) => Promise<void>): Promise<Salvaged> {
    const { local, invocation, again } = this.#procedure;
    const { condition, problem, dataDirectory, isSalvageable } = this.#facts;
    const instead = "restore on another member, or from a snapshot file or a backup";
    const doctor = doctorOn(local.name);
    if (!isSalvageable)
      throw new Refusal(
        `${dataDirectory} is ${condition}${problem === undefined ? "" : ` (${problem})`}: ${instead}`,
        doctor,
      );
    const keepsLaterWrites = invocation.flags.bool("keep-later-writes");
    const source = { ...this.#facts, settings: local.settings, keepsLaterWrites };
    try {
      return await withSalvaged(source, async (state, { contents, loss }) => {
        if (use !== undefined) this.#requireAnnounced(loss);
        // The vote file may know of members that were added in the lost part of the log.
        const members = new Map(
          [...(this.#facts.members ?? []), ...(contents.members ?? [])].map((each) => [each.id, each]),
        );
        this.#facts = { ...this.#facts, ...contents, members: [...members.values()] };
        this.#loss = loss;
        if (use !== undefined) await withStateFile(state, this.#work, use);
      });
    } catch (error) {
      if (!(error instanceof SalvageError)) throw error;
      if (error.cause instanceof NoStateError && error.cause.hasLaterWrites)
        throw new Refusal(
          `${error.message}. If you can, ${instead}. Otherwise recover the writes that are still in the log`,
          again(argv`--keep-later-writes`),
        );
      throw new Refusal(`${error.message}. Instead, ${instead}`, doctor);
    }
  }

  #requireAnnounced(loss: Loss): void {
    if (!isAnnounced(loss, this.#loss))
      throw new Refusal(
        "more data is damaged than the plan has named. The member's data is unchanged",
        this.#procedure.again(),
      );
  }

  /** Returns the snapshot's revision. */
  async #describeSnapshot(file: BoltFile): Promise<number> {
    const { local, print, record, invocation } = this.#procedure;
    const { keys, bytes, revision } = await measure(file, this.#work);
    print(`Data      ${countOf(keys, "key")} at revision ${revision}, ${humanBytes(bytes)}`);
    const tables = readTables(file);
    printUserChanges(tables, this.#facts.users ?? [], print);
    if (invocation.flags.bool(EVIDENCE.name))
      record({ bytes, sourceRevision: revision, admins: await adminsOf(this.#procedure, tables) });
    requireRoom(local, roomForMember(bytes, this.#facts.format));
    await requireQuotaForFile(this.#procedure, this.#facts, file, this.#work);
    return revision;
  }

  /** The highest revision that this node's files or the backup mention. */
  get #highest(): number {
    const receipt = readReceipt(this.#procedure.local.dataDirectory);
    return Math.max(
      this.#facts.revision ?? 0,
      this.#snapshot?.highest ?? 0,
      receipt?.revision ?? 0,
      this.#loss?.highestRevision ?? 0,
    );
  }

  /** `revision` is that of the restored data. */
  #identity(revision: number, time: number): RestoredIdentity {
    const { invocation, local } = this.#procedure;
    const bump = invocation.flags.number("bump-revision") || undefined;
    const { clusterId } = this.#snapshot ?? this.#facts;
    try {
      return restoredIdentity({ clusterId, revision }, this.#highest, time, bump);
    } catch (error) {
      if (!(error instanceof RangeError)) throw error;
      if (bump !== undefined)
        throw new Refusal(error.message, {
          on: local.name,
          command: sh`repeat this command with another --bump-revision, or without it`,
        });
      throw new Refusal(
        `${error.message}. Copy the keys to a new cluster with etcdctl make-mirror instead`,
        commandOn("any node", argv`etcdctl make-mirror --help`),
      );
    }
  }

  async #build(others: Others, report: Print): Promise<void> {
    const { local, acceptsLoss, again } = this.#procedure;
    if (this.#facts.use.state !== "free") {
      // The member may have accepted writes since its data was read.
      const { lastIndex, lastTerm } = this.#facts;
      this.#facts = await inspectDestination(this.#procedure);
      const wal = this.#snapshot?.wal;
      if (wal !== undefined && (this.#facts.lastIndex !== lastIndex || this.#facts.lastTerm !== lastTerm))
        throw new Refusal(
          `the WAL of ${local.name} grew before it stopped. Its data is unchanged`,
          asDryRun(again()),
        );
      await this.#compare();
      if (this.#comparison !== undefined && isLoss(this.#comparison, wal) && !acceptsLoss)
        throw new Refusal(
          `${local.name} received writes before it stopped. ${this.#comparison.text} Its data is unchanged`,
          asDryRun(again()),
        );
    }
    if (this.#facts.format === undefined) fenceEmptyDirectory(local.dataDirectory, this.#facts.owner);
    if (this.#snapshot !== undefined) return await this.#stage(this.#snapshot.file, others, report);
    const use = (file: BoltFile): Promise<void> => this.#stage(file, others, report);
    if (this.#facts.condition === "whole") await withOwnData(local, this.#facts, this.#work, use);
    else await this.#salvage(use);
  }

  async #stage(file: BoltFile, others: Others, report: Print): Promise<void> {
    const { local, acceptsLoss, invocation } = this.#procedure;
    const [facts, from] = [this.#facts, this.#snapshot];
    // The plan could not measure data that was damaged or in use.
    if (file !== from?.file) await requireQuotaForFile(this.#procedure, facts, file, this.#work);
    const measured = await measure(file, this.#work);
    const time = Date.now();
    const { clusterId, revision } = this.#identity(measured.revision, time);
    const cluster = restoredCluster(local, clusterId, nodeDigest(), readTables(file).members);
    const restored = { clusterId: hexId(clusterId), revision };
    const receipt = {
      ...restored,
      ...others,
      source: this.#source.id,
      time,
      hadAcceptLoss: acceptsLoss,
      oldRevision: Math.max(invocation.flags.number(LOSS_UP_TO.name), facts.revision ?? 0),
      givesUpNewerWrites: hasNewerWrites(this.#comparison, from?.wal),
      isSalvaged: this.#loss !== undefined,
      isBehindBackup: from?.loss !== undefined,
      isFinished: false,
    };
    await withRaisedRevision(file, revision, this.#work, (snapshot) =>
      stage(facts, { snapshot, cluster, receipt }),
    );
    this.#procedure.record({ restored: true });
    report(`Cluster ${restored.clusterId} continues at revision ${revision}, which is marked as compacted.`);
    await from?.onRestored?.(restored);
  }
}

function printUserChanges({ users, authEnabled }: BackendTables, old: readonly string[], print: Print): void {
  const restored = users.map(({ name }) => utf8FromBytes(name));
  const back = restored.filter((user) => !old.includes(user));
  const gone = old.filter((user) => !restored.includes(user));
  if (back.length > 0) print(`Users     are restored, with their old passwords: ${back.join(", ")}`);
  if (gone.length > 0) print(`Users     are lost: ${gone.join(", ")}`);
  if (authEnabled !== true && old.length + restored.length > 0)
    print(
      "Warning: authentication is disabled in the restored data. Enable it with etcdctl auth enable.",
      "warning",
    );
}
