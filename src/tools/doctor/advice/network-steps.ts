// Commands that test the network. Each prints something different for a good and a bad path, and needs no ping.

import { type Shell, sh } from "../../../base/shell.ts";
import { nameOf } from "../facts/cluster-facts.ts";
import { peerUrlOf } from "../facts/network-facts.ts";
import { hostOf, portOf } from "../model/addresses.ts";
import type { Step } from "../model/finding.ts";
import type { MemberView, Observation } from "../model/observation.ts";
import { curlFiles } from "./member-commands.ts";

/** Only opens a TCP connection, so the result does not depend on certificates. */
function connectCommand(url: string, seconds: number): Shell {
  return sh`timeout ${seconds} bash -c ': <"$0"' /dev/tcp/${hostOf(url)}/${portOf(url)}`;
}

/** Tests whether `from` reaches the peer port of `to`. */
export function reachStep(observation: Observation, from: MemberView, to: MemberView): Step {
  const url = peerUrlOf(observation, to);
  return {
    text: `test the connection from ${nameOf(from)} to the peer port of ${nameOf(to)}.`,
    ...(url === undefined ? {} : { command: sh`${[connectCommand(url, 3)]} && echo open || echo blocked` }),
    on: nameOf(from),
  };
}

/** The second grep leaves out the chains that drop nothing, of which kube-proxy makes one for each service. */
const NFT_DROPS = sh`nft -a list ruleset | grep -wE 'table|chain|drop|reject' | grep -B1 -wE 'table|drop|reject'`;

/** `on` defaults to the doctor's machine. No command deletes the rule, because most rules must stay. */
export function firewallStep(traffic: string, on?: string): Step {
  const check = {
    look: { at: "firewall rules that drop packets" },
    text: `check whether a firewall rule on ${on ?? "this machine"} blocks ${traffic}, with nft and iptables.`,
    command: sh`${[NFT_DROPS]}; iptables -S 2>/dev/null | grep -E 'DROP|REJECT'`,
  } as const;
  return {
    text: `check which firewall rule on ${on ?? "this machine"} blocks ${traffic}, if any, and delete it with \`iptables -D RULE\` or \`nft delete rule FAMILY TABLE CHAIN handle N\`.`,
    command: check.command,
    premises: [{ of: "seen", ...check }],
    ...(on && { on }),
  };
}

/** Prints a dot for each connection, and an X for one that has lost a packet, which the kernel resends after 1 s. */
export function lossCommand(url: string): Shell {
  return sh`for i in $(seq 40); do ${[connectCommand(url, 0.9)]} && printf . || printf X; done; echo`;
}

/** Prints the seconds that a TCP connection takes, which is one round trip. */
export function roundTripCommand(url: string): Shell {
  const curl = sh`curl -gskm 3 -o /dev/null -w '%{time_connect} s\\n' ${`${url}/version`}`;
  return sh`${[curl]} | sed 's/^0[.,]0* s/no connection/'`;
}

/** Sends a large request that has a large response. */
export function largePacketsCommand({ target }: Observation, { endpoint }: MemberView): Shell {
  const files = curlFiles(target);
  const url = /^https?:/.test(endpoint) ? endpoint : `${files.length > 0 ? "https" : "http"}://${endpoint}`;
  const curl = [sh`curl -gskm 5 -o /dev/null`, ...files];
  return sh`${curl} -H "X-Padding: $(printf %09000d 0)" ${url.replace(/\/$/, "")}/metrics && echo passed || echo lost`;
}

/**
 * Sets the MTU of the interface that leads to the peer `url`, until the next reboot. It also closes the peer
 * connections, because their other ends would keep the segment size that they have negotiated.
 */
export function setMtuCommand(url: string, bytes: number): Shell {
  const address = sh`"$(getent ahosts ${hostOf(url)} | awk '{print $1; exit}')"`;
  const device = sh`"$(ip -o route get ${[address]} | sed 's/.* dev //; s/ .*//')"`;
  const peers = sh`'( sport = :${portOf(url)} or dport = :${portOf(url)} )'`;
  return sh`ip link set dev ${[device]} mtu ${bytes} && ss -tK state established ${[peers]}`;
}
