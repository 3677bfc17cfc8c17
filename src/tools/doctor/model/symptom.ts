// A symptom is what a client would notice: a request that fails or is slow, or members that disagree. A cluster with
// a symptom never counts as healthy, even if no finding explains it.

/** Where a slow request spends its time. The last five are the parts of "etcd". */
export type Part =
  | "kubeconfig"
  | "lookup"
  | "address"
  | "authentication"
  | "queue"
  | "admission"
  | "apiserver"
  | "etcd"
  | "waiting"
  | "network"
  | "fsync"
  | "apply"
  | "cpu";

export const ETCD_PARTS: readonly Part[] = ["waiting", "network", "fsync", "apply", "cpu"];

/**
 * What a failed request points to: a part in which it may have timed out, an outage of etcd or of the API server,
 * members that disagree, a full database, or a resource whose objects cannot be listed.
 */
export type Aspect = Part | "outage" | "api-outage" | "split" | "space" | "objects";

/** The most severe first. */
export const SYMPTOM_KINDS = ["split", "failed", "slow"] as const;

export type Symptom = {
  readonly kind: (typeof SYMPTOM_KINDS)[number];
  /** The member, or "the API server". Absent if the whole cluster is affected. */
  readonly subject?: string;
  /** With the measured value: "linearizable reads from b take 1.2 s". */
  readonly summary: string;
  /** Empty for a slow request. */
  readonly aspects: readonly Aspect[];
  /** Where the request has spent its time. The portions add up to its duration. Empty if it was not slow. */
  readonly portions: readonly Portion[];
};

export type Portion = {
  readonly part: Part;
  /** The member, webhook or priority level at which the time is spent. */
  readonly subject?: string;
  readonly seconds: number;
};

/** The time of one part, or of all. */
export function totalSeconds(portions: readonly Portion[], part?: Part): number {
  return portions.reduce((sum, one) => sum + (part === undefined || one.part === part ? one.seconds : 0), 0);
}

const LABELS: Readonly<Record<Part, readonly [alone: string, beforeSubject: string]>> = {
  kubeconfig: ["your kubeconfig", "kubeconfig"],
  lookup: ["name lookup", "name lookup of"],
  address: ["connecting", "connecting to"],
  authentication: ["authentication", "waiting for"],
  queue: ["API server queue", "API server queue"],
  admission: ["admission", "webhook"],
  apiserver: ["API server", "API server"],
  etcd: ["etcd", "on the way to etcd on"],
  waiting: ["waiting in etcd", "waiting in etcd on"],
  network: ["network", "network of"],
  fsync: ["fsync", "fsync on"],
  apply: ["apply", "apply on"],
  cpu: ["waiting for CPU", "waiting for CPU on"],
};

export function portionLabel({ part, subject }: Portion): string {
  return subject === undefined ? LABELS[part][0] : `${LABELS[part][1]} ${subject}`;
}
