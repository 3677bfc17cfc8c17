// A real load balancer for a rig's API servers, as kubeadm's guide sets it up: HAProxy on each control-plane node, behind
// a virtual address that keepalived moves between them. Both run from Debian's packages and units.
import { realpathSync } from "node:fs";
import { buildClient } from "../process/client-program.ts";
import { API_PORT, type NodeName, numberOf } from "./layout.ts";
import type { Nodes } from "./nodes.ts";
import { CONTAINERD } from "./software.ts";

export const VIRTUAL_ADDRESS = "10.77.0.100";
export const API_NAME = "api.cluster.test";
export const BALANCER_PORT = 8443;
export const BALANCED_ENDPOINT = `${API_NAME}:${BALANCER_PORT}`;

export async function installBalancer(nodes: Nodes, names: readonly NodeName[]): Promise<void> {
  // A node sees the host's root file system at /host.
  const packages = `/host${realpathSync(await fetchBalancer())}`;
  const libraries = ["usr/lib/x86_64-linux-gnu", "lib/x86_64-linux-gnu", "usr/lib"]
    .map((dir) => `${packages}/${dir}`)
    .join(":");
  const servers = names.map((name) => `  server ${name} ${nodes.address(name)}:${API_PORT} check\n`);
  const haproxy = `defaults
  mode tcp
  timeout connect 5s
  timeout client 1h
  timeout server 1h
listen apiserver
  bind :${BALANCER_PORT}
  balance roundrobin
  default-server inter 1s fall 3 rise 1
${servers.join("")}`;
  for (const node of names) {
    const keepalived = `vrrp_instance api {
  interface eth0
  virtual_router_id 51
  priority ${200 - numberOf(node)}
  virtual_ipaddress {
    ${VIRTUAL_ADDRESS}
  }
}
`;
    await nodes.write(node, "/etc/haproxy/haproxy.cfg", haproxy);
    await nodes.write(node, "/etc/keepalived/keepalived.conf", keepalived);
    await nodes.on(
      node,
      `echo '${VIRTUAL_ADDRESS} ${API_NAME}' >> /etc/hosts
      for name in haproxy keepalived; do
        ln -sf ${packages}/usr/sbin/$name /usr/sbin/
        sed '/^BindReadOnlyPaths/d; /^\\[Service/a Environment=LD_LIBRARY_PATH=${libraries}' \\
          ${packages}/lib/systemd/system/$name.service > /etc/systemd/system/$name.service
      done
      systemctl enable --now haproxy keepalived 2>&1`,
    );
  }
  await nodes.until(names[0]!, `: < /dev/tcp/${API_NAME}/${BALANCER_PORT}`, 60_000);
}

/** Returns the directory with the packages of HAProxy and keepalived. */
export function fetchBalancer(): Promise<string> {
  return buildClient({ ...CONTAINERD, folder: "balancer" });
}
