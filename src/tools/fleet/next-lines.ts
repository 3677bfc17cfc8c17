// Turns the `Next` lines of a host's command into commands for the operator's machine, because the host may have no `cairn`.
import { hostname } from "node:os";
import { argv, commandOn, flagOf, input, type Next, type Words, withFlag } from "../host/command.ts";
import type { Host } from "./host.ts";

const HAVE_SSH = ["doctor", "member", "restore", "restore-keys", "cert"];

/** `flags` are the driver's own, which every such command needs again. */
export function forOperator(next: readonly Next[], hosts: readonly Host[], flags: Words): Next[] {
  return next.map((line) => {
    const { on, words = [] } = line;
    const command = `${words[1]}`;
    if (words[0] !== "cairn" || !HAVE_SSH.includes(command) || words.map(flagOf).includes("ssh")) return line;
    const host = hosts.find(({ memberName }) => memberName === on) ?? hosts.find(({ name }) => name === on);
    // A member's name is no proof of its destination: that could be a host of another cluster.
    if (host === undefined && !(/^[\w.-]+$/.test(on) && hosts.some(({ isBorrowing }) => isBorrowing)))
      return line;
    const isForAll = command === "restore" || (command === "doctor" && words.length === 2);
    const others = isForAll ? hosts.filter((one) => one !== host && one.greeting.cairn !== undefined) : [];
    const destination = host ? [host, ...others].map(({ name }) => name).join(",") : input(`HOST_OF_${on}`);
    return commandOn(hostname(), withFlag(words, ...argv`--ssh=${destination}`, ...flags));
  });
}
