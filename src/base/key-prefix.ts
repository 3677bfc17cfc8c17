// The rule by which keys are grouped, for the fair queue and for the sizes by prefix. A prefix is one resource type of
// Kubernetes, below any --etcd-prefix. Any other key is grouped by its first directory, or by its first two if it begins
// with a slash. This runs for every revision, so it must not allocate.
import { latin1FromBytes } from "./bytes.ts";

/** Only this much of a key is read, so that a client cannot make the server store long names. */
export const PREFIX_BYTES_MAX = 128;
const DIRECTORIES_MAX = 7;
const SLASH = 0x2f;
const DOT = 0x2e;

/** A parent is a resource whose children are prefixes of their own. */
type Role = "root" | "resource" | "parent" | "child";

/** The resources need names only below an --etcd-prefix of several directories that does not end in /registry. */
const NAMES: Readonly<Record<Role, string>> = {
  root: "registry",
  resource: `pods events minions masterleases namespaces secrets configmaps serviceaccounts deployments replicasets
    statefulsets daemonsets controllers controllerrevisions jobs cronjobs endpointslices ingress networkpolicies
    persistentvolumes persistentvolumeclaims volumeattachments csinodes roles rolebindings clusterroles
    clusterrolebindings certificatesigningrequests horizontalpodautoscalers resourceclaims resourceslices`,
  parent: "leases services",
  // Leader election must not wait behind thousands of node leases. Tenants choose the names of the other namespaces.
  child: "kube-system kube-node-lease specs endpoints",
};

/** A collision only groups a key differently, which a client can also achieve with the name itself. */
export function mixByte(hash: number, byte: number): number {
  return (Math.imul(hash, 31) + byte) & 0x3fff_ffff;
}

const ROLES = new Map<number, Role>();
for (const [role, names] of Object.entries(NAMES))
  for (const name of names.split(/\s+/))
    ROLES.set(
      [...name].reduce((hash, letter) => mixByte(hash, letter.charCodeAt(0)), 0),
      role as Role,
    );

/** The length of the key's prefix, with its last slash; 0 if the key is in no directory. */
export function prefixLength(key: Uint8Array, keyLength: number = key.length): number {
  const end = Math.min(keyLength, PREFIX_BYTES_MAX);
  let length = 0;
  let before: Role | "group" | undefined;
  for (let at = 1, depth = 0; depth < DIRECTORIES_MAX; depth++) {
    let hash = 0;
    let hasDot = false;
    for (; at < end && key[at] !== SLASH; at++) {
      hash = mixByte(hash, key[at]!);
      hasDot ||= key[at] === DOT;
    }
    if (at++ >= end) break;
    if (key[0] !== SLASH) return at;
    const named = ROLES.get(hash);
    if (before === "parent") return named === "child" ? at : length;
    // A custom resource is stored below its group, which is a domain name.
    const role = depth === 0 && named !== "root" ? undefined : hasDot ? "group" : named;
    if (role === "root" || (before !== "group" && (role === "group" || role === "parent"))) before = role;
    else if (before !== undefined || role === "resource") return at;
    if (before !== undefined || depth < 2) length = at;
  }
  return length;
}

/** Such as `/registry/events/`, `/registry/example.com/reports/`, `jobs/` or the empty string; in Latin-1. */
export function prefixOf(key: Uint8Array): string {
  return latin1FromBytes(key.subarray(0, prefixLength(key)));
}

/** Whether the prefix holds Kubernetes' leases, on which node health and leader election depend. */
export function isLeasePrefix(prefix: string): boolean {
  return /.\/(?:masterleases|leases(?:\/kube-system|\/kube-node-lease)?)\/$/.test(prefix);
}

export function startsWith(key: Uint8Array, prefix: string, keyLength: number = key.length): boolean {
  if (keyLength < prefix.length) return false;
  // Prefixes mostly differ at their end.
  for (let at = prefix.length - 1; at >= 0; at--) if (key[at] !== prefix.charCodeAt(at)) return false;
  return true;
}
