// Follows the acknowledged rows of a journal after every event. Replicas may apply, and rows may confirm, only rows that
// the standby has had, which detects an unsafe apply even if no failover follows. After a lagging promotion, the cluster
// may stop or fork only if there was a moment when no replica could have put the lost rows back, and a fork must stop
// once a replica with a lost row runs.
import type { MemberId } from "../../base/brand.ts";
import { decodeConfChange } from "../../core/raft/conf-change-codec.ts";
import { JournalEngine } from "../../member/journal/journal-engine.ts";
import { type Position, storedPosition } from "../../member/journal/local-log.ts";
import { decodeRow, type Row, shortHash } from "../../member/journal/row.ts";
import { memberWithUrls } from "../../member/membership/member-change.ts";
import { EntryType } from "../../storage/log/contract.ts";
import type { History } from "../history.ts";
import type { SimDatabase } from "../journal/database.ts";
import { EMPTY_TABLES, lastSeq, rowAt, type Tables } from "../journal/tables.ts";
import type { Machine } from "../machine.ts";
import type { SimNetwork } from "../network.ts";

/** A replica counts as reachable once nothing has hindered it for this many election timeouts. */
const REACHABLE_ELECTIONS = 2;

/** A call that hangs, the wait for missing rows and the backoff between them take less, in election timeouts. */
const ALARM_ELECTIONS = 15;

/** A row that has been durable. `listed` has the replicas that it or an earlier row registers. */
type Known = {
  readonly seq: number;
  readonly hash: bigint;
  readonly parent: Known | undefined;
  readonly listed: ReadonlySet<MemberId>;
};

export class DurableCheck {
  /** True once other rows have taken the place of acknowledged ones. The usual guarantees cannot hold from then on. */
  hasForked = false;
  /**
   * True if the fork began with a late response: a committed row was lost and replaced before its writer learned of the
   * commit. No replica could have put it back, and the event that applies it already contradicts the history.
   */
  hasAppliedReplacedRow = false;
  readonly #history: History;
  readonly #database: SimDatabase;
  readonly #network: SimNetwork;
  #durable: Tables = EMPTY_TABLES;
  #visible: Tables = EMPTY_TABLES;
  readonly #known = new Map<bigint, Known>();
  /** The standby's last row, and the newest applied row with entries. */
  #end: Known | undefined;
  #newest: Known | undefined;
  readonly #applied = new Map<Machine, Position>();
  readonly #hinderedAt = new Map<Machine, number>();
  /** By process: since when it has been running with a row that the fork lacks. */
  readonly #witnesses = new Map<string, number>();
  #isShort = false;
  /** True if, since rows were last lost, there was a moment when no reachable replica had them all. */
  #wasHopeless = false;
  #hasReported = false;

  constructor(history: History, database: SimDatabase, network: SimNetwork) {
    this.#history = history;
    this.#database = database;
    this.#network = network;
  }

  get hasStopped(): boolean {
    return this.#durable.alarms.length > 0;
  }

