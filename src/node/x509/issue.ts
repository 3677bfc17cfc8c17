// Creates and renews certificates. @peculiar/asn1-x509 encodes a certificate and OpenSSL signs it. The ASN.1 library is
// slow to load, so a member must import this file only on demand.
import {
  createHash,
  createPublicKey,
  generateKeyPairSync,
  type KeyObject,
  randomBytes,
  sign,
} from "node:crypto";
import { AsnConvert, OctetString } from "@peculiar/asn1-schema";
import * as x509 from "@peculiar/asn1-x509";
import { canonicalIp } from "../../base/ip-address.ts";
import { encodePem, pemBlocks } from "./pem.ts";

/** Pairs of an attribute's object identifier and its text. */
export type DistinguishedName = readonly (readonly [string, string])[];

/** A CA's certificate and its private key. */
export type Issuer = { readonly pem: string; readonly key: KeyObject };

export type Validity = { readonly notBefore: Date; readonly notAfter: Date };

export type CertificateRequest = Validity & {
  readonly subject: DistinguishedName;
  /** Absent for a self-signed certificate. */
  readonly issuer?: Issuer;
  /** The curve of a new ECDSA key, or an existing key. With an issuer, its public half is enough. */
  readonly key: "P-256" | "P-521" | KeyObject;
  readonly isCa: boolean;
  readonly keyUsages: readonly (keyof typeof x509.KeyUsageFlags)[];
  /** Object identifiers. */
  readonly extendedUsages: readonly string[];
  /** Host names and IP addresses. */
  readonly hosts: readonly string[];
};

export type Renewal = Validity & {
  readonly issuer: Issuer;
  /** Host names and IP addresses to add. */
  readonly hosts?: readonly string[];
  /** Replaces the extended key usages. */
  readonly extendedUsages?: readonly string[];
  /** Replaces the key. */
  readonly key?: KeyObject;
};

type Signature = { readonly digest: string | null; readonly algorithm: string; readonly parameters?: null };

/** Indexed by the curve of the signing key, or by its type. */
const SIGNATURES: Readonly<Record<string, Signature>> = {
  prime256v1: { digest: "sha256", algorithm: "1.2.840.10045.4.3.2" },
  secp384r1: { digest: "sha384", algorithm: "1.2.840.10045.4.3.3" },
  secp521r1: { digest: "sha512", algorithm: "1.2.840.10045.4.3.4" },
  rsa: { digest: "sha256", algorithm: "1.2.840.113549.1.1.11", parameters: null },
  ed25519: { digest: null, algorithm: "1.3.101.112" },
};

export function issueCertificate(request: CertificateRequest): Issuer {
  const key =
    typeof request.key === "string"
      ? generateKeyPairSync("ec", { namedCurve: request.key }).privateKey
      : request.key;
  const body = new x509.TBSCertificate({
    subject: nameOf(request.subject),
    subjectPublicKeyInfo: AsnConvert.parse(keyInfoOf(key), x509.SubjectPublicKeyInfo),
  });
  const usages = request.keyUsages.reduce((bits, usage) => bits | x509.KeyUsageFlags[usage], 0);
  setExtension(body, x509.id_ce_keyUsage, new x509.KeyUsage(usages), true);
  setUsages(body, request.extendedUsages);
  if (request.isCa) {
    setExtension(body, x509.id_ce_basicConstraints, new x509.BasicConstraints({ cA: true }), true);
    const keyId = createHash("sha1").update(keyInfoOf(key)).digest();
    setExtension(body, x509.id_ce_subjectKeyIdentifier, new x509.SubjectKeyIdentifier(keyId));
  }
  addHosts(body, request.hosts);
  return { pem: complete(body, request, request.issuer ?? { key }), key };
}

/** Signs a certificate again, with the same subject, key and extensions. Takes DER and returns PEM. */
export function renewCertificate(raw: Buffer, renewal: Renewal): string {
  const body = bodyOf(raw);
  if (renewal.key !== undefined)
    body.subjectPublicKeyInfo = AsnConvert.parse(keyInfoOf(renewal.key), x509.SubjectPublicKeyInfo);
  setUsages(body, renewal.extendedUsages ?? []);
  addHosts(body, renewal.hosts ?? []);
  return complete(body, renewal, renewal.issuer);
}

export function canSignWith(key: KeyObject): boolean {
  return signatureOf(key) !== undefined;
}

function signatureOf(key: KeyObject): Signature | undefined {
  return SIGNATURES[key.asymmetricKeyDetails?.namedCurve ?? key.asymmetricKeyType ?? ""];
}

