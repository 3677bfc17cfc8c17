// The private folder of a cluster on the operator's machine: its CAs, its clients' certificates and the backup's key. The
// keys of the CAs never leave it. No file in it is ever replaced.
import { createPublicKey, type KeyObject } from "node:crypto";
import { existsSync, statSync } from "node:fs";
import { basename, join, resolve } from "node:path";
import { fileCall } from "../../cli/exit.ts";
import type { FlagSet } from "../../cli/flag-set.ts";
import { createDirectories } from "../../node/guarded/files.ts";
import { isWrittenOnlyBy, operators } from "../../node/host/file-trust.ts";
import { readText } from "../../node/read-text.ts";
import { type Certificate, COMMON_NAME, leafInPem } from "../../node/x509/certificate.ts";
import { type Issuer, issueCertificate } from "../../node/x509/issue.ts";
import { CLIENT_USAGE, SERVER_USAGE } from "../../node/x509/verifier.ts";
import { clusterFolders, clustersFolder } from "../cert/cluster-folders.ts";
import { CA_DAYS, CERTIFICATE_DAYS } from "../cert/create.ts";
import { certificatesIn, createFile, readCertificates } from "../cert/files.ts";
import { nameOf } from "../cert/report.ts";
import { checkSigned, fingerprintOf, isSignedBy, keysIn, readKey, validityOf } from "../cert/signing.ts";
import { Refusal } from "../host/procedure/plan.ts";
import { PORTS } from "./node/layout.ts";

/** The folder with the files that a control plane needs, and nothing else. */
export const KUBERNETES = "kubernetes";

export type Signer = Issuer & { readonly certificate: Certificate };

/** The folder of --keys, or else the one that has this CA, or else a new one for these members. */
export function folderOf(flags: FlagSet, names: readonly string[], trusted: readonly string[] = []): string {
  const own = clusterFolders().find((one) => trusted.includes(readText(join(one, "ca.crt")).trim()));
  const name = names
    .toSorted()
    .join("-")
    .replace(/[^\w.-]/g, "_")
    .slice(0, 200);
  const folder = resolve(flags.string("keys") || own || join(clustersFolder(), name));
  if (!existsSync(folder)) return folder;
  const status = statSync(folder);
  if (!status.isDirectory()) throw new Refusal(`--keys must name a folder, and ${folder} is not one`);
  if (!isWrittenOnlyBy(status, [...operators(), process.getuid?.() ?? 0]))
    throw new Refusal(`another user can change ${folder}: name a private folder in --keys`);
  return folder;
}

const FILES = ["ca.crt", "peer-ca.crt", "client.crt", `${KUBERNETES}/client.crt`, `${KUBERNETES}/ca.crt`];

export function isComplete(folder: string, hasBackup: boolean): boolean {
  return [...FILES, ...(hasBackup ? ["backup.key"] : [])].every((name) => existsSync(join(folder, name)));
}

/** Creates what is missing. A key is written before its certificate, so an interrupted run goes on with it. */
export async function completeFolder(folder: string, hasBackup: boolean): Promise<void> {
  fileCall("mkdir", folder, () => createDirectories(join(folder, KUBERNETES)));
  const create = (name: string, text: string, mode: number): void => {
    if (!existsSync(join(folder, name))) createFile(join(folder, name), text, { mode, owner: undefined });
  };
  const createPair = (stem: string, issue: (key: KeyObject | "P-256") => Issuer): void => {
    if (existsSync(join(folder, `${stem}.crt`))) return;
    const { pem, key } = issue(readKey(join(folder, `${stem}.key`))?.key ?? "P-256");
    create(`${stem}.key`, `${key.export({ format: "pem", type: "pkcs8" })}`, 0o600);
    create(`${stem}.crt`, pem, 0o644);
  };
  for (const { ca } of PORTS)
    createPair(ca, (key) =>
      issueCertificate({
        ...{
          subject: [[COMMON_NAME, `${basename(folder).slice(0, 50)} ${ca}`]],
          key,
          ...validityOf(CA_DAYS),
        },
        ...{ isCa: true, keyUsages: ["keyCertSign", "cRLSign"], extendedUsages: [], hosts: [] },
      }),
    );
  const signer = signerFor(trustedIn(folder, "ca"), [folder]);
  // If logins are enabled later, the operator's certificate is that of the user root.
  createPair("client", (key) => issueLeaf(signer, "root", key, []));
  createPair(`${KUBERNETES}/client`, (key) => issueLeaf(signer, "kube-apiserver", key, []));
  create(`${KUBERNETES}/ca.crt`, readText(join(folder, "ca.crt")), 0o644);
  if (hasBackup)
    create("backup.key", `${await (await import("age-encryption")).generateIdentity()}\n`, 0o600);
}

export function trustedIn(folder: string, ca: string): string[] {
  return readCertificates(join(folder, `${ca}.crt`)).certificates.map(({ pem }) => pem);
}

/** The CAs in `places` that have signed the certificate. It is for a port that trusts none. */
export function issuersOf(leaf: string, places: readonly string[]): string[] {
  const files = places.filter((place) => existsSync(place) && leaf !== "").flatMap(certificatesIn);
  return files
    .flatMap(({ certificates }) => certificates.filter((ca) => ca.isCa && isSignedBy(leafInPem(leaf), ca)))
    .map(({ pem }) => pem);
}

/** Of several CAs, as during a rotation, the newest one whose key is in `places`. */
export function signerFor(trusted: readonly string[], places: readonly string[]): Signer {
  const keys = new Map(
    keysIn(places.filter((place) => existsSync(place))).map(({ key }) => [fingerprintOf(key), key]),
  );
  const cas = trusted
    .map((pem) => ({ pem, certificate: leafInPem(pem) }))
    .filter(({ certificate }) => certificate.isCa);
  const [signer] = cas
    .filter(({ certificate }) => keys.has(fingerprintOf(certificate)) && certificate.notAfter > Date.now())
    .sort((a, b) => b.certificate.notBefore - a.certificate.notBefore);
  if (signer !== undefined) return { ...signer, key: keys.get(fingerprintOf(signer.certificate))! };
  const names = cas.map(({ certificate }) => nameOf(certificate)).join(" or ");
  throw new Refusal(
    `a new member needs a certificate from the CA ${names || "of the others"}, whose key is not in ${places.join(", ") || clustersFolder()}, or which has expired. Name its folder in --keys`,
  );
}

function issueLeaf(issuer: Signer, name: string, key: KeyObject | "P-256", hosts: readonly string[]): Issuer {
  const made = issueCertificate({
    ...{ subject: [[COMMON_NAME, name]], issuer, key, ...validityOf(CERTIFICATE_DAYS, issuer.certificate) },
    ...{ isCa: false, keyUsages: ["digitalSignature"], hosts },
    // A member also dials with its certificate.
    extendedUsages: hosts.length > 0 ? [SERVER_USAGE, CLIENT_USAGE] : [CLIENT_USAGE],
  });
  checkSigned(made.pem, issuer);
  return made;
}

/** The names come from the driver, so a host gets a signature for nothing but its own address. */
export function memberCertificate(
  signer: Signer,
  name: string,
  publicKey: string,
  hosts: readonly string[],
): string {
  return issueLeaf(signer, name, createPublicKey(publicKey), hosts).pem;
}
