// Functions for the addresses of members: host, port, and comparison of URLs. They only read the text, and never
// resolve a name.
import { hostOfAddress } from "../../../base/host-port.ts";
import type { MemberView } from "./observation.ts";

const CLIENT_PORT = "2379";

/** `https://10.0.0.1:2379` and `10.0.0.1:2379` → `10.0.0.1`. */
export function hostOf(endpoint: string): string {
  const url = /^[a-z]+:\/\//.test(endpoint) ? endpoint : `http://${endpoint}`;
  return URL.canParse(url) ? hostOfAddress(new URL(url).hostname) : endpoint;
}

/** An endpoint without a port has etcd's default client port. */
export function portOf(endpoint: string): string {
  return /:(\d+)\/?$/.exec(endpoint)?.[1] ?? CLIENT_PORT;
}

/** `https://10.0.0.1:2379/` → `10.0.0.1:2379`. */
export function withoutScheme(endpoint: string): string {
  return endpoint.replace(/^[a-z]+:\/\//, "").replace(/\/$/, "");
}

export function isLoopback(host: string): boolean {
  return host === "localhost" || host === "::1" || host.startsWith("127.");
}

/** The hosts at which clients reach the member: the host of its endpoint, and the hosts that it advertises. */
export function hostsOf({ endpoint, id, memberList = [] }: MemberView): string[] {
  const advertised = memberList.find((one) => one.id === id)?.clientUrls ?? [];
  return [...new Set([endpoint, ...advertised].map(hostOf))];
}
