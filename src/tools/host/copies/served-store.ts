// Reads what shows whether a running member serves a new store. A member that starts on an empty directory creates a new
// cluster, which its clients then fill with their own keys, so that every other check finds it healthy. It returns no
// key and no value.
import { existsSync } from "node:fs";
import { latin1FromBytes } from "../../../base/bytes.ts";
import { ZERO_BYTE } from "../../../base/key-range.ts";
import type { Bytes } from "../../../client/keys.ts";
import type { GetOptions } from "../../../client/services/kv.ts";
import type { ServiceClient } from "../../../client/services/service-client.ts";
import type { RangeResponse } from "../../../wire/generated/etcdserverpb.ts";
import { isAt } from "../settings/client-access.ts";
import { KUBEADM_CONFIG_KEY } from "../settings/kubeadm-image.ts";
import type { MemberFlags } from "../settings/member-settings.ts";
import { isCompacted } from "./cluster.ts";
import { type History, rowChecksum } from "./history.ts";
import { type KubernetesFacts, KubernetesRows } from "./kubernetes-rows.ts";

/** A fact that was not read is undefined. */
export type ServedStore = Pick<History, "keys" | "rows" | "kubernetes"> & {
  readonly revision: number;
  /** Whether the objects of `kubeadm init` exist. Only a node of kubeadm asks for them. */
  readonly hasKubeadmObjects?: boolean | undefined;
};

export type StoreQuestion = {
  /** The result of `kubeadmPrefix`. */
  readonly prefix: string | undefined;
  /** Reads what is needed to compare the store with a copy, as it always does if kubeadm's objects are missing. */
  readonly isCompared: boolean;
  readonly serializable: boolean;
  readonly timeoutMillis: number;
};

type Get = (key: Bytes, options: GetOptions) => Promise<RangeResponse>;

/** Other installers use kubeadm's manifests too, but only `kubeadm init` and `kubeadm join` write this file. */
const KUBELET_FLAGS = "/var/lib/kubelet/kubeadm-flags.env";
/**
 * A second kind of object is checked, because an installer may skip a phase of `kubeadm init`, or delete what it does
 * not need.
 */
const BINDINGS = "clusterrolebindings/kubeadm:";
const USUAL_PREFIX = "/registry/";
/** The inventory keeps as many of the oldest rows of each copy. */
const FIRST_ROWS_MAX = 8;

/**
 * The prefix of the API server's keys, if kubeadm has set up this node, and its API server uses the member with these
 * flags. `root` is the directory in which the machine's file system is mounted; "" = this one.
 */
export function kubeadmPrefix(
  member: MemberFlags,
  apiServer: Readonly<Record<string, string>> | undefined,
  root = "",
): string | undefined {
  const { "etcd-servers": servers = "", "etcd-prefix": prefix = USUAL_PREFIX } = apiServer ?? {};
  const isKubeadm = apiServer && isAt(member, servers.split(",")) && existsSync(root + KUBELET_FLAGS);
  return isKubeadm ? prefix.replace(/\/?$/, "/") : undefined;
}

/** Rejects with an RpcError if the member does not serve these reads. */
export async function readStore(
  client: ServiceClient,
  { prefix, isCompared, serializable, timeoutMillis }: StoreQuestion,
): Promise<ServedStore> {
  const get: Get = (key, options) => client.kv.get(key, { ...options, serializable, timeoutMillis });
  const names = prefix === undefined ? [] : [prefix + KUBEADM_CONFIG_KEY, prefix + BINDINGS];
  const own = await Promise.all(names.map((name) => get(name, { prefix: true, countOnly: true })));
  const hasKubeadmObjects = own.some(({ count }) => count > 0);
  if (hasKubeadmObjects && !isCompared) return { revision: own[0]!.header!.revision, hasKubeadmObjects };
  const all = await get(ZERO_BYTE, { fromKey: true, countOnly: true });
  const { revision } = all.header!;
  const kubernetes = await kubernetesFacts(get, prefix ?? USUAL_PREFIX);
  return {
    revision,
    keys: all.count,
    rows: await firstRows(get, revision),
    ...(kubernetes && { kubernetes }),
    ...(prefix !== undefined && { hasKubeadmObjects }),
  };
}

/** Undefined unless the namespace kube-system exists. The names of the nodes are not read. */
async function kubernetesFacts(get: Get, prefix: string): Promise<KubernetesFacts | undefined> {
  const rows = new KubernetesRows();
  for (const { key, value } of (await get(`${prefix}namespaces/kube-system`, {})).kvs) rows.add(key, value);
  const { kubernetes } = rows.result();
  const count = async (name: string): Promise<number> =>
    (await get(`${prefix}${name}/`, { prefix: true, countOnly: true })).count;
  return (
    kubernetes && {
      ...kubernetes,
      nodes: await count("minions"),
      namespaces: await count("namespaces"),
      pods: await count("pods"),
    }
  );
}

/**
 * A read does not show the order of the rows within a revision, so this stops at the first revision that is not a single
 * put. A watch would show it, but would make etcd read its whole history.
 */
async function firstRows(get: Get, last: number): Promise<Record<string, number>> {
  const rows: Record<string, number> = {};
  let before: string[] = [];
  for (let revision = 2; revision <= Math.min(last, FIRST_ROWS_MAX + 1); revision++) {
    const page = await get(ZERO_BYTE, { fromKey: true, revision, limit: FIRST_ROWS_MAX }).catch(
      (error: unknown) => {
        if (!isCompacted(error)) throw error;
      },
    );
    if (page === undefined || page.more) break;
    const keys = page.kvs.map(({ key }) => latin1FromBytes(key));
    const [put, second] = page.kvs.filter(({ modRevision }) => modRevision === revision);
    if (put === undefined || second !== undefined || before.some((key) => !keys.includes(key))) break;
    rows[`${revision}.0`] = rowChecksum(put.key, put.value);
    before = keys;
  }
  return rows;
}
