// Finds a CA's key, and signs with it. A certificate is never valid for longer than its CA, and is verified by the
// members' rules before it is returned.

import { createPrivateKey, createPublicKey, hash, type KeyObject, X509Certificate } from "node:crypto";
import { type Stats, statSync } from "node:fs";
import { dirname } from "node:path";
import { canonicalIp } from "../../base/ip-address.ts";
import { Exit, fail, fileCall } from "../../cli/exit.ts";
import { isWrittenOnlyBy, operators } from "../../node/host/file-trust.ts";
import { type Certificate, leafInPem } from "../../node/x509/certificate.ts";
import { canSignWith, type Issuer, renewCertificate, type Validity } from "../../node/x509/issue.ts";
import { hostProblem } from "../../node/x509/names.ts";
import { plainPem } from "../../node/x509/pem.ts";
import { CLIENT_USAGE, Verifier } from "../../node/x509/verifier.ts";
import { type CertificateFile, filesIn, readNamedFile, type Stored } from "./files.ts";
import { dateOf, nameOf } from "./report.ts";

export const HOUR_MILLIS = 3_600_000;
export const DAY_MILLIS = 24 * HOUR_MILLIS;
/** A hundred years. Much later dates cannot be encoded. */
const DAYS_MAX = 36_500;

export type Signer = Issuer & {
  readonly certificate: Stored;
  /** The owner of the key's file, who can sign anything without this command. */
  readonly keyOwner: number;
};

export type KeyFile = { readonly key: KeyObject; readonly status: Stats };

export function isSignedBy(certificate: Certificate, ca: Certificate): boolean {
  return (
    certificate.issuer.equals(ca.subject) &&
    new X509Certificate(certificate.raw).verify(new X509Certificate(ca.raw).publicKey)
  );
}

/** Returns undefined if the file is unreadable, encrypted, or not a private key. */
export function readKey(path: string): KeyFile | undefined {
  try {
    const { bytes, status } = readNamedFile(path);
    return { key: createPrivateKey({ key: plainPem(bytes) || bytes, passphrase: "" }), status };
  } catch {
    return undefined;
  }
}

/** The keys in these files and directories that can sign. */
export function keysIn(places: readonly string[]): KeyFile[] {
  return places
    .flatMap((place) =>
      fileCall("open", place, () => statSync(place)).isDirectory()
        ? filesIn(place).filter((path) => /\.(key|pem)$/.test(path))
        : place,
    )
    .flatMap((path) => readKey(path) ?? [])
    .filter(({ key }) => canSignWith(key));
}

/** The same for a private key and for its certificates. */
export function fingerprintOf(holder: KeyObject | Certificate): string {
  const key = "raw" in holder ? new X509Certificate(holder.raw).publicKey : createPublicKey(holder);
  return hash("sha256", key.export({ format: "der", type: "spki" }));
}

/**
 * Returns the one CA of `file` whose key is in `places`, or beside the file. Keys are matched by content, because
 * after a rotation ca.crt holds the new CA while ca.key is still the old key.
 */
export function signerOf(file: CertificateFile, places: readonly string[]): Signer {
  const searched = places.length > 0 ? places : [dirname(file.path)];
  const names = casIn(file).map(nameOf).join(" or ");
  const keys = new Map(keysIn(searched).map((one) => [fingerprintOf(one.key), one]));
  const certificate =
    caWithKey(file, [...keys.keys()]) ??
    fail(
      Exit.Error,
      `no readable, unencrypted key of the CA ${names} is in ${searched.join(", ")}: name its file with --ca-key`,
    );
  const { key, status } = keys.get(fingerprintOf(certificate))!;
  return { certificate, key, keyOwner: status.uid, pem: certificate.pem };
}

function casIn(file: CertificateFile): Stored[] {
  const cas = file.certificates.filter(({ isCa }) => isCa === true);
  return cas.length > 0 ? cas : fail(Exit.Error, `${file.path} is not the certificate of a CA`);
}

/** The CA of `file` whose key has one of these fingerprints. Fails if there are several, or if it has expired. */
export function caWithKey(file: CertificateFile, fingerprints: readonly string[]): Stored | undefined {
  const [ca, second] = casIn(file).filter((one) => fingerprints.includes(fingerprintOf(one)));
  const names = casIn(file).map(nameOf).join(" or ");
  if (second !== undefined)
    fail(Exit.Error, `${file.path} contains several CAs: choose ${names} by naming its key with --ca-key`);
  if (ca !== undefined && ca.notAfter <= Date.now())
    fail(
      Exit.Error,
      `the CA ${nameOf(ca)} expired on ${dateOf(ca.notAfter)}: replace it with cairn cert rotate-ca --offline`,
    );
  return ca;
}

/** Begins an hour ago, for hosts whose clocks are behind. */
export function validityOf(days: number, ca?: Certificate): Validity {
  const now = Date.now();
  return {
    notBefore: new Date(Math.max(now - HOUR_MILLIS, ca?.notBefore ?? 0)),
    notAfter: new Date(Math.min(now + Math.min(days, DAYS_MAX) * DAY_MILLIS, ca?.notAfter ?? Infinity)),
  };
}

