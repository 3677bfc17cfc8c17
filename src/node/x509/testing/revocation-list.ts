// Creates certificate revocation lists for tests.
import { AsnConvert } from "@peculiar/asn1-schema";
import * as x509 from "@peculiar/asn1-x509";
import { Integer } from "asn1js";

/** Creates a CRL with these hexadecimal serials. Neither etcd nor this project checks its signature. */
export function revocationList(serials: readonly string[]): Buffer {
  const signature = new x509.AlgorithmIdentifier({ algorithm: "1.2.840.10045.4.3.4" });
  const time = new x509.Time(new Date(1.7e12));
  const revokedCertificates = serials.map((serial) => {
    const bytes = Uint8Array.from(Integer.fromBigInt(BigInt(`0x${serial}`)).valueBlock.valueHexView);
    return new x509.RevokedCertificate({ userCertificate: bytes.buffer, revocationDate: time });
  });
  const tbsCertList = new x509.TBSCertList({
    version: x509.Version.v2,
    signature,
    thisUpdate: time,
    revokedCertificates,
  });
  const list = new x509.CertificateList({
    tbsCertList,
    signatureAlgorithm: signature,
    signature: new ArrayBuffer(1),
  });
  return Buffer.from(AsnConvert.serialize(list));
}
