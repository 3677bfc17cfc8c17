// Converts a certificate to the names and times that findings use. Private keys are never read.
import { X509Certificate } from "node:crypto";
import { plainPem } from "../../../../node/x509/pem.ts";
import type { CertificateView } from "../../model/observation.ts";

/**
 * `from` is the file or endpoint that the certificate comes from. Throws if the bytes are not a certificate.
 */
export function certificateView(bytes: Buffer | string, from: string): CertificateView {
  const {
    subject,
    issuer,
    validFrom,
    validTo,
    subjectAltName = "",
    ca,
  } = new X509Certificate(plainPem(bytes) || bytes);
  return {
    subject: oneLine(subject),
    issuer: oneLine(issuer),
    notBefore: new Date(validFrom).toISOString(),
    notAfter: new Date(validTo).toISOString(),
    names:
      subjectAltName === ""
        ? []
        : subjectAltName.split(", ").map((name) => name.replace(/^(DNS|IP Address):/, "")),
    from,
    isAuthority: ca,
  };
}

/** Node has no text for an empty name. */
function oneLine(name = ""): string {
  return name.split("\n").join(", ");
}
