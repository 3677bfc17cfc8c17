// The flags of a lab's member, stored in the environment file of its unit. A lesson can add a wrong flag, and
// the learner can correct it with an editor.

import type { FlagName } from "../../config/flag-table.ts";
import { flagsOfVariables } from "../host/settings/flags.ts";
import { variablesIn } from "../host/settings/systemd/syntax.ts";
import type { MemberPlan } from "./layout.ts";

export type Flags = Readonly<Partial<Record<FlagName, string>>>;
/** `undefined` removes a flag. */
export type FlagChanges = Readonly<Partial<Record<FlagName, string | undefined>>>;

export function defaultFlags(
  plan: MemberPlan,
  members: readonly MemberPlan[],
  directories: { readonly data: string; readonly pki: string | undefined },
): Flags {
  const scheme = directories.pki === undefined ? "http" : "https";
  const url = (port: number, host = plan.address): string => `${scheme}://${host}:${port}`;
  const listen = plan.address === plan.linkAddress ? plan.address : "0.0.0.0";
  return {
    name: plan.name,
    "data-dir": directories.data,
    "listen-client-urls": url(plan.clientPort, listen),
    "advertise-client-urls": url(plan.clientProxyPort),
    "listen-peer-urls": url(plan.peerPort, listen),
    "initial-advertise-peer-urls": url(plan.peerProxyPort),
    "initial-cluster": members
      .map(({ name, address, peerProxyPort }) => `${name}=${url(peerProxyPort, address)}`)
      .join(","),
    "initial-cluster-state": "new",
    "initial-cluster-token": "cairn-lab",
    ...(directories.pki === undefined ? {} : tlsFlags(directories.pki, plan.name)),
  };
}

function tlsFlags(pki: string, name: string): Flags {
  const own = `${pki}/${name}`;
  return {
    "trusted-ca-file": `${pki}/ca.crt`,
    "cert-file": `${own}.crt`,
    "key-file": `${own}.key`,
    "client-cert-auth": "true",
    "peer-trusted-ca-file": `${pki}/ca.crt`,
    "peer-cert-file": `${own}.crt`,
    "peer-key-file": `${own}.key`,
    "peer-client-cert-auth": "true",
  };
}

export function flagsText(flags: Flags): string {
  return Object.entries(flags)
    .map(
      ([name, value]) =>
        `ETCD_${name.toUpperCase().replaceAll("-", "_")}=${value.replace(/\\|^["']/g, "\\$&")}\n`,
    )
    .join("");
}

/** Ignores empty lines and comments. */
export function parseFlags(text: string): Flags {
  return flagsOfVariables(variablesIn(text));
}
