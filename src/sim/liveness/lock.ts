// A lock that is held when the faults begin, with a waiting client on every member. After all of them have left, the
// next client must get it. A client that a member has refused does not clean up, because that is the member's duty.
import { latin1ToBytes } from "../../base/bytes.ts";
import { SENT_AWAY_WITH_KEY } from "../../base/errors.ts";
import { encodeTxnRequest } from "../../wire/generated/etcdserverpb.ts";
import { encodeLockRequest } from "../../wire/generated/v3lockpb.ts";
import { deleteRequest, op } from "../client.ts";
import { callAny, type Endpoint, isRefusal } from "./endpoint.ts";
import { grant } from "./leases.ts";
import { HUNG_MILLIS } from "./plan.ts";

const LOCK = "/v3lockpb.Lock/Lock";
const NAME = "lock";
/** No session expires within a history. */
const SESSION_SECONDS = 3600;

export class ContendedLock {
  /** The leases of the clients that must delete their own keys. */
  readonly #sessions = new Set<bigint>();
  #lastSession = 0n;

  /** `cleansUp` says whether the proposals of a member are sure to reach a leader. */
  async contend(endpoints: readonly Endpoint[], cleansUp: (member: number) => boolean): Promise<void> {
    this.#lastSession = await grant(endpoints, SESSION_SECONDS);
    const holder = await grant(endpoints, SESSION_SECONDS);
    this.#sessions.add(holder);
    await callAny(endpoints, LOCK, lockRequest(holder));
    for (const [member, endpoint] of endpoints.entries()) {
      const lease = await grant(endpoints, SESSION_SECONDS);
      this.#sessions.add(lease);
      void endpoint.call(LOCK, lockRequest(lease), HUNG_MILLIS).then(({ error }) => {
        if ((isRefusal(error) || error === SENT_AWAY_WITH_KEY) && cleansUp(member))
          this.#sessions.delete(lease);
      });
    }
  }

  async release(endpoints: readonly Endpoint[]): Promise<void> {
    const success = [...this.#sessions].map((lease) =>
      op.delete(deleteRequest(`${NAME}/${lease.toString(16)}`)),
    );
    await callAny(endpoints, "/etcdserverpb.KV/Txn", encodeTxnRequest({ compare: [], success, failure: [] }));
  }

  async acquire(endpoints: readonly Endpoint[]): Promise<void> {
    await callAny(endpoints, LOCK, lockRequest(this.#lastSession));
  }
}

function lockRequest(lease: bigint): Uint8Array {
  return encodeLockRequest({ name: latin1ToBytes(NAME), lease });
}
