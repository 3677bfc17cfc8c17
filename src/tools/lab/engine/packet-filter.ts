// Drops packets in the router of an isolated lab, with nftables. Unlike the rules of the proxies, this is visible to
// the nodes' kernels, which retransmit. It must run only in the router's network namespace.
import { execFileSync, spawnSync } from "../../../node/programs.ts";
import { AS_ROUTER, SYSTEM_PATH } from "./namespaces.ts";

/** Applies to the packets between a node and the other nodes, in both directions. */
export type PacketFilter = { readonly node: string } & (
  | { readonly lossPercent: number }
  /** Larger packets are dropped without an ICMP message. */
  | { readonly mtu: number }
);

const env = { PATH: SYSTEM_PATH };

/** Replaces all filters. */
export function filterPackets(filters: readonly PacketFilter[]): void {
  execFileSync("nft", [ruleset(filters)], { env });
}

/** Tries both kinds of filter, and the table of a node's firewall, in a temporary namespace. Returns the reason if that fails. */
export function whyNoPacketFilter(): string | undefined {
  const [command, ...args] = AS_ROUTER;
  const rules = ruleset([
    { node: "m1", lossPercent: 1 },
    { node: "m1", mtu: 1400 },
  ]);
  const { status } = spawnSync(command!, [...args, "nft", `${rules}; add table inet filter`], { env });
  return status === 0 ? undefined : "user namespaces and nftables are required";
}

function ruleset(filters: readonly PacketFilter[]): string {
  const rules = filters.flatMap((filter) => {
    const match =
      "mtu" in filter ? `meta length > ${filter.mtu}` : `numgen random mod 100 < ${filter.lossPercent}`;
    return ["iifname", "oifname"].map(
      (way) => `add rule ip lab links ${way} "to-${filter.node}" ${match} drop`,
    );
  });
  const chain = "add chain ip lab links { type filter hook forward priority 0; }";
  return ["add table ip lab", "flush table ip lab", chain, ...rules].join("; ");
}
