// Functions for findings about certificates: owner, remaining days, and the names for which a certificate is
// valid.

import { isIP } from "node:net";
import { joinHostPort } from "../../../base/host-port.ts";
import { type Shell, sh } from "../../../base/shell.ts";
import { hostOf, portOf } from "../model/addresses.ts";
import { hoursText } from "../model/evidence.ts";
import type { CertificateView, MemberView, Observation } from "../model/observation.ts";

const DAY_MILLIS = 86_400_000;

/** If the member could not be asked for its name, the name in its certificate is used. */
export function ownerOf({ name, endpoint, certificate }: MemberView): string {
  if (name !== "") return name;
  return /CN ?= ?([^,/]+)/.exec(certificate?.subject ?? "")?.[1] ?? endpoint;
}

/** A member that responds without a certificate does not use TLS, so no data is missing. */
export function noCertificates({ members }: Observation): string | undefined {
  return members.some(({ reachable }) => reachable) ? undefined : "no member showed a certificate";
}

/** True if kubeadm manages the members. `cairn cert renew` then changes only the files that it is given. */
export function isKubeadm({ node, target }: Observation): boolean {
  return target.supervisor.kind === "static-pod" && (node?.distribution ?? "kubeadm") === "kubeadm";
}

export function isCa({ isAuthority, subject, issuer }: CertificateView): boolean {
  return isAuthority ?? subject === issuer;
}

/** Negative once it has expired. */
export function daysLeft({ takenAt }: Observation, { notAfter }: CertificateView): number {
  return (Date.parse(notAfter) - Date.parse(takenAt)) / DAY_MILLIS;
}

export function lifetimeDays({ notBefore, notAfter }: CertificateView): number {
  return (Date.parse(notAfter) - Date.parse(notBefore)) / DAY_MILLIS;
}

export function daysText(days: number): string {
  return days < 0 ? `expired ${hoursText(-24 * days)} ago` : `${hoursText(24 * days)} left`;
}

/** A name that begins with `*.` matches one label. */
export function isValidFor({ names }: CertificateView, host: string): boolean {
  return names.some((name) => {
    if (isIP(name) === 6) return hostOf(`http://[${name}]`) === host;
    if (name.startsWith("*.")) return host.replace(/^[^.]+/, "*").toLowerCase() === name.toLowerCase();
    return name.toLowerCase() === host.toLowerCase();
  });
}

/** The command that shows a certificate. `from` is a file, or the endpoint that serves it. */
export function showCertificate(from: string): Shell {
  return sh`cairn cert list ${from.startsWith("/") ? from : `https://${joinHostPort(hostOf(from), portOf(from))}`}`;
}
