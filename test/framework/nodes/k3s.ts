// Runs the real server of k3s on a node of a rig, under systemd as its installer would, but without its agent.
import { realpathSync } from "node:fs";
import { stringify } from "yaml";
import { documented } from "../documented.ts";
import { realPeer } from "../peers/go-programs.ts";
import type { NodeName } from "./layout.ts";
import type { Nodes } from "./nodes.ts";

export const K3S_SETTINGS = "/etc/rancher/k3s/config.yaml";
export const K3S_KUBECONFIG = "/etc/rancher/k3s/k3s.yaml";
export const K3S_DATA = "/var/lib/rancher/k3s/server";

export type K3sSettings = Readonly<Record<string, unknown>>;

const UNIT = `[Unit]
Description=Lightweight Kubernetes
[Service]
Type=notify
Environment=PATH=/usr/local/bin:/usr/sbin:/usr/bin:/opt/cni/bin
ExecStart=/usr/local/bin/k3s server
KillMode=process
LimitNOFILE=1048576
TimeoutStartSec=0
Restart=always
RestartSec=5s
[Install]
WantedBy=multi-user.target
`;
/** This build has no agent's programs, and no manifests. */
const WITHOUT_AGENT = {
  "disable-agent": true,
  "egress-selector-mode": "disabled",
  "disable-helm-controller": true,
  disable: ["servicelb"],
};

/** Replaces the node's kubelet by k3s, and waits until it serves. Root's ~/.kube/config is a copy of its kubeconfig. */
export async function installK3s(nodes: Nodes, node: NodeName, settings: K3sSettings): Promise<void> {
  await nodes.write(node, "/etc/systemd/system/k3s.service", UNIT);
  await configureK3s(nodes, node, settings);
  await nodes.on(
    node,
    `systemctl disable --now kubelet containerd 2>&1; rm -r /etc/systemd/system/{kubelet,containerd}.service* .kube/config
    ln -s '/host${realpathSync(await realPeer("k3s"))}' /usr/local/bin/k3s; mkdir -p ${K3S_DATA}/manifests
    systemctl daemon-reload; systemctl enable k3s 2>&1; systemctl start --no-block k3s`,
  );
  await waitForK3s(nodes, node);
  await nodes.on(node, `cp ${K3S_KUBECONFIG} .kube/config`);
}

export function configureK3s(nodes: Nodes, node: NodeName, settings: K3sSettings): Promise<void> {
  return nodes.write(node, K3S_SETTINGS, stringify({ ...WITHOUT_AGENT, ...settings }));
}

export async function waitForK3s(nodes: Nodes, node: NodeName): Promise<void> {
  await nodes.until(
    node,
    `systemctl is-active k3s; kubectl --kubeconfig=${K3S_KUBECONFIG} get --raw /readyz`,
  );
}

/** Runs Cairn under systemd with TLS, with the commands of docs/install.md. Returns that page's settings for k3s. */
export async function installDatastore(nodes: Nodes, node: NodeName): Promise<K3sSettings> {
  const page = (heading: string, language: string): string =>
    documented("install.md", heading, language).replaceAll("10.0.0.1", nodes.address(node));
  const [user, ...unit] = page("systemd", "sh").trim().split("\n");
  await nodes.write(node, "/etc/default/etcd", page("systemd", "ini"));
  // The last line checks the member without TLS.
  const commands = [user, page("systemd", "console").replaceAll("$ ", ""), ...unit.slice(0, -1)];
  await nodes.on(node, `cd /shared/release/deploy\n${commands.join("\n")}`);
  return Object.fromEntries(
    [...page("k3s", "sh").matchAll(/--([\w-]+)=(\S+)/g)].map(([, name, value]) => [name, value]),
  );
}
