// The flags of a new member. It is pure. In a running cluster they follow those of a member, so that settings such as the
// quota are the same on all.
import { isIPv6 } from "node:net";
import type { Listed } from "../host/cluster/peer.ts";
import type { Flags } from "../host/settings/member-settings.ts";
import { PORTS, TLS, TLS_FILES } from "./node/layout.ts";

/** What a new cluster has in the place of a member's flags. */
export const FIRST_FLAGS: Flags = {
  "advertise-client-urls": "https://first:2379",
  "initial-advertise-peer-urls": "https://first:2380",
  ...Object.fromEntries(
    PORTS.flatMap(({ prefix }) => ["cert", "trusted-ca"].map((file) => [`${prefix}${file}-file`, "first"])),
  ),
  "client-cert-auth": "true",
  "peer-client-cert-auth": "true",
};

/** These describe one host, or one start. */
const NOT_COPIED =
  /^(name|(data|wal)-dir|config-file|log-outputs|force-new-cluster|discovery.*|(peer-)?(client-)?(cert|key|trusted-ca)-file)$/;

export type Urls = { readonly client: URL; readonly peer: URL };

export function urlsAt(address: string, model: Flags): Urls {
  const at = (flag: string): URL => {
    const url = new URL((model[flag] ?? FIRST_FLAGS[flag]!.replace("https", "http")).split(",")[0]!);
    url.hostname = isIPv6(address) ? `[${address}]` : address;
    return url;
  };
  return { client: at("advertise-client-urls"), peer: at("initial-advertise-peer-urls") };
}

export function hostIn(url: string): string {
  return URL.parse(url)?.hostname.replace(/[[\]]/g, "") ?? "";
}

export function initialCluster(members: readonly Pick<Listed, "name" | "peerUrls">[]): string {
  return members
    .flatMap(({ name, peerUrls }) => peerUrls.map((url) => `${name}=${url}`))
    .sort()
    .join(",");
}

export function flagsOf(name: string, address: string, model: Flags): Flags {
  const { client, peer } = urlsAt(address, model);
  const theirs = URL.parse(model["initial-advertise-peer-urls"]?.split(",")[0] ?? "")?.hostname;
  const copied = Object.entries(model)
    .filter(([flag]) => !NOT_COPIED.test(flag))
    .map(([flag, value]) => [flag, value.replaceAll(`//${theirs}:`, `//${peer.hostname}:`)]);
  const files = PORTS.filter(
    (_, at) => [client, peer][at]!.protocol === "https:" && model[`${PORTS[at]!.prefix}cert-file`],
  ).flatMap(({ prefix, leaf, ca }) => [
    [`${prefix}cert-file`, `${TLS}/${leaf}.crt`],
    [`${prefix}key-file`, `${TLS}/${leaf}.key`],
    // A port that trusts a CA also requires certificates.
    ...(model[`${prefix}trusted-ca-file`] ? [[`${prefix}trusted-ca-file`, `${TLS}/${ca}.crt`]] : []),
  ]);
  return {
    name,
    ...Object.fromEntries([...copied, ...files]),
    "listen-client-urls": `${client.origin},${client.protocol}//127.0.0.1:${client.port}`,
    "advertise-client-urls": client.origin,
    "listen-peer-urls": peer.origin,
    "initial-advertise-peer-urls": peer.origin,
  };
}

/** The files that these flags name, and that `cairn cluster` does not write: a JWT key, a revocation list, an audit policy. */
export function otherFilesIn(flags: Flags): string[] {
  const named = Object.entries(flags).flatMap(([flag, value]) => (flag.endsWith("-file") ? value : []));
  const keys = flags["auth-token"]?.match(/(?<=(pub|priv)-key=)[^,]+/g) ?? [];
  return [...named, ...keys].filter((path) => path !== "" && !TLS_FILES.includes(path));
}

export function listedBy(flags: Flags): Pick<Listed, "name" | "peerUrls" | "clientUrls"> {
  const urls = (flag: string): string[] => flags[flag]?.split(",") ?? [];
  return {
    name: flags["name"]!,
    peerUrls: urls("initial-advertise-peer-urls"),
    clientUrls: urls("advertise-client-urls"),
  };
}
