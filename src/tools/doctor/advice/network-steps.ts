// Commands that test the network. Each prints something different for a good and a bad path, and needs no ping.
import { shellQuote } from "../../../base/shell-quote.ts";
import { hostOf, portOf } from "../addresses.ts";
import { nameOf } from "../facts/cluster-facts.ts";
import { peerUrlOf } from "../facts/network-facts.ts";
import type { Step } from "../finding.ts";
import type { MemberView, Observation } from "../observation.ts";

/** Only opens a TCP connection, so the result does not depend on certificates. */
function connectCommand(url: string, seconds: number): string {
  const device = shellQuote(`/dev/tcp/${hostOf(url)}/${portOf(url)}`);
  return `timeout ${seconds} bash -c ': <"$0"' ${device}`;
}

/** Tests whether `from` reaches the peer port of `to`. */
export function reachStep(observation: Observation, from: MemberView, to: MemberView): Step {
  const url = peerUrlOf(observation, to);
  return {
    text: `test the connection from ${nameOf(from)} to the peer port of ${nameOf(to)}.`,
    ...(url === undefined ? {} : { command: `${connectCommand(url, 3)} && echo open || echo blocked` }),
    on: nameOf(from),
  };
}

export const FIREWALL_STEP: Step = {
  text: "see the firewall rules of this machine, with nft or iptables-save.",
  command: "nft list ruleset; iptables-save",
  look: { at: "firewall rules that drop packets" },
};

/** Prints a dot for each connection, and an X for one that has lost a packet, which the kernel resends after 1 s. */
export function lossCommand(url: string): string {
  return `for i in $(seq 40); do ${connectCommand(url, 0.9)} && printf . || printf X; done; echo`;
}

/** Prints the seconds that a TCP connection takes, which is one round trip. */
export function roundTripCommand(url: string): string {
  const curl = `curl -gskm 3 -o /dev/null -w '%{time_connect} s\\n' ${shellQuote(`${url}/version`)}`;
  return `${curl} | sed 's/^0[.,]0* s/no connection/'`;
}

/** Sends a large request that has a large response. */
export function largePacketsCommand({ target }: Observation, { endpoint }: MemberView): string {
  const files = target.etcdctlFlags.filter((flag) => /^--(cacert|cert|key)=/.test(flag));
  const url = /^https?:/.test(endpoint) ? endpoint : `${files.length > 0 ? "https" : "http"}://${endpoint}`;
  return [
    "curl -gskm 5 -o /dev/null",
    ...files.map((flag) => flag.replace("=", " ")),
    `-H "X-Padding: $(printf %09000d 0)" ${shellQuote(`${url.replace(/\/$/, "")}/metrics`)}`,
    "&& echo passed || echo lost",
  ].join(" ");
}

/**
 * Sets the MTU of the interface that leads to the peer `url`, until the next reboot. It also closes the peer
 * connections, because their other ends would keep the segment size that they have negotiated.
 */
export function setMtuCommand(url: string, bytes: number): string {
  const address = `"$(getent ahosts ${shellQuote(hostOf(url))} | awk '{print $1; exit}')"`;
  const device = `"$(ip -o route get ${address} | sed 's/.* dev //; s/ .*//')"`;
  const peers = `'( sport = :${portOf(url)} or dport = :${portOf(url)} )'`;
  return `ip link set dev ${device} mtu ${bytes} && ss -tK state established ${peers}`;
}
