// Decides when the requests of a watch stream are served, and what "now" is for each. On a leader, a watch from now
// starts exactly after the entries that were announced when it arrived, because a follower may have acknowledged those.
// It must never start later, or it would miss a write that was sent after it.
import { copyBytes } from "../base/bytes.ts";
import { type AnnouncedParts, atAnnounced, trailsAnnounced } from "../member/requests/announced.ts";
import type { ServerCall } from "../ports/call.ts";
import { DecodeError } from "../wire/decode-error.ts";
import { decodeWatchRequest } from "../wire/generated/etcdserverpb.ts";
import { containCall } from "./pipeline.ts";

/** With more, all are served at once. Pausing the stream instead would hide when its later requests arrived. */
export const HELD_REQUESTS_MAX = 256;
/** Approximate memory of a held request without its bytes. */
const HELD_BYTES = 256;

type Parts = AnnouncedParts & { readonly store: { readonly currentRevision: number } };

/** A request, and the member's state at its arrival. */
type Held = {
  readonly bytes: Uint8Array;
  readonly term: number;
  /** The entry that it waits for; 0 if it only keeps its place in the order. */
  readonly index: number;
  readonly revision: number;
};

export class WatchRequests {
  readonly #parts: Parts;
  readonly #call: ServerCall;
  readonly #serve: (bytes: Uint8Array, revision: number) => void;
  /** Clients match responses to requests by their order, so no request overtakes a held one. */
  readonly #held: Held[] = [];
  #isWaiting = false;

  /** `serve` also gets the revision after which a watch from now starts. */
  constructor(parts: Parts, call: ServerCall, serve: (bytes: Uint8Array, revision: number) => void) {
    this.#parts = parts;
    this.#call = call;
    this.#serve = serve;
  }

  add(bytes: Uint8Array): void {
    const { engine, store } = this.#parts;
    const index =
      trailsAnnounced(this.#parts) && startsNow(bytes) ? (engine.raft?.earlyCommit.announced ?? 0) : 0;
    if (index === 0 && this.#held.length === 0) {
      this.#serve(bytes, store.currentRevision);
      return;
    }
    this.#held.push({ bytes: copyBytes(bytes), term: engine.term, index, revision: store.currentRevision });
    const fits = this.#call.keep(HELD_BYTES + bytes.length);
    this.#advance(fits && this.#held.length <= HELD_REQUESTS_MAX);
  }

  #advance(mayWait: boolean): void {
    const { engine, store, appliedWaits } = this.#parts;
    const applied = Math.max(engine.appliedIndex, appliedWaits.index);
    while (this.#held.length > 0 && !this.#call.done) {
      const { bytes, term, index, revision } = this.#held[0]!;
      if (mayWait && term === engine.term && index > applied) {
        this.#await(index);
        return;
      }
      this.#held.shift();
      this.#call.keep(-HELD_BYTES - bytes.length);
      // A new leader may have replaced the announced entries with writes that are newer than the request.
      const mayHaveNewer = term !== engine.term || applied > index;
      this.#serve(bytes, mayHaveNewer ? revision : store.currentRevision);
    }
  }

  #await(index: number): void {
    if (this.#isWaiting) return;
    this.#isWaiting = true;
    atAnnounced(this.#parts, index, (isApplied) => {
      this.#isWaiting = false;
      containCall(this.#call, () => this.#advance(isApplied));
    });
  }
}

function startsNow(bytes: Uint8Array): boolean {
  try {
    const { requestUnion } = decodeWatchRequest(bytes);
    return requestUnion?.case === "createRequest" && requestUnion.value.startRevision === 0;
  } catch (error) {
    if (error instanceof DecodeError) return false;
    throw error;
  }
}
