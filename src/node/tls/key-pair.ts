// Checks that a certificate matches a private key, with the error messages of Go's tls.X509KeyPair. It reads PEM data,
// never files.
import { createPrivateKey, createPublicKey, type KeyObject } from "node:crypto";
import { errorText } from "../../base/error-text.ts";
import { parseCertificate } from "../x509/certificate.ts";
import { pemBlocks } from "../x509/pem.ts";

const isKey = (type: string): boolean => type === "PRIVATE KEY" || type.endsWith(" PRIVATE KEY");

/** Returns the reason why the pair is unusable, or undefined. */
export function keyPairProblem(cert: Buffer, key: Buffer): string | undefined {
  const certBlocks = pemBlocks(cert);
  const leaf = certBlocks.find((block) => block.type === "CERTIFICATE");
  if (leaf === undefined) {
    const skipped = certBlocks.map((block) => block.type);
    if (skipped.length === 0) return "tls: failed to find any PEM data in certificate input";
    if (skipped.length === 1 && isKey(skipped[0]!)) {
      return "tls: failed to find certificate PEM data in certificate input, but did find a private key; PEM inputs may have been switched";
    }
    return `tls: failed to find "CERTIFICATE" PEM block in certificate input after skipping PEM blocks of the following types: [${skipped.join(" ")}]`;
  }
  const keyBlocks = pemBlocks(key);
  const secret = keyBlocks.find((block) => isKey(block.type));
  if (secret === undefined) {
    const skipped = keyBlocks.map((block) => block.type);
    if (skipped.length === 0) return "tls: failed to find any PEM data in key input";
    if (skipped.length === 1 && skipped[0] === "CERTIFICATE") {
      return "tls: found a certificate rather than a key in the PEM for the private key";
    }
    return `tls: failed to find PEM block with type ending in "PRIVATE KEY" in key input after skipping PEM blocks of the following types: [${skipped.join(" ")}]`;
  }
  return mismatch(leaf.bytes, secret.plain);
}

/** True if the key needs a passphrase, for which etcd has no flag. */
export function isEncryptedKey(key: Buffer): boolean {
  const secret = pemBlocks(key).find((block) => isKey(block.type));
  return (
    secret !== undefined &&
    (secret.type.startsWith("ENCRYPTED ") || /^Proc-Type:.*ENCRYPTED/m.test(secret.text))
  );
}

function mismatch(leaf: Buffer, secret: string): string | undefined {
  let publicKey: KeyObject;
  try {
    const { type, raw } = parseCertificate(leaf).publicKey;
    if (type === "other") return "tls: unknown public key algorithm";
    publicKey = createPublicKey({ key: raw, format: "der", type: "spki" });
  } catch (error) {
    return errorText(error);
  }
  let key: KeyObject;
  try {
    key = createPrivateKey(secret);
  } catch {
    return "tls: failed to parse private key";
  }
  if (publicKey.asymmetricKeyType !== key.asymmetricKeyType)
    return "tls: private key type does not match public key type";
  return publicKey.equals(createPublicKey(key)) ? undefined : "tls: private key does not match public key";
}
