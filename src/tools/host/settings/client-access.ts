// How a client on this machine reaches a member: its URLs and a client certificate, from the member's settings.

import { existsSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { createSecureContext } from "node:tls";
import { readText } from "../../../node/read-text.ts";
import { plainPem } from "../../../node/x509/pem.ts";
import { isOwnedBy, mayRead } from "./chosen-paths.ts";
import type { MemberFlagName, MemberFlags, MemberSettings } from "./member-settings.ts";

/** Paths; "" = none. */
export type TlsFiles = { readonly cacert: string; readonly cert: string; readonly key: string };

export function urlsOf(flags: MemberFlags, name: MemberFlagName): string[] {
  return (flags[name] ?? "")
    .split(",")
    .map((url) => url.trim())
    .filter((url) => /^https?:/.test(url) && URL.canParse(url));
}

/** A URL to listen on, as one to connect to. */
export function dialable(url: string): string {
  return url.replace(/\/\/(0\.0\.0\.0|\[::\]):/, "//127.0.0.1:");
}

export function endpointOf(flags: MemberFlags): string {
  const [url] = [...urlsOf(flags, "advertise-client-urls"), ...urlsOf(flags, "listen-client-urls")];
  return dialable(url ?? "127.0.0.1:2379");
}

/** The first usable client certificate beside the member's own; otherwise its own, which most installers allow. */
export function clientFilesOf({ flags, hostPath, author }: MemberSettings, root: string): TlsFiles {
  const path = (name: MemberFlagName): string => (flags[name] ? hostPath(flags[name]) : "");
  const [cert, key] = [path("cert-file"), path("key-file")];
  if (cert === "" || endpointOf(flags).startsWith("http:")) return { cacert: "", cert: "", key: "" };
  const admin = (file: string): string => join(dirname(file), basename(file).replace(/^member-/, "admin-"));
  const pairs = [
    ...["healthcheck-client", "client", "../apiserver-etcd-client"]
      .map((name) => join(dirname(cert), name))
      .map((stem) => ({ cert: `${stem}.crt`, key: `${stem}.key` })),
    // Kubespray
    ...(admin(cert) === cert ? [] : [{ cert: admin(cert), key: admin(key) }]),
    ...(path("peer-trusted-ca-file") === path("trusted-ca-file")
      ? [{ cert: path("peer-cert-file"), key: path("peer-key-file") }]
      : []),
  ];
  // The author of the flags could name a certificate beside any key of root's.
  const isAllowed = (other: string): boolean =>
    author === undefined ||
    (dirname(other) === dirname(key) &&
      isOwnedBy(author, root + key) &&
      !isOwnedBy(author, root + dirname(key))) ||
    mayRead(author, root + other);
  const usable = pairs.find(
    (pair) =>
      existsSync(root + pair.key) &&
      isAllowed(pair.key) &&
      keyPairProblem(readText(root + pair.cert), readText(root + pair.key)) === undefined,
  );
  return { cacert: path("trusted-ca-file"), ...(usable ?? { cert, key }) };
}

/** Takes the contents of the files. */
export function keyPairProblem(cert: string, key: string): string | undefined {
  if (cert === "" || key === "") return "a file is empty";
  try {
    createSecureContext({
      cert: plainPem(cert) || cert,
      key: plainPem(key) || key,
      ciphers: "DEFAULT@SECLEVEL=0",
    });
    return undefined;
  } catch (error) {
    return /mismatch/.test(String(error))
      ? "the private key does not match the certificate"
      : "a file is not valid PEM";
  }
}

/** The host and port of a URL, with one spelling for this machine. */
export function bare(url: string): string {
  return url
    .replace(/^[a-z]+:\/\//, "")
    .replace(/\/$/, "")
    .replace(/^(localhost|0\.0\.0\.0|\[::\]):/, "127.0.0.1:");
}

/** True if one of the URLs is that of the member with these flags. */
export function isAt(flags: MemberFlags, urls: readonly string[]): boolean {
  const own = (
    ["advertise-client-urls", "listen-client-urls", "initial-advertise-peer-urls"] as const
  ).flatMap((name) => flags[name]?.split(",") ?? []);
  return (own.length > 0 ? own : [endpointOf(flags)]).some((one) =>
    urls.some((url) => bare(url) === bare(one)),
  );
}
