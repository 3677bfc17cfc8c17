// Recognizes a Kubernetes cluster in the rows of a copy. An object that is encrypted or malformed only counts as a key.
import { latin1FromBytes } from "../../../base/bytes.ts";
import { fieldOf, findField, UID } from "../kubernetes-object.ts";

export type KubernetesFacts = {
  /** The UID of the namespace kube-system, which a cluster keeps for life, and when that was created. */
  readonly uid?: string | undefined;
  readonly created?: string | undefined;
  /** The first few, sorted. */
  readonly nodeNames: readonly string[];
  readonly nodes: number;
  readonly namespaces: number;
  readonly pods: number;
};

/** The prefix is /registry, unless --etcd-prefix changes it. */
const KEY = /^\/[^/]+\/(minions|namespaces|pods|leases)\/(.+)$/;
const NODE_NAMES_MAX = 5;
/** Field numbers, from the envelope runtime.Unknown down (k8s.io/apimachinery and k8s.io/api, generated.proto). */
const CREATION_TIME = [2, 1, 8];
const RENEW_TIME = [2, 2, 4];
const SECONDS_TAG = 1 << 3;
const NANOS_TAG = 2 << 3;

export class KubernetesRows {
  readonly #names = { minions: new Set<string>(), namespaces: new Set<string>(), pods: new Set<string>() };
  #system: Pick<KubernetesFacts, "uid" | "created"> = {};
  #renewedAt: string | undefined;

  /** Call with each row in the order of revisions. A deletion has no value. */
  add(key: Uint8Array, value: Uint8Array | undefined): void {
    const [, kind, name = ""] = KEY.exec(latin1FromBytes(key)) ?? [];
    // The last renewal counts, and not the highest time, which one node with a wrong clock would set for good.
    if (kind === "leases") this.#renewedAt = timeIn(fieldOf(value, RENEW_TIME)) ?? this.#renewedAt;
    else if (kind !== undefined) this.#names[kind as "pods"][value === undefined ? "delete" : "add"](name);
    if (kind !== "namespaces" || name !== "kube-system") return;
    const uid = fieldOf(value, UID);
    if (uid?.length)
      this.#system = { uid: latin1FromBytes(uid), created: timeIn(fieldOf(value, CREATION_TIME)) };
  }

  /** Empty unless the rows have a namespace. */
  result(): { active?: string | undefined; kubernetes?: KubernetesFacts } {
    const { minions, namespaces, pods } = this.#names;
    if (namespaces.size === 0) return {};
    const nodeNames = [...minions].sort().slice(0, NODE_NAMES_MAX);
    const counts = { nodes: minions.size, namespaces: namespaces.size, pods: pods.size };
    return { active: this.#renewedAt, kubernetes: { ...this.#system, nodeNames, ...counts } };
  }
}

function timeIn(message: Uint8Array | undefined): string | undefined {
  const number = (tag: number) =>
    message && findField(message, tag, (reader) => Number(reader.int64Bigint()));
  const time = new Date(1000 * (number(SECONDS_TAG) ?? Number.NaN) + (number(NANOS_TAG) ?? 0) / 1e6);
  return time.getTime() > 0 && time.getUTCFullYear() < 10_000 ? time.toISOString() : undefined;
}