export function checkHosts(hosts: readonly string[], flag: string): string[] {
  for (const host of hosts) {
    const labels = host.replace(/^\*\./, "").split(".");
    const isName = labels.every((label) => /^[\w-]+$/.test(label)) && !/^\d+$/.test(labels.at(-1)!);
    const address = canonicalIp(host);
    if (address === "0.0.0.0" || address === "::" || (address === undefined && !isName))
      fail(
        Exit.BadArgs,
        `${flag}: ${JSON.stringify(host)} is not the IP address or host name of a member; give it without scheme and port`,
      );
  }
  return [...new Set(hosts)];
}

/** Fails if members would reject the certificate, for example because of the CA's name constraints. */
export function checkSigned(
  pem: string,
  { certificate: ca }: { readonly certificate: Certificate },
): Certificate {
  const leaf = leafInPem(pem);
  const options = { usage: leaf.extendedUsages[0] ?? CLIENT_USAGE, now: Date.now() };
  const { refusal } = new Verifier([ca]).verify([leaf.raw], options);
  if (refusal !== undefined)
    fail(Exit.Error, `the CA ${nameOf(ca)} cannot sign a valid certificate for ${nameOf(leaf)}: ${refusal}`);
  return leaf;
}

export function missingHosts(certificate: Certificate, hosts: readonly string[]): string[] {
  return hosts.filter((host) => hostProblem(certificate, host) !== undefined);
}

/**
 * A new signature confirms the certificate's names for its key. So the signer must have confirmed them before, or a CA
 * from a file that no less privileged user has written: the member's user could add a CA to a file that it owns.
 */
export function requireGenuine(
  file: CertificateFile,
  signer: Pick<Signer, "certificate" | "keyOwner">,
  anchors: () => readonly CertificateFile[],
): void {
  const [leaf, ...rest] = file.certificates as [Stored, ...Stored[]];
  if (isSignedBy(leaf, signer.certificate)) return;
  const chain = [leaf];
  for (const ca of rest) if (ca.isCa && isSignedBy(chain.at(-1)!, ca)) chain.push(ca);
  const confirms = (anchor: Stored): boolean =>
    anchor.isCa === true && chain.some((one) => isSignedBy(one, anchor));
  const found = anchors().filter((anchor) => anchor === file || anchor.certificates.some(confirms));
  if (found.some(({ status }) => isWrittenOnlyBy(status, [...operators(), signer.keyOwner]))) return;
  const doubtful = found.find((anchor) => anchor !== file);
  const why = doubtful
    ? `another user can change ${doubtful.path}, which contains its CA`
    : "no trusted CA has signed it";
  fail(
    Exit.Error,
    `${file.path} (${nameOf(leaf)}) is not signed again, because ${why}. Give cairn cert your own copy of its CA with --old-ca, or create a new certificate with cairn cert issue`,
  );
}

/**
 * Returns the file's new text. The key stays the same, so a single rename replaces the certificate, and a member can
 * never read a certificate and a key that do not match. `days` of 0 keeps the certificate's lifetime.
 * `anchors` returns the files of the CAs that may have signed it so far, and `file` itself if the operator has named it.
 */
export function renewed(
  file: CertificateFile,
  signer: Signer,
  anchors: () => readonly CertificateFile[],
  { days = 0, hosts = [] }: { readonly days?: number; readonly hosts?: readonly string[] } = {},
): { readonly text: string; readonly notAfter: number } {
  requireGenuine(file, signer, anchors);
  return withLeaf(file, signedAgain(file.certificates[0]!, signer, { days, hosts }), signer.certificate);
}

export function renewedValidity(leaf: Certificate, ca: Certificate, days: number): Validity {
  return validityOf(days || Math.max(1, Math.floor((leaf.notAfter - leaf.notBefore) / DAY_MILLIS)), ca);
}

export function signedAgain(
  leaf: Certificate,
  signer: Issuer & { readonly certificate: Certificate },
  { days, hosts }: { readonly days: number; readonly hosts: readonly string[] },
): string {
  const validity = renewedValidity(leaf, signer.certificate, days);
  return renewCertificate(leaf.raw, { ...validity, issuer: signer, hosts: missingHosts(leaf, hosts) });
}

/** The text of the file with `pem`, which `ca` has signed, in the place of its first certificate. */
export function withLeaf(
  file: CertificateFile,
  pem: string,
  ca: Stored,
): { readonly text: string; readonly notAfter: number } {
  const [leaf, ...chain] = file.certificates as [Stored, ...Stored[]];
  const stale = isSignedBy(leaf, ca) ? [] : chain;
  const text = stale.reduce(
    (rest, old) => rest.replace(old.pem, ""),
    file.text.replace(leaf.pem, pem.trimEnd()),
  );
  return { text, notAfter: checkSigned(pem, { certificate: ca }).notAfter };
}
