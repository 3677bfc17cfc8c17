// The names and addresses of a rig. They exist only in its own network namespaces, so every rig uses the same ones.

/** The control-plane nodes. */
export const NODE_NAMES = ["cp1", "cp2", "cp3", "cp4", "cp5"] as const;
export const WORKER_NAMES = ["worker1", "worker2"] as const;
export const ALL_NAMES = [...NODE_NAMES, ...WORKER_NAMES] as const;
export type NodeName = (typeof ALL_NAMES)[number];

/** The hub is the nodes' router, their image registry, and the load balancer of their API servers. */
export const HUB_ADDRESS = "10.77.0.254";
export const REGISTRY_PORT = 5000;
export const API_PORT = 6443;
export const API_ENDPOINT = `${HUB_ADDRESS}:${API_PORT}`;

export const numberOf = (node: NodeName): number => ALL_NAMES.indexOf(node) + 1;
export const firstAddressOf = (node: NodeName): string => `10.77.0.${numberOf(node)}`;
export const podSubnetOf = (node: NodeName): string => `10.78.${numberOf(node)}.0/24`;
