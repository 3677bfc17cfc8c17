// The CAs of the operating system, which a Go program trusts by default.
import { readdirSync, readFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { rootCertificates } from "node:tls";
import { FormatError } from "../../base/format-error.ts";
import { type Certificate, parseCertificate } from "./certificate.ts";
import { pemBlocks } from "./pem.ts";
import { Verifier } from "./verifier.ts";

/**
 * Bundles of common systems, as in crypto/x509/root_linux.go and root_bsd.go. The first existing one is used.
 */
const SYSTEM_BUNDLES = [
  "/etc/ssl/certs/ca-certificates.crt",
  "/etc/pki/tls/certs/ca-bundle.crt",
  "/etc/ssl/ca-bundle.pem",
  "/etc/pki/tls/cacert.pem",
  "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
  "/etc/ssl/cert.pem",
];
const SYSTEM_DIRECTORIES = ["/etc/ssl/certs", "/etc/pki/tls/certs"];

/**
 * Returns the CAs that a client trusts by default. SSL_CERT_FILE replaces the system's bundle, and SSL_CERT_DIR its
 * directories. Returns nothing, so that Node's own CAs are used, if NODE_EXTRA_CA_CERTS is set, or if the system has no
 * CAs and neither variable restricts them.
 */
export function systemTrust(
  env: NodeJS.ProcessEnv = process.env,
  directories: readonly string[] = SYSTEM_DIRECTORIES,
): { readonly ca?: string[] } {
  const { NODE_EXTRA_CA_CERTS, SSL_CERT_FILE, SSL_CERT_DIR } = env;
  if (NODE_EXTRA_CA_CERTS) return {};
  const ca: string[] = [];
  for (const path of SSL_CERT_FILE ? [SSL_CERT_FILE] : SYSTEM_BUNDLES) {
    const bundle = certificatesOf(path);
    if (bundle === "") continue;
    ca.push(bundle);
    break;
  }
  for (const directory of SSL_CERT_DIR ? SSL_CERT_DIR.split(delimiter) : directories)
    for (const text of certificatesIn(directory)) if (!ca.some((had) => had.includes(text))) ca.push(text);
  return ca.length === 0 && !SSL_CERT_FILE && !SSL_CERT_DIR ? {} : { ca };
}

/**
 * Parses the default CAs. Certificates that Go cannot parse are skipped, as in Go. This is slow, because there are over
 * a hundred CAs.
 */
export function systemCas(env: NodeJS.ProcessEnv = process.env): Verifier {
  const { ca = [...rootCertificates, certificatesOf(env["NODE_EXTRA_CA_CERTS"] ?? "")] } = systemTrust(env);
  return new Verifier(ca.flatMap(readableCertificates));
}

/** The certificates of a bundle, without those that Go cannot parse. */
export function readableCertificates(pem: string | Buffer): Certificate[] {
  return pemBlocks(pem).flatMap(({ bytes }) => {
    try {
      return [parseCertificate(bytes)];
    } catch (error) {
      if (!(error instanceof FormatError)) throw error;
      return [];
    }
  });
}

function certificatesIn(directory: string): string[] {
  try {
    return readdirSync(directory)
      .map((name) => certificatesOf(join(directory, name)))
      .filter((text) => text !== "");
  } catch {
    return [];
  }
}

/** The content of a PEM file; empty if it is unreadable or has no certificate. */
function certificatesOf(path: string): string {
  try {
    const text = readFileSync(path, "latin1").trim();
    return text.includes("-----BEGIN CERTIFICATE-----") ? text : "";
  } catch {
    return "";
  }
}
