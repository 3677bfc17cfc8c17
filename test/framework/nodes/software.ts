// The pinned programs that the nodes run. They are kept in the cache and are never
// installed on the host, where containerd's package would start a daemon.
import { join } from "node:path";
import { CAIRN_VERSION, SERVER_VERSION } from "../../../src/base/version.ts";
import { realPeer } from "../peers/go-programs.ts";
import { buildClient, type ClientProgram } from "../process/client-program.ts";
import { mustRun } from "../process/command.ts";
import type { Registry } from "./images.ts";

export const KUBERNETES_VERSION = "v1.34.3";
/** The minor version before it, from which a cluster is upgraded. */
export const EARLIER_KUBERNETES_VERSION = "v1.33.4";
/** The names that docs/install.md uses. */
export const CAIRN_REPOSITORY = "registry.example/cairn";
export const CAIRN_TAG = `${SERVER_VERSION}-cairn.${CAIRN_VERSION}`;
/** The tag of real etcd 3.7. kubeadm's default tag has etcd 3.6. */
export const ETCD_TAG = `${SERVER_VERSION}-0`;
/** The tag that Kubernetes 1.32.0 installs. */
export const OLD_ETCD_TAG = "3.5.16-0";

const KUBERNETES: ClientProgram = {
  folder: "nodes",
  build: "micromamba create -y -q -p ./env -f environment.yml",
  run: [],
};
export const CONTAINERD: ClientProgram = {
  folder: "containerd",
  build:
    'rm -f *.deb; apt-get download $(cat packages.txt); for file in *.deb; do dpkg --extract "$file" .; done; rm *.deb',
  run: [],
};

const NFT = "/usr/sbin/nft";

export interface Software {
  /** The directory with kubeadm, the kubelet, Kubernetes' servers, kubectl, helm and CoreDNS. */
  readonly kubernetes: string;
  /** The root of the unpacked packages of containerd and the CNI plugins. */
  readonly containerd: string;
  readonly crictl: string;
}

export async function fetchSoftware(): Promise<Software> {
  const [kubernetes, containerd, crictl] = await Promise.all([
    buildClient(KUBERNETES),
    buildClient(CONTAINERD),
    realPeer("crictl"),
  ]);
  return { kubernetes: join(kubernetes, "env/bin"), containerd, crictl };
}

/** Adds every image that the kubeadm in the directory `kubernetes` pulls by default. */
async function addDefaultImages(
  registry: Registry,
  kubernetes: string,
  version: string,
  etcd: Record<string, string>,
): Promise<void> {
  const special: Record<string, Record<string, string>> = {
    pause: { pause: await realPeer("pause") },
    etcd,
    coredns: { coredns: join((await fetchSoftware()).kubernetes, "coredns") },
    "kube-proxy": { "kube-proxy": join(kubernetes, "kube-proxy"), nft: NFT },
  };
  const list = ["config", "images", "list", `--kubernetes-version=${version}`];
  for (const line of (await mustRun([join(kubernetes, "kubeadm"), ...list])).trim().split("\n")) {
    const image = line.slice(line.indexOf("/") + 1);
    const name = image.split(/[/:]/).at(-2)!;
    await registry.addPrograms(image, special[name] ?? { [name]: join(kubernetes, name) });
  }
}

/** Adds the images of the earlier Kubernetes, and returns the directory with its programs. */
export async function addEarlierKubernetes(registry: Registry): Promise<string> {
  const programs = join(await buildClient({ ...KUBERNETES, folder: "nodes-earlier" }), "env/bin");
  await addDefaultImages(registry, programs, EARLIER_KUBERNETES_VERSION, {
    etcd: await realPeer("etcd-3.5"),
  });
  return programs;
}

/** Adds every image that kubeadm pulls by default, and real etcd 3.7. */
export async function addKubernetesImages(registry: Registry, { kubernetes }: Software): Promise<void> {
  const etcdctl = await realPeer("etcdctl");
  const usual = { etcd: await realPeer("etcd-3.6"), etcdctl, etcdutl: await realPeer("etcdutl-3.6") };
  await addDefaultImages(registry, kubernetes, KUBERNETES_VERSION, usual);
  const etcd = { etcd: await realPeer("etcd"), etcdctl, etcdutl: await realPeer("etcdutl") };
  await registry.addPrograms(`etcd:${ETCD_TAG}`, etcd);
}

/** Only the clusters that use this image build its programs. */
export async function addOldEtcdImage(registry: Registry): Promise<void> {
  await registry.addPrograms(`etcd:${OLD_ETCD_TAG}`, {
    etcd: await realPeer("etcd-3.5.16"),
    etcdctl: await realPeer("etcdctl-3.5.16"),
    etcdutl: await realPeer("etcdutl-3.5.16"),
  });
}
