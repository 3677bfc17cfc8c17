// The kinds of client that a lesson can start. work.ts runs them.
import type { ApiRequest } from "./api-client.ts";

export type Work =
  /** The ordinary client. Each of its writes has a key of its own, so it slows down, and finally stops. */
  | { readonly kind: "ledger"; readonly via: readonly string[] }
  | {
      readonly kind: "writes";
      readonly clients: number;
      readonly valueBytes: number;
      readonly keys: number;
      readonly prefix: string;
      /** Writes per second of all clients together, at most. */
      readonly rate: number;
      /** Ends after this many writes instead of compacting, for a fault that needs the history. */
      readonly total?: number;
      /** Members that the clients use; all by default. */
      readonly via?: readonly string[];
    }
  /** Reads everything below the prefix in one response, repeatedly. */
  | {
      readonly kind: "big-reads";
      readonly clients: number;
      readonly prefix: string;
      readonly via: readonly string[];
    }
  /** Watchers that stop reading after their first event. */
  | { readonly kind: "stalled-watchers"; readonly watchers: number; readonly prefix: string }
  | { readonly kind: "leases"; readonly perSecond: number; readonly ttlSeconds: number }
  /** Repeats a request to the API server. */
  | {
      readonly kind: "api-requests";
      readonly clients: number;
      readonly pauseMillis: number;
      readonly request: ApiRequest;
    }
  /** An admission webhook that allows everything. */
  | { readonly kind: "webhook" };

/** The name of the process of "big-reads", by which a learner finds it. */
export const READER = "report-job";
