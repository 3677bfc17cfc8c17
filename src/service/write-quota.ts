// Asks the quotas about a write on behalf of its caller. The reserve and the prefix quotas treat an update differently
// from a new key, and they are checked before the permissions, as etcd's quota is. Their verdict must never depend on a
// key that the caller may not read.
import { EMPTY } from "../base/bytes.ts";
import { type EtcdError, errors } from "../base/errors.ts";
import { mayPut, mayRunTxn } from "../core/apply/permitted.ts";
import type { Write } from "../core/apply/put-effect.ts";
import { NO_SLOT } from "../core/mvcc/contract.ts";
import type { Replica } from "../member/replica.ts";
import type { Callers } from "../member/requests/callers.ts";
import type { AlarmRaiser } from "../member/upkeep/alarm-raiser.ts";
import type { Caller, ServerCall } from "../ports/call.ts";

/**
 * The keys of a lease can change before the write is applied, so they must not exempt it from a quota. A change of
 * roles cannot do that, because it outdates the write's auth revision.
 */
const NO_LEASES = { lookup: () => undefined };

export type QuotaParts = {
  readonly replica: Pick<Replica, "applyContext" | "store">;
  readonly callers: Pick<Callers, "needed" | "of">;
  readonly alarms: Pick<AlarmRaiser, "admits" | "admitsBelowQuota">;
};

/** etcd's quota check, before anything is proposed. Raises the NOSPACE alarm if the quota is exceeded. */
export function checkQuota(
  parts: QuotaParts,
  call: ServerCall,
  cost: number,
  write: Write,
): EtcdError | undefined {
  const isAdmitted = parts.callers.needed
    ? admitsFor(parts, parts.callers.of(call), cost, write)
    : parts.alarms.admits(cost, write);
  return isAdmitted ? undefined : errors.noSpace;
}

function admitsFor({ replica, alarms }: QuotaParts, caller: Caller, cost: number, write: Write): boolean {
  if (cost === 0) return true;
  const { access } = replica.applyContext;
  const context = { access, lessor: NO_LEASES };
  const forbidden = "compare" in write ? mayRunTxn(context, caller, write) : mayPut(context, caller, write);
  if (forbidden !== undefined) return alarms.admitsBelowQuota(cost);
  const { store } = replica;
  const hides = (key: Uint8Array): boolean => access.mayRead(caller, key, EMPTY) !== undefined;
  // A put of a key that the caller may write but not read counts as a put of a new key.
  return alarms.admits(cost, write, {
    currentRevision: store.currentRevision,
    hides,
    find: (key, revision) => (hides(key) ? NO_SLOT : store.find(key, revision)),
    valueLengthOf: (slot) => store.valueLengthOf(slot),
  });
}
