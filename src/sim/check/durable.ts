// Follows the acknowledged rows of a journal after every event. Replicas may apply only rows that the standby has had,
// which detects an unsafe apply even if no failover follows. After a lagging promotion, the cluster may stop or fork
// only if there was a moment when no replica could have put the lost rows back.
import { latin1FromBytes } from "../../base/bytes.ts";
import { JournalEngine } from "../../member/journal/journal-engine.ts";
import type { Position } from "../../member/journal/local-log.ts";
import { decodeRow, shortHash } from "../../member/journal/row.ts";
import type { History } from "../history.ts";
import type { SimDatabase } from "../journal/database.ts";
import { EMPTY_TABLES, lastSeq, rowAt, type Tables } from "../journal/tables.ts";
import type { Machine } from "../machine.ts";
import type { SimNetwork } from "../network.ts";

/** A replica counts as reachable once nothing has hindered it for this many election timeouts. */
const REACHABLE_ELECTIONS = 2;

export class DurableCheck {
  /** True once other rows have taken the place of acknowledged ones. The usual guarantees cannot hold from then on. */
  hasForked = false;
  readonly #history: History;
  readonly #database: SimDatabase;
  readonly #network: SimNetwork;
  #durable: Tables = EMPTY_TABLES;
  /** For each row that has ever been durable, its hash and that of the preceding row. */
  readonly #parents = new Map<bigint, bigint | undefined>();
  /** The hashes of the newest applied row with entries and of all rows before it, by number. */
  readonly #acknowledged = new Map<number, bigint>();
  #newest = -1;
  readonly #hinderedAt = new Map<Machine, number>();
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
    this.#noteDurable();
    if (this.hasForked) return;
    for (const machine of machines) {
      if (this.#isHindered(machine, machines)) this.#hinderedAt.set(machine, machine.clock.now());
      this.#noteApplied(machine);
    }
    const last = lastSeq(this.#durable);
    const wasShort = this.#isShort;
    this.#isShort = last < this.#newest;
    if (this.#isShort && !wasShort) this.#wasHopeless = false;
    if (this.#isShort || wasShort) this.#judgeLoss(machines, last);
    const [alarm] = this.#durable.alarms;
    if (alarm !== undefined && !this.#wasHopeless)
      this.#report(`${alarm.replica} has stopped the cluster: ${alarm.problem}`);
  }

  /** The running replicas that can see the fork: the database has another row in the place of one of theirs. */
  witnesses(machines: readonly Machine[]): Machine[] {
    return machines.filter((machine) => {
      const position = engineOf(machine)?.position;
      return position !== undefined && this.#contradicts(position);
    });
  }

  #judgeLoss(machines: readonly Machine[], last: number): void {
    const keepers = machines.filter((machine) => this.#canRestore(machine, machines, last));
    if (this.#isShort && keepers.length === 0) this.#wasHopeless = true;
    const seq = Math.min(last, this.#newest);
    const hash = this.#acknowledged.get(seq);
    this.hasForked = hash !== undefined && this.#contradicts({ seq, hash });
    if (this.hasForked && !this.#wasHopeless) this.#report(`row ${seq} was replaced, and a replica had it`);
    else if (!this.hasForked && !this.#isShort) this.#database.count("losses repaired");
  }

  #canRestore(machine: Machine, machines: readonly Machine[], last: number): boolean {
    const engine = engineOf(machine);
    if (engine === undefined || (engine.position?.seq ?? -1) < this.#newest) return false;
    const { sequence, keptRows } = engine.status;
    const calmMillis = machine.clock.now() - (this.#hinderedAt.get(machine) ?? 0);
    // A replica whose first registration was lost too is unknown to those that have rebuilt, so they cannot ask it.
    const isKnown = machines.every((other) => {
      const isRebuilding = (engineOf(other)?.status.sequence ?? -1) < Math.max(0, last - 1);
      return isRebuilding || other.memberIfAny!.replica.membership.member(machine.id) !== undefined;
    });
    const isReachable = calmMillis > REACHABLE_ELECTIONS * machine.memberOptions.electionMillis;
    return sequence - keptRows <= last && isReachable && isKnown && !this.#wasOverlooked(machine, machines);
  }

  /**
   * True if the newest row forks the history, and neither its writer nor the database knows of `machine`. That writer
   * can still look as if it were rebuilding, because it applies the last rows only after it has taken over.
   */
  #wasOverlooked(machine: Machine, machines: readonly Machine[]): boolean {
    const { rows, trimmed } = this.#durable;
    const newest = rows.at(-1);
    const hash = newest && this.#acknowledged.get(newest.seq);
    if (newest === undefined || hash === undefined || hash === shortHash(newest)) return false;
    const writerId = decodeRow(newest)?.writer;
    const writer = machines.find(({ id }) => id === writerId)?.memberIfAny;
    const url = machine.memberOptions.peerUrls[0]!;
    const isListed = trimmed.length > 0 || rows.some(({ body }) => latin1FromBytes(body).includes(url));
    return !isListed && writer !== undefined && writer.replica.membership.member(machine.id) === undefined;
  }

  #isHindered(machine: Machine, machines: readonly Machine[]): boolean {
    const network = this.#network;
    const { lossOneIn, delayMax } = network.conditions;
    if (!machine.up || machine.member.replica.stopped) return true;
    if (lossOneIn > 0 || network.limitsBandwidth || delayMax > machine.memberOptions.electionMillis / 4)
      return true;
    return machines.some(({ id }) => network.isCut(id, machine.id) || network.isCut(machine.id, id));
  }

  #contradicts({ seq, hash }: Position): boolean {
    const row = rowAt(this.#durable, seq);
    return row !== undefined && shortHash(row) !== hash;
  }

  #noteDurable(): void {
    const { durable } = this.#database.primary;
    if (durable === this.#durable) return;
    this.#durable = durable;
    const { rows } = durable;
    for (let at = rows.length - 1; at >= 0 && !this.#parents.has(shortHash(rows[at]!)); at--)
      this.#parents.set(shortHash(rows[at]!), at > 0 ? shortHash(rows[at - 1]!) : undefined);
  }

  #noteApplied(machine: Machine): void {
    const position = engineOf(machine)?.position;
    if (position === undefined || position.seq <= this.#newest) return;
    if (!this.#parents.has(position.hash)) {
      this.#report(`${machine.process} has applied row ${position.seq}, which no standby has had`);
      return;
    }
    let hash: bigint | undefined = position.hash;
    for (let seq = position.seq; seq > this.#newest && hash !== undefined; seq--) {
      this.#acknowledged.set(seq, hash);
      hash = this.#parents.get(hash);
    }
    this.#newest = position.seq;
  }

  #report(violation: string): void {
    if (!this.#hasReported) this.#history.violation(violation);
    this.#hasReported = true;
  }
}

function engineOf({ memberIfAny }: Machine): JournalEngine | undefined {
  const engine = memberIfAny?.replica.engine;
  return engine instanceof JournalEngine ? engine : undefined;
}
