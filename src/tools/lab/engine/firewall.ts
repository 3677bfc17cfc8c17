// Blocks connections between members with nftables rules on a node, where an operator can list and delete them. Without
// isolated nodes or nftables, the lab's proxies reject the same connections.
import { MEMBER_NAMES, nodePlan } from "../../lab-state/layout.ts";
import { operate } from "./backup.ts";
import type { Lab } from "./lab.ts";
import { type Repair, repairNetwork } from "./repairs.ts";

/** The members to which a node cannot connect, and those that cannot connect to it. */
export type Blocked = { readonly to: readonly string[]; readonly from: readonly string[] };

const TABLE = "inet filter";

/** Deletes a node's rule of `cutOff`. The kernel numbers the two chains first, and then the rule. */
export const DELETE_RULE: string = `nft delete rule ${TABLE} input handle 3`;

export function othersThan(name: string): string[] {
  return MEMBER_NAMES.filter((other) => other !== name);
}

/**
 * Cuts a member off from the other members, in both directions. Clients still reach it. Each node drops incoming
 * connections, as most firewalls do, so the fault is visible wherever the operator looks first.
 */
export async function cutOff(lab: Lab, name: string): Promise<void> {
  const others = othersThan(name);
  if (!lab.state.isRouted) return await blockPeers(lab, name, { to: others, from: others });
  await Promise.all(
    MEMBER_NAMES.map((node) => blockPeers(lab, node, { to: [], from: node === name ? others : [name] })),
  );
}

export async function blockPeers(lab: Lab, name: string, { to, from }: Blocked): Promise<void> {
  if (!lab.state.isRouted) {
    const effect = { kind: "reject" } as const;
    return await lab.links([
      ...to.map((other) => ({ from: name, to: other, effect })),
      ...from.map((other) => ({ from: other, to: name, effect })),
    ]);
  }
  const rule = (chain: string, field: string, peers: readonly string[]): string[] => {
    const address = peers.length === 1 ? `ip ${field} ${nodePlan(peers[0]!).address} ` : "";
    return peers.length === 0
      ? []
      : [`add rule ${TABLE} ${chain} ${address}tcp dport ${nodePlan(name).peerPort} drop`];
  };
  const chains = ["input", "output"].map(
    (chain) => `add chain ${TABLE} ${chain} { type filter hook ${chain} priority 0; }`,
  );
  const rules = [...rule("input", "saddr", from), ...rule("output", "daddr", to)];
  await operate(lab, name, ["nft", [`add table ${TABLE}`, ...chains, ...rules].join("; ")]);
}

export const openFirewall: Repair = {
  cause: "network",
  what: "the firewall rules were deleted",
  do: async (lab) => {
    if (!lab.state.isRouted) return await repairNetwork().do(lab);
    for (const name of MEMBER_NAMES) await operate(lab, name, ["nft", "flush", "ruleset"]);
  },
  isDone: async (lab) =>
    lab.state.isRouted ? (await nodesWithRules(lab)).length === 0 : await repairNetwork().isDone(lab),
  nodesLeft: nodesWithRules,
};

async function nodesWithRules(lab: Lab): Promise<string[]> {
  if (!lab.state.isRouted) return [];
  const listed = await Promise.all(
    MEMBER_NAMES.map((name) => operate(lab, name, ["nft", "list", "ruleset"])),
  );
  return MEMBER_NAMES.filter((_, at) => /\b(drop|reject)\b/.test(listed[at]!));
}
