// The leader's side of the journal: it appends one row at a time, and sends each acknowledged row to the other replicas.
// The row number provides fencing: the replica that commits the next row with a higher epoch is the leader.
import type { MemberId } from "../../base/brand.ts";
import { EMPTY } from "../../base/bytes.ts";
import { hexId } from "../../core/cluster/ids.ts";
import { EntryType, NONE } from "../../core/raft/message.ts";
import type { Journal } from "../../ports/journal.ts";
import type { ReadRounds } from "../consensus/read-rounds.ts";
import type { Replica } from "../replica.ts";
import type { Chain } from "./chain.ts";
import type { DatabaseHealth } from "./database-health.ts";
import type { JournalMessage } from "./messages.ts";
import type { ProposalQueue } from "./proposal-queue.ts";
import type { Registry } from "./registry.ts";
import { type Hasher, nextRow, type Row } from "./row.ts";
import { Tenure } from "./tenure.ts";

type Parts = {
  readonly replica: Pick<Replica, "localId" | "clock" | "logger" | "stopped">;
  readonly journal: Pick<Journal, "append">;
  readonly marks: { readonly own: bigint };
  readonly hasher: Hasher;
  readonly registry: Registry;
  readonly chain: Chain;
  readonly health: DatabaseHealth;
  readonly queue: ProposalQueue;
  readonly reads: ReadRounds;
  readonly local: { readonly appliedIndex: number };
  readonly send: (to: MemberId, message: JournalMessage) => void;
  /** Called for a replica that a row of this leader has registered. */
  readonly onJoined: (id: MemberId) => void;
  readonly onProved: (isProved: boolean) => void;
  readonly onProgressed: () => void;
  readonly onRoleChanged: () => void;
};

export class JournalWriter {
  /** Defined while this process believes that it is the leader. */
  tenure: Tenure | undefined;
  readonly #parts: Parts;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** Tries to become the leader, with a row after `tail`: the rows that the database has after `head`. */
  async takeOver(head: Row, tail: readonly Row[]): Promise<void> {
    const { replica, marks, hasher, registry, onRoleChanged } = this.#parts;
    const { localId: writer, clock, logger } = replica;
    const newest = tail.at(-1) ?? head;
    const epoch = newest.epoch + 1;
    const entries = [registry.registration() ?? { type: EntryType.Normal, data: EMPTY }];
    const content = { epoch, writer, mark: marks.own, acknowledged: head.seq, successor: NONE, entries };
    const rows = [...tail, nextRow(newest, content, hasher)];
    const tenure = new Tenure(clock.now(), hasher);
    if (!(await this.#commit(head, rows))) return;
    logger.info("became the leader of the journal", { "local-member-id": hexId(writer), epoch });
    this.tenure = tenure;
    this.#acknowledged(tenure, rows);
    onRoleChanged();
  }

  async append(tenure: Tenure, head: Row): Promise<void> {
    const { replica, queue, reads, local, send } = this.#parts;
    const rows = tenure.offer(head, () => queue.takeBatch());
    // An append only confirms the reads that arrived before it started.
    const rounds = [...tenure.reads];
    const sentAt = replica.clock.now();
    if (!(await this.#commit(head, rows)) || this.tenure !== tenure) return;
    tenure.committed(sentAt);
    this.#acknowledged(tenure, rows);
    const index = local.appliedIndex;
    for (const [from, context] of rounds) {
      if (tenure.reads.get(from) === context) tenure.reads.delete(from);
      if (from === replica.localId) reads.received({ index, requestContext: context }, index);
      else send(from, { kind: "read response", round: context, readIndex: index });
    }
    if (rows.at(-1)!.successor !== NONE) this.stepDown();
  }

  /** Suspends lease expiry until the next row is acknowledged. All leases are extended at that point. */
  doubt(): void {
    if (this.tenure === undefined || this.tenure.isInDoubt) return;
    this.tenure.isInDoubt = true;
    this.#parts.queue.dropLeaderOnly();
    this.#parts.onProved(false);
  }

  stepDown(): void {
    if (this.tenure === undefined) return;
    const { replica, queue, onRoleChanged } = this.#parts;
    this.tenure = undefined;
    queue.dropLeaderOnly();
    replica.logger.info("no longer the leader of the journal", { "local-member-id": hexId(replica.localId) });
    onRoleChanged();
  }

  /** Appends the last of `rows`, which follow `head`. Returns true if they are durable and not yet applied. */
  async #commit(head: Row, rows: readonly Row[]): Promise<boolean> {
    const { journal, health, chain } = this.#parts;
    const appending = journal.append(rows.at(-1)!, (rows.at(-2) ?? head).hash);
    return (await health.watch("append", appending)) === "committed" && chain.head === head;
  }

  #acknowledged(tenure: Tenure, rows: readonly Row[]): void {
    const { replica, registry, chain, send, onJoined, onProved, onProgressed } = this.#parts;
    const followers = registry.others;
    for (const { id } of followers) for (const row of rows) send(id, { kind: "row", row });
    chain.committed(rows);
    if (replica.stopped) return;
    for (const { id } of registry.others) if (!followers.some((known) => known.id === id)) onJoined(id);
    const wasInDoubt = tenure.isInDoubt;
    tenure.isInDoubt = false;
    if (wasInDoubt) onProved(true);
    onProgressed();
  }
}
