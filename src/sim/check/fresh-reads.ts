// Checks the revision in each response of the KV service as it leaves. A linearizable request must see all that any voter
// had applied when the call began, which its read index covers, even if no client has learned of it yet. A serializable
// one must see all that the same member has served.
import {
  decodeRangeRequest,
  decodeResponseHeader,
  decodeTxnRequest,
} from "../../wire/generated/etcdserverpb.ts";
import type { History } from "../history.ts";
import type { Machine } from "../machine.ts";

const RANGE = "/etcdserverpb.KV/Range";
const TXN = "/etcdserverpb.KV/Txn";
const PATHS: ReadonlySet<string> = new Set([
  RANGE,
  TXN,
  "/etcdserverpb.KV/Put",
  "/etcdserverpb.KV/DeleteRange",
]);

export class FreshReads {
  readonly #history: Pick<History, "violation">;
  readonly #isJournal: boolean;
  /** The newest revision that each member has served. A replica on a journal promises that only for one process. */
  readonly #served = new Map<Machine | string, number>();
  #applied = 0;

  constructor(history: Pick<History, "violation">, isJournal: boolean) {
    this.#history = history;
    this.#isJournal = isJournal;
  }

  /** Call when the member has applied entries. */
  applied({ member: { replica } }: Machine): void {
    // A single voter reads without a read index, and its learner may apply an entry first.
    if (replica.membership.local?.isLearner === false)
      this.#applied = Math.max(this.#applied, replica.store.currentRevision);
  }

  calling(machine: Machine, path: string, request: Uint8Array): ((response: Uint8Array) => void) | undefined {
    if (!PATHS.has(path)) return undefined;
    const server = this.#isJournal ? machine.process : machine;
    const [applied, served] = [this.#applied, this.#served.get(server) ?? 0];
    return (response) => {
      // The header is the first field, and shorter than 128 bytes.
      const { revision } = decodeResponseHeader(response.subarray(2, 2 + response[1]!));
      const report = (reason: string): void =>
        this.#history.violation(
          `${machine.memberOptions.name} responds to ${path} at revision ${revision}, but ${reason}`,
        );
      if (revision < served) report(`had served revision ${served} before the call`);
      else if (revision < applied && !isSerializable(path, request))
        report(`revision ${applied} was applied before the call`);
      this.#served.set(server, Math.max(revision, this.#served.get(server) ?? 0));
    };
  }
}

function isSerializable(path: string, request: Uint8Array): boolean {
  if (path !== TXN) return path === RANGE && decodeRangeRequest(request).serializable;
  const { success, failure } = decodeTxnRequest(request);
  return [...success, ...failure].every(
    ({ request }) => request?.case === "requestRange" && request.value.serializable,
  );
}