/** Fills in the fields that depend on the issuer, and signs. An issuer without `pem` is the subject itself. */
function complete(
  body: x509.TBSCertificate,
  { notBefore, notAfter }: Validity,
  issuer: { readonly pem?: string; readonly key: KeyObject },
): string {
  const signature = signatureOf(issuer.key);
  if (signature === undefined) throw new Error("the signing key must be RSA, ECDSA or Ed25519");
  const { digest, ...algorithm } = signature;
  const ca = issuer.pem === undefined ? undefined : bodyOf(pemBlocks(issuer.pem)[0]!.bytes);
  body.version = x509.Version.v3;
  // The first byte makes the number positive and its encoding minimal.
  body.serialNumber = Uint8Array.of(1, ...randomBytes(15)).buffer;
  body.signature = new x509.AlgorithmIdentifier(algorithm);
  body.issuer = (ca ?? body).subject;
  body.validity = new x509.Validity({ notBefore: inSeconds(notBefore), notAfter: inSeconds(notAfter) });
  // OpenSSL needs the key identifier to choose between two CAs of the same name.
  const keyId = ca?.extensions?.find(({ extnID }) => extnID === x509.id_ce_subjectKeyIdentifier);
  const keyIdentifier = keyId && AsnConvert.parse(keyId.extnValue, x509.KeyIdentifier);
  setExtension(
    body,
    x509.id_ce_authorityKeyIdentifier,
    keyIdentifier && new x509.AuthorityKeyIdentifier({ keyIdentifier }),
  );
  return signCertificate(body, digest, issuer.key);
}

/** Returns PEM. */
export function signCertificate(
  tbsCertificate: x509.TBSCertificate,
  digest: string | null,
  key: KeyObject,
): string {
  const signature = sign(digest, Buffer.from(AsnConvert.serialize(tbsCertificate)), key);
  const certificate = new x509.Certificate({
    tbsCertificate,
    signatureAlgorithm: tbsCertificate.signature,
    signatureValue: Uint8Array.from(signature).buffer,
  });
  return encodePem("CERTIFICATE", Buffer.from(AsnConvert.serialize(certificate)));
}

/** Drops the milliseconds. The library would encode them for times after 2049, and Go rejects that encoding. */
function inSeconds(time: Date): Date {
  return new Date(time.getTime() - time.getUTCMilliseconds());
}

function bodyOf(raw: Buffer): x509.TBSCertificate {
  return AsnConvert.parse(raw, x509.Certificate).tbsCertificate;
}

function keyInfoOf(key: KeyObject): Buffer {
  return (key.type === "public" ? key : createPublicKey(key)).export({ format: "der", type: "spki" });
}

function nameOf(name: DistinguishedName): x509.Name {
  const attributes = name.map(([type, text]) => {
    const isPrintable = /^[A-Za-z0-9 '()+,./:=?-]*$/.test(text);
    const value = new x509.AttributeValue(isPrintable ? { printableString: text } : { utf8String: text });
    return new x509.AttributeTypeAndValue({ type, value });
  });
  return new x509.Name(attributes.map((attribute) => new x509.RelativeDistinguishedName([attribute])));
}

/** Replaces an extension, or removes it if `value` is undefined. */
function setExtension(
  body: x509.TBSCertificate,
  extnID: string,
  value: object | undefined,
  critical = false,
): void {
  const all = [...(body.extensions ?? [])].filter((extension) => extension.extnID !== extnID);
  if (value !== undefined)
    all.push(
      new x509.Extension({ extnID, critical, extnValue: new OctetString(AsnConvert.serialize(value)) }),
    );
  if (all.length > 0) body.extensions = new x509.Extensions(all);
  else delete body.extensions;
}

function setUsages(body: x509.TBSCertificate, usages: readonly string[]): void {
  if (usages.length > 0) setExtension(body, x509.id_ce_extKeyUsage, new x509.ExtendedKeyUsage([...usages]));
}

function addHosts(body: x509.TBSCertificate, hosts: readonly string[]): void {
  if (hosts.length === 0) return;
  const old = body.extensions?.find(({ extnID }) => extnID === x509.id_ce_subjectAltName);
  const kept = old === undefined ? [] : AsnConvert.parse(old.extnValue, x509.SubjectAlternativeName);
  const added = hosts.map((host) => {
    const iPAddress = canonicalIp(host);
    return new x509.GeneralName(iPAddress === undefined ? { dNSName: host } : { iPAddress });
  });
  const names = new x509.SubjectAlternativeName([...kept, ...added]);
  setExtension(body, x509.id_ce_subjectAltName, names, old?.critical);
}