  look(machines: readonly Machine[]): void {
    this.#checkNewRow();
    this.#noteDurable();
    if (this.hasForked) return;
    for (const machine of machines) {
      if (this.#isHindered(machine, machines)) this.#hinderedAt.set(machine, machine.clock.now());
      this.#noteApplied(machine);
    }
    this.hasForked = this.hasAppliedReplacedRow;
    if (this.hasForked) return;
    const last = lastSeq(this.#durable);
    const wasShort = this.#isShort;
    this.#isShort = last < (this.#newest?.seq ?? -1);
    if (this.#isShort && !wasShort) this.#wasHopeless = false;
    if (this.#isShort || wasShort) this.#judgeLoss(machines, last);
    const [alarm] = this.#durable.alarms;
    if (alarm !== undefined && !this.#wasHopeless)
      this.#report(`${alarm.replica} has stopped the cluster: ${alarm.problem}`);
  }

  /**
   * Returns the processes that have had a row which the fork lacks for too long, whether or not the fork has reached its
   * number. Call it after every event from the fork until the alarm, while there are no faults.
   */
  silentWitnesses(machines: readonly Machine[]): string[] {
    const silent: string[] = [];
    for (const machine of machines) {
      const { process, clock, memberOptions } = machine;
      const position = engineOf(machine)?.position;
      const row = position && this.#known.get(position.hash);
      if (row !== undefined && !this.#witnesses.has(process) && !areInOneChain(row, this.#end))
        this.#witnesses.set(process, clock.now());
      const millis = clock.now() - (this.#witnesses.get(process) ?? Number.POSITIVE_INFINITY);
      if (millis > ALARM_ELECTIONS * memberOptions.electionMillis) silent.push(process);
    }
    return silent;
  }

  #judgeLoss(machines: readonly Machine[], last: number): void {
    if (this.#isShort && !machines.some((machine) => this.#canRestore(machine, last)))
      this.#wasHopeless = true;
    this.hasForked = !areInOneChain(this.#newest, this.#end);
    if (this.hasForked && !this.#wasHopeless) this.#report(`row ${last} was replaced, and a replica had it`);
    else if (!this.hasForked && !this.#isShort) this.#database.count("losses repaired");
  }

  #canRestore(machine: Machine, last: number): boolean {
    const engine = engineOf(machine);
    if (engine === undefined || (engine.position?.seq ?? -1) < this.#newest!.seq) return false;
    const { sequence, keptRows } = engine.status;
    const calmMillis = machine.clock.now() - (this.#hinderedAt.get(machine) ?? 0);
    const isReachable = calmMillis > REACHABLE_ELECTIONS * machine.memberOptions.electionMillis;
    // Nobody can ask a replica whose first registration was lost too.
    return sequence - keptRows <= last && isReachable && this.#end?.listed.has(machine.id) === true;
  }

  #isHindered(machine: Machine, machines: readonly Machine[]): boolean {
    const network = this.#network;
    const { lossOneIn, delayMax } = network.conditions;
    if (!machine.up || machine.member.replica.stopped) return true;
    if (lossOneIn > 0 || network.limitsBandwidth || delayMax > machine.memberOptions.electionMillis / 4)
      return true;
    return machines.some(({ id }) => network.isCut(id, machine.id) || network.isCut(machine.id, id));
  }

  /** Readers apply every row that a later one confirms, so the promise is made as soon as that one can be read. */
  #checkNewRow(): void {
    const { tables } = this.#database.primary;
    if (tables.rows === this.#visible.rows) return;
    this.#visible = tables;
    const row = tables.rows.length > 1 ? decodeRow(tables.rows.at(-1)!)! : undefined;
    // Row 0 has no entries, and is confirmed without proof.
    if (row === undefined || row.acknowledged === 0) return;
    const confirmed = rowAt(tables, row.acknowledged);
    if (confirmed !== undefined && !this.#known.has(shortHash(confirmed)))
      this.#report(`row ${row.seq} confirms row ${confirmed.seq}, which no standby has had`);
    const previous = decodeRow(tables.rows.at(-2)!)!;
    if (row.epoch === previous.epoch ? row.mark !== previous.mark : row.epoch < previous.epoch)
      this.#report(`row ${row.seq} has epoch ${row.epoch}, which another process has led before`);
  }

  #noteDurable(): void {
    const { durable } = this.#database.primary;
    if (durable === this.#durable) return;
    this.#durable = durable;
    const { rows } = durable;
    const at = rows.findLastIndex((row) => this.#known.has(shortHash(row)));
    this.#end = at < 0 ? undefined : this.#known.get(shortHash(rows[at]!));
    for (const row of rows.slice(at + 1)) {
      const listed = listedAfter(decodeRow(row)!, this.#end?.listed ?? new Set());
      this.#end = { seq: row.seq, hash: shortHash(row), parent: this.#end, listed };
      this.#known.set(this.#end.hash, this.#end);
    }
  }

  #noteApplied(machine: Machine): void {
    const position = engineOf(machine)?.position;
    if (position === undefined || position === this.#applied.get(machine)) return;
    this.#applied.set(machine, position);
    const row = this.#known.get(position.hash);
    const applied = `${machine.process} has applied row ${position.seq}`;
    if (row === undefined) this.#report(`${applied}, which no standby has had`);
    // Only a lagging promotion replaces a durable row, and the fork of one that was applied before has been seen already.
    else if (!areInOneChain(row, this.#end) && !this.#wasApplied(row)) this.hasAppliedReplacedRow = true;
    else if (!isStored(machine, position)) this.#report(`${applied}, which its log does not have`);
    else if (row.seq > (this.#newest?.seq ?? -1)) this.#newest = row;
  }

  #wasApplied(row: Known): boolean {
    return row.seq <= (this.#newest?.seq ?? -1) && areInOneChain(row, this.#newest);
  }

  #report(violation: string): void {
    if (!this.#hasReported) this.#history.violation(violation);
    this.#hasReported = true;
  }
}

/** True if one row is the other, or precedes it in its hash chain. */
function areInOneChain(one: Known | undefined, other: Known | undefined): boolean {
  if (one === undefined || other === undefined) return true;
  const [older, newer] = one.seq < other.seq ? [one, other] : [other, one];
  let row: Known | undefined = newer;
  while (row !== undefined && row.seq > older.seq) row = row.parent;
  return row === older;
}

function listedAfter({ entries }: Row, before: ReadonlySet<MemberId>): ReadonlySet<MemberId> {
  const changes = entries.filter(({ type }) => type === EntryType.ConfChange);
  if (changes.length === 0) return before;
  const listed = new Set(before);
  for (const { data } of changes) {
    const id = decodeConfChange(data)!.nodeId as MemberId;
    if (memberWithUrls(data) === undefined) listed.delete(id);
    else listed.add(id);
  }
  return listed;
}

/** A log without applied entries has just been replaced by a snapshot, whose position only the next start reads. */
function isStored({ member }: Machine, { hash }: Position): boolean {
  const { log, engine } = member.replica;
  return log.raft.firstIndex() > engine.appliedIndex || storedPosition(log)?.hash === hash;
}

function engineOf({ memberIfAny }: Machine): JournalEngine | undefined {
  const engine = memberIfAny?.replica.engine;
  return engine instanceof JournalEngine ? engine : undefined;
}
