// The writes of a chaos test, and the history that they must have made. Each write also creates a receipt, which is a
// key of its own. The receipts show which writes were applied, how often and in which order, so that the true history
// never comes from a watch.
import assert from "node:assert/strict";
import { errors } from "../../base/errors.ts";
import type { SeededRandom } from "../../sim/random.ts";
import type { ClientClock } from "../clock.ts";
import { type Client, LostError, op, RpcError } from "../index.ts";

export const DATA = "data/";
export const WRITE_KINDS = ["put", "txn", "stm"] as const;
const RECEIPTS = "receipts/";
const TOTAL = "total";
/** The client's default. */
const TIMEOUT_MILLIS = 10_000;

export type Change = { readonly type: "put" | "delete"; readonly key: string };
export type Write = {
  readonly kind: (typeof WRITE_KINDS)[number];
  readonly receipt: string;
  readonly changes: readonly Change[];
  outcome: "acknowledged" | "refused" | "unknown";
  /** The revision in the response. The client does not return that of an stm. */
  revision?: number;
};
/** A revision that changed keys below `DATA`. */
export type Step = {
  readonly revision: number;
  readonly changes: readonly Change[];
  /** The revision of the last put of each key that exists afterwards. */
  readonly state: ReadonlyMap<string, number>;
};

/** Faults may cause these errors, and no others. */
export function passing(error: unknown): undefined {
  if (!(error instanceof LostError || (error instanceof RpcError && error.temporary))) throw error;
}

export class Ledger {
  readonly #clock: ClientClock;
  readonly #random: SeededRandom;
  readonly #writes: Write[] = [];

  constructor(clock: ClientClock, random: SeededRandom) {
    this.#clock = clock;
    this.#random = random;
  }

  /** Makes one call. A put writes only its receipt, and the other kinds always change a key below `DATA`. */
  async write(client: Client, kind: Write["kind"], valueBytes = 1): Promise<Write> {
    const random = this.#random;
    const changes: Change[] = [
      { type: "put", key: `${DATA}kept/${random.below(3)}` },
      { type: random.pick(["put", "delete"]), key: `${DATA}other/${random.below(6)}` },
    ];
    const receipt = `${RECEIPTS}${this.#writes.length}`;
    const write: Write = { kind, receipt, changes: kind === "put" ? [] : changes, outcome: "unknown" };
    this.#writes.push(write);
    const deadline = this.#clock.now() + TIMEOUT_MILLIS;
    try {
      await send(client, write, new Uint8Array(valueBytes));
      write.outcome = "acknowledged";
    } catch (error) {
      passing(error);
      const failure = error as RpcError;
      // A client with a password renews its token for as long as the call has time.
      const isStale = failure.is(errors.invalidAuthToken) || failure.is(errors.authOldRevision);
      if (isStale && this.#clock.now() < deadline) throw error;
      if (failure.retryable) write.outcome = "refused";
    }
    return write;
  }

  /** Compares the receipts with what the client has reported. Returns the true history. */
  async check(client: Client): Promise<Step[]> {
    const listing = await client.list(RECEIPTS);
    const receipts = new Map(listing.map((entry) => [entry.key, entry]));
    const applied: (Write & { revision: number })[] = [];
    for (const write of this.#writes) {
      const { version = 0, modRevision = 0 } = receipts.get(write.receipt) ?? {};
      const allowed = { acknowledged: [1], refused: [0], unknown: [0, 1] }[write.outcome];
      assert.ok(allowed.includes(version), `applied ${version} times: ${JSON.stringify(write)}`);
      if (write.revision !== undefined) assert.equal(write.revision, modRevision, write.receipt);
      if (version > 0) applied.push({ ...write, revision: modRevision });
    }
    const total = await client.get(TOTAL, { revision: listing.revision }).json<number>();
    assert.equal(total, applied.filter(({ kind }) => kind === "stm").length, "an stm has lost an update");
    return historyOf(applied.sort((a, b) => a.revision - b.revision));
  }
}

async function send(client: Client, write: Write, value: Uint8Array): Promise<void> {
  const { kind, receipt, changes } = write;
  if (kind === "put") write.revision = (await client.put(receipt, "")).revision;
  else if (kind === "txn") {
    const operations = changes.map(({ type, key }) => (type === "put" ? op.put(key, value) : op.delete(key)));
    write.revision = (await client.txn({ success: [op.put(receipt, ""), ...operations] })).revision;
  } else {
    await client.stm(async (stm) => {
      stm.put(TOTAL, `${((await stm.get(TOTAL).json<number>()) ?? 0) + 1}`);
      stm.put(receipt, "");
      for (const { type, key } of changes) {
        if (type === "put") stm.put(key, value);
        else stm.delete(key);
      }
    });
  }
}

function historyOf(applied: readonly (Write & { revision: number })[]): Step[] {
  const steps: Step[] = [];
  const state = new Map<string, number>();
  for (const { revision, changes: requested } of applied) {
    const changes = requested.filter(({ type, key }) => type === "put" || state.has(key));
    for (const { type, key } of changes) {
      if (type === "put") state.set(key, revision);
      else state.delete(key);
    }
    if (changes.length > 0) steps.push({ revision, changes, state: new Map(state) });
  }
  return steps;
}
