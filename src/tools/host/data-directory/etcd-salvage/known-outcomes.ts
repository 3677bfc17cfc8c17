// Finds the entries of etcd's WAL that a replay can repeat from a snapshot's own rows. The WAL has no outcomes, and the
// snapshot has only the last state of its leases, users, alarms and compaction. An entry that met an unknown earlier state
// of those may have failed, so it must never be replayed.
import type { LeaseId } from "../../../../base/brand.ts";
import { IdMap } from "../../../../base/client-maps.ts";
import { LEASE_TTL_SECONDS_MAX } from "../../../../core/lease/lessor.ts";
import type { Tables } from "../../../../member/checkpoint/tables.ts";
import type { BackendTables } from "../../../../storage/etcdfile/backend.ts";
import { changesRules, type Request, type Write } from "../../../../storage/etcdfile/logged-writes.ts";
import type { TxnRequest } from "../../../../wire/generated/etcdserverpb.ts";
import { ensureLease } from "./replays.ts";

/** A grant or a revocation. `exists` is undefined if an alarm or a missing permission may have refused it. */
type LeaseEvent = { readonly index: number; readonly id: LeaseId; readonly exists: boolean | undefined };

/** Takes consecutive entries, up to the snapshot's last one. */
export class KnownOutcomes {
  /** The last entry that changed the users or alarms, or else the one before the first. */
  ruled: number;
  /** The last entry whose outcome cannot be known. It is not below `ruled`. */
  lastUnknown: number;
  readonly #hasAlarm: boolean;
  readonly #hasAuth: boolean;
  #events: LeaseEvent[] = [];
  #exists = new IdMap<bigint, boolean | undefined>();
  /** The last put with a lease of which it was not known whether it existed. Without a later event, the snapshot shows that. */
  readonly #blindUses = new IdMap<bigint, number>();

  constructor({ alarms, authEnabled }: BackendTables, first: number) {
    this.#hasAlarm = alarms.length > 0;
    this.#hasAuth = authEnabled === true;
    this.ruled = this.lastUnknown = first - 1;
  }

  add(index: number, request: Request, writes: readonly Write[]): void {
    const { leaseGrant, leaseRevoke, txn } = request;
    if (changesRules(request)) {
      this.ruled = this.lastUnknown = index;
      [this.#events, this.#exists] = [[], new IdMap()];
    }
    if (txn !== undefined && readsRevision(txn)) this.lastUnknown = index;
    for (const { lease } of writes)
      if (lease && this.#exists.get(lease) === undefined) this.#blindUses.set(lease, index);
    if (leaseGrant !== undefined && leaseGrant.ttl <= LEASE_TTL_SECONDS_MAX)
      this.#addEvent({ index, id: leaseGrant.id as LeaseId, exists: this.#hasAlarm ? undefined : true });
    if (leaseRevoke !== undefined) {
      const exists = this.#hasAlarm || this.#hasAuth ? undefined : false;
      this.#addEvent({ index, id: leaseRevoke.id as LeaseId, exists });
    }
  }

  #addEvent(event: LeaseEvent): void {
    this.lastUnknown = Math.max(this.lastUnknown, this.#blindUses.get(event.id) ?? 0);
    this.#exists.set(event.id, event.exists);
    this.#events.push(event);
  }

  /** Sets the leases of the snapshot's tables back to the entry `index`, which must not be below `lastUnknown`. */
  rewindLeases(tables: Tables, index: number): void {
    const before = new IdMap<bigint, boolean | undefined>();
    for (const { index: at, id, exists } of this.#events) {
      if (at <= index) before.set(id, exists);
      else if (before.get(id) === false) tables.lessor.revoke(id);
      // No put uses a lease in an unknown state, and without keys its revocation writes nothing.
      else ensureLease(tables, id);
    }
  }
}

/** Such a transaction fails if that revision is compacted. */
function readsRevision({ success, failure }: TxnRequest): boolean {
  return [...success, ...failure].some(({ request }) =>
    request?.case === "requestTxn"
      ? readsRevision(request.value)
      : request?.case === "requestRange" && request.value.revision !== 0,
  );
}
