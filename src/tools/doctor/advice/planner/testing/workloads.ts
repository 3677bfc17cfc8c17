// What clients write during a life: plain keys, or objects in the encoding of kube-apiserver. The encoder is written
// from Kubernetes' generated.proto, and must never share code with the tools that read these objects.
import type { SeededRandom } from "../../../../../sim/random.ts";
import type { Change } from "./run.ts";

export type Workload = {
  /** The first writes to an empty store. */
  setUp(millis: number): Change[];
  /** The writes of a period that ends at this time. `keys` are those that exist. */
  period(keys: readonly string[], millis: number): Change[];
};

const hex = (random: SeededRandom, bytes: number): string => Buffer.from(random.bytes(bytes)).toString("hex");

/** A script may set up each new cluster, which then begins with the same rows as the one before. */
export function plainWorkload(random: SeededRandom): Workload {
  const script = random.once(3) ? ["schema", "mode", "limit"] : [];
  const counters = random.pick([0, 0, 1, 3]);
  return {
    setUp: () => script.map((name) => ({ key: `/config/${name}`, value: `the default ${name}` })),
    period(keys) {
      const left = [...keys];
      return Array.from({ length: random.between(3, 25) }, (): Change => {
        const [kind, value] = [random.below(10), `value-${hex(random, 12)}`];
        if (kind < counters) return { key: `/state/${kind}`, value };
        if (kind < 6 || left.length < 3) return { key: `/items/${hex(random, 4)}`, value };
        const key = left.splice(random.below(left.length), 1)[0]!;
        return kind < 9 ? { key, value } : { key };
      });
    },
  };
}

export function kubernetesWorkload(random: SeededRandom, nodes: readonly string[]): Workload {
  const put = (key: string, kind: string, millis: number, spec = ""): Change => {
    const [name = "", namespace = ""] = key.split("/").slice(1).reverse();
    const uid = [4, 2, 2, 2, 6].map((bytes) => hex(random, bytes)).join("-");
    const metadata = field(1, name) + field(3, namespace) + field(5, uid) + field(8, time(millis, 1000));
    const type = field(1, kind === "Lease" ? "coordination.k8s.io/v1" : "v1") + field(2, kind);
    const object = field(1, metadata) + field(2, spec);
    const value = `k8s\0${field(1, type)}${field(2, object)}${field(3, "")}${field(4, "")}`;
    return { key: `/registry/${key}`, value };
  };
  const leases = [...nodes.map((node) => `kube-node-lease/${node}`), "kube-system/kube-controller-manager"];
  const renewals = (millis: number): Change[] =>
    leases.map((name, at) => {
      const renewed = time(millis - 500 * (leases.length - at), 1);
      return put(
        `leases/${name}`,
        "Lease",
        millis - 86_400_000,
        field(1, name) + number(2, 40) + field(4, renewed),
      );
    });
  return {
    setUp: (millis) => [
      ...["kube-system", "kube-node-lease", "default"].map((name) =>
        put(`namespaces/${name}`, "Namespace", millis),
      ),
      ...nodes.map((node) => put(`minions/${node}`, "Node", millis)),
    ],
    period(keys, millis) {
      const pods = keys.filter((key) => key.startsWith("/registry/pods/"));
      const changes = (count: number, at: number): Change[] =>
        Array.from({ length: count }, () =>
          pods.length > 0 && random.once(3)
            ? { key: pods.splice(random.below(pods.length), 1)[0]! }
            : put(`pods/default/web-${hex(random, 4)}`, "Pod", at, field(10, random.pick(nodes))),
        );
      // Leases are renewed every few seconds, so few other writes follow the last renewal.
      return [
        ...changes(random.between(1, 10), millis - 20_000),
        ...renewals(millis - 10_000),
        ...renewals(millis),
        ...changes(random.pick([0, 0, 1, 2]), millis),
      ];
    },
  };
}

function varint(value: number): string {
  const low = value % 128;
  return value < 128
    ? String.fromCharCode(low)
    : String.fromCharCode(low + 128) + varint(Math.floor(value / 128));
}

const number = (id: number, value: number): string => varint(id * 8) + varint(value);
const field = (id: number, bytes: string): string => varint(id * 8 + 2) + varint(bytes.length) + bytes;

/** A Time has whole seconds, and a MicroTime also fractions. */
function time(millis: number, stepMillis: number): string {
  const rounded = millis - (millis % stepMillis);
  return number(1, Math.floor(rounded / 1000)) + number(2, (rounded % 1000) * 1e6);
}
