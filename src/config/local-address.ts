// Selects the source address of connections to peers when the feature gate SetMemberLocalAddr is on. Peers check a
// member's certificate against this address, so the address must be one that the member advertises.
import { BlockList, isIP } from "node:net";
import type { Config } from "./config.ts";

/** Loopback and unspecified addresses, at which no other host can reach the member. */
const UNSUITABLE = new BlockList();
UNSUITABLE.addSubnet("127.0.0.0", 8);
UNSUITABLE.addAddress("0.0.0.0");
UNSUITABLE.addAddress("::1", "ipv6");
UNSUITABLE.addAddress("::", "ipv6");

/**
 * Returns the first suitable address of --initial-advertise-peer-urls, or undefined to let the system choose the source
 * address.
 */
export function memberLocalAddress(
  config: Pick<Config, "featureGates" | "advertisePeerUrls">,
): string | undefined {
  if (!config.featureGates.enabled("SetMemberLocalAddr")) return undefined;
  return config.advertisePeerUrls.map((url) => url.hostname).find(isSuitable);
}

function isSuitable(host: string): boolean {
  const family = isIP(host);
  return family > 0 && !UNSUITABLE.check(host, family === 4 ? "ipv4" : "ipv6");
}
