// One error of kubectl, client-go, Go's networking, the API server or etcd, with the hop at which it arises. A row must
// never name a cause that its text does not prove: that is left to its measurement.
import type { Step } from "../../model/finding.ts";
import type { Observation } from "../../model/observation.ts";

/**
 * The hops of a request from kubectl to the disk. "process" is the API server itself, and "request" is its validation and
 * built-in admission. Only some requests make it call an aggregated API server or a kubelet.
 */
export const HOP_LABELS = {
  command: "command",
  kubeconfig: "kubeconfig",
  lookup: "name lookup",
  address: "address",
  process: "API server",
  authentication: "authentication",
  queue: "queue",
  authorization: "authorization",
  aggregation: "aggregated API",
  request: "validation",
  webhooks: "webhooks",
  kubelet: "kubelet",
  storage: "storage layer",
  etcd: "etcd",
  disk: "disk",
} as const;
export type Hop = keyof typeof HOP_LABELS;
export const HOPS = Object.keys(HOP_LABELS) as readonly Hop[];

/** The named groups of a row's pattern. They come from untrusted text, and must be quoted in commands. */
export type Captures = Readonly<Record<string, string | undefined>>;

export type Cause = {
  /** A clause without a full stop, as in an occurrence. */
  readonly summary: string;
  /** Repairs first, then any bypass. */
  readonly fix: readonly Step[];
};

export type ErrorRow = {
  readonly pattern: Pick<RegExp, "exec">;
  /** Undefined if the text alone does not tell, as for a timeout. */
  readonly hop: Hop | undefined;
  /** In plain words, as a clause without a full stop. */
  readonly meaning: string;
  /** The one measurement that tells the causes apart. */
  readonly measurement: (captures: Captures) => Step;
  /** Returns the cause if the text or the doctor's measurement proves it. Otherwise a finding at the hop may name it. */
  readonly cause?: (captures: Captures, observation: Observation) => Cause | undefined;
};

/** Builds a row. A string as `cause` is the repair of an error whose meaning is already its cause. */
export function errorRow(
  [hop, meaning]: readonly [Hop | undefined, string],
  pattern: ErrorRow["pattern"],
  measurement: Step | ErrorRow["measurement"],
  cause?: string | ErrorRow["cause"],
): ErrorRow {
  return {
    pattern,
    hop,
    meaning,
    measurement: typeof measurement === "function" ? measurement : () => measurement,
    ...(cause && {
      cause: typeof cause === "string" ? () => ({ summary: meaning, fix: [{ text: cause }] }) : cause,
    }),
  };
}
