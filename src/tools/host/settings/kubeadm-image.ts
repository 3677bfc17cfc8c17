// `kubeadm join` and `kubeadm upgrade` write a member's manifest from the ClusterConfiguration in the ConfigMap
// kubeadm-config, whatever the member runs now. These pure functions compare the two, for the switch and the doctor.
// Source: GetEtcdImage in cmd/kubeadm/app/images.
import { parseYaml } from "../../../config/yaml-text.ts";
import { decompressed } from "../compressed-object.ts";

/** The ConfigMap's key, below the API server's --etcd-prefix. */
export const KUBEADM_CONFIG_KEY = "configmaps/kube-system/kubeadm-config";
const DEFAULT_REPOSITORY = "registry.k8s.io";
/** In protobuf, the key of a map's entry and the tag of its value. */
const ENTRY = "\x0a\x14ClusterConfiguration\x12";

/** Without a tag, each version of kubeadm chooses its own etcd. */
export type ImageSettings = { readonly imageRepository: string; readonly imageTag?: string };

export type ClusterConfiguration = {
  readonly imageRepository?: string;
  readonly etcd?: { readonly local?: Partial<ImageSettings> | null; readonly external?: object | null };
};

/** Throws if the text is not a YAML map. */
export function parseConfiguration(text: string): ClusterConfiguration {
  const parsed = parseYaml(text);
  if (typeof parsed !== "object" || parsed === null) throw new Error("it has no ClusterConfiguration");
  return parsed;
}

/** The ClusterConfiguration in the stored ConfigMap. Undefined if that is encrypted, or not in protobuf. */
export function storedConfiguration(value: Uint8Array): ClusterConfiguration | undefined {
  const object = decompressed(value);
  if (!object?.includes(ENTRY)) return undefined;
  const rest = object.subarray(object.indexOf(ENTRY) + ENTRY.length);
  const start = rest.findIndex((byte) => byte < 0x80) + 1;
  const length = rest.subarray(0, start).reduceRight((sum, byte) => 128 * sum + (byte & 0x7f), 0);
  return parseConfiguration(rest.toString("utf8", start, start + length));
}

/** The image that kubeadm will use, without a tag if it chooses one. Undefined if kubeadm does not manage the members. */
export function configuredImage({ imageRepository, etcd }: ClusterConfiguration): string | undefined {
  if (etcd?.external) return undefined;
  const name = `${etcd?.local?.imageRepository || imageRepository || DEFAULT_REPOSITORY}/etcd`;
  return etcd?.local?.imageTag ? `${name}:${etcd.local.imageTag}` : name;
}

/** The settings that select an image. Undefined unless it is named etcd, and its tag is a version, as kubeadm requires. */
export function settingsFor(image: string): Required<ImageSettings> | undefined {
  const [, imageRepository, imageTag] =
    /^(.+)\/etcd:(v?\d+\.\d+\.\d[\w.-]*)$/.exec(image.split("@")[0]!) ?? [];
  return imageRepository === undefined ? undefined : { imageRepository, imageTag: imageTag! };
}

/** Whether kubeadm keeps the server that runs from the image `running`. Another release of it is a planned upgrade. */
export function keepsServer(configured: string, running: string, server: "cairn" | "etcd"): boolean {
  const [next, now] = [settingsFor(configured), settingsFor(running)];
  const namesCairn = next?.imageTag.includes("cairn") === true;
  if (server === "etcd") return !namesCairn && (!configured.includes("cairn") || running.includes("cairn"));
  if (next === undefined || next.imageRepository !== now?.imageRepository) return false;
  return namesCairn || next.imageTag === now.imageTag;
}
