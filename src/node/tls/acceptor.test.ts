// Goal: no certificate of an unauthenticated client is parsed, results match etcd's, and revocation fails closed.
// Method: unusual and malicious chains in real handshakes. The expected results are those of etcd 3.7.
import assert from "node:assert/strict";
import { generateKeyPairSync, type KeyObject } from "node:crypto";
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { connect, TLSSocket } from "node:tls";
import { AsnConvert, OctetString } from "@peculiar/asn1-schema";
import * as x509 from "@peculiar/asn1-x509";
import { silentLogger } from "../../ports/logger.ts";
import { Listener } from "../listener/listener.ts";
import { temporaryDirectory } from "../testing/temporary-directory.ts";
import { COMMON_NAME, leafInPem } from "../x509/certificate.ts";
import { type DistinguishedName, issueCertificate, signCertificate } from "../x509/issue.ts";
import { revocationList } from "../x509/testing/revocation-list.ts";
import { CLIENT_USAGE, Verifier } from "../x509/verifier.ts";
import { TlsContext } from "./context.ts";

type Issued = { readonly subject: DistinguishedName; readonly pem: string; readonly key: KeyObject };
type Change = (body: x509.TBSCertificate) => void;

const HOST = "m0.etcd";
const UNKNOWN = /certificate signed by unknown authority/;

/** A name with a dot creates a leaf certificate for that host; any other name creates a CA. */
function issue(name: string, issuer?: Issued, ...changes: Change[]): Issued {
  const subject = [[COMMON_NAME, name]] as const;
  const isCa = !name.includes(".");
  const { pem, key } = issueCertificate({
    subject,
    ...(issuer && { issuer }),
    key: "P-256",
    notBefore: new Date(0),
    notAfter: new Date("2200-01-01T00:00:00.123Z"),
    isCa,
    keyUsages: ["digitalSignature", "keyCertSign"],
    extendedUsages: [],
    hosts: isCa ? [] : [name],
  });
  const body = AsnConvert.parse(leafInPem(pem).raw, x509.Certificate).tbsCertificate;
  for (const change of changes) change(body);
  return { subject, key, pem: signCertificate(body, "sha256", issuer?.key ?? key) };
}

const extension =
  (extnID: string, hex: string): Change =>
  (body) =>
    body.extensions!.push(
      new x509.Extension({ extnID, extnValue: new OctetString(Buffer.from(hex, "hex")) }),
    );
const keyInfo =
  (der: Buffer): Change =>
  (body) => {
    body.subjectPublicKeyInfo = AsnConvert.parse(der, x509.SubjectPublicKeyInfo);
  };
const negativeSerial: Change = (body) => {
  body.serialNumber = Uint8Array.of(0x81).buffer;
};
const expired: Change = (body) => {
  body.validity.notAfter = new x509.Time(new Date(1000));
};
const infinity: Change = (body) => {
  body.subjectPublicKeyInfo.subjectPublicKey = new ArrayBuffer(1);
};
const keyText = ({ key }: Issued): string => String(key.export({ format: "pem", type: "pkcs8" }));
const listOf = (...revoked: Issued[]): Buffer =>
  revocationList(["1", ...revoked.map(({ pem }) => leafInPem(pem).serial.toString(16))]);

const directory = temporaryDirectory();
function write(name: string, content: string | Buffer): string {
  rmSync(join(directory, name), { force: true });
  writeFileSync(join(directory, name), content);
  return join(directory, name);
}

const root = issue("R&D");
const own = issue(HOST, root);
const upper = issue("upper", root);
let report: (verdict: string) => void;
const listener = await Listener.open({
  address: { kind: "tcp", host: "127.0.0.1", port: 0 },
  tls: new TlsContext(
    {
      certFile: write("crt", own.pem),
      keyFile: write("key", keyText(own)),
      trustedCaFile: write("ca", root.pem),
      crlFile: write("crl", listOf()),
      clientCertAuth: true,
      allowedCommonNames: [],
      allowedHostnames: [HOST],
      ciphers: undefined,
      minVersion: undefined,
      maxVersion: undefined,
    },
    silentLogger,
  ),
  alsoPlain: true,
  onHttp2: (socket) => {
    let bytes = 0;
    socket.on("error", () => {}).on("data", ({ length }) => (bytes += length));
    socket.on("end", () => report(bytes === REQUEST.length ? "admitted" : `only ${bytes} bytes`));
  },
  onHttp1: undefined,
  logger: { ...silentLogger, warn: (_message, fields) => report(String(fields?.["error"])) },
});
/** Sent immediately after the handshake; must not be counted as part of it. */
const REQUEST = Buffer.alloc(100_000);

after(() => {
  listener.close();
});

async function expectVerdict(
  expected: RegExp,
  chain: Issued[],
  versions: ("TLSv1.2" | "TLSv1.3")[] = ["TLSv1.2", "TLSv1.3"],
  suite = "",
): Promise<void> {
  for (const maxVersion of versions) {
    const pair = { cert: chain.map(({ pem }) => pem).join(""), key: keyText(chain[0]!) };
    const lenient = { ca: [], ciphers: `${suite}:DEFAULT@SECLEVEL=0`, rejectUnauthorized: false };
    const socket = connect(listener.port, "127.0.0.1", {
      ...pair,
      ...lenient,
      maxVersion,
      ALPNProtocols: ["h2"],
    });
    socket.on("error", () => {}).end(REQUEST);
    const verdict = await new Promise<string>((resolve) => (report = resolve));
    socket.destroy();
    assert.match(verdict, expected);
  }
}

test("a malformed certificate is parsed only if a trusted key has signed it", async () => {
  const damages: [Change, RegExp][] = [
    [extension("2.5.29.32", "30023000"), /invalid certificate policies/],
    [extension("2.5.29.33", "3006300406022a03"), /invalid policy mappings/],
    [extension("2.5.29.54", "02810101"), /invalid inhibit any policy/],
    [extension("2.5.29.19", "3000"), /duplicate extension/],
    [negativeSerial, /negative serial/],
    [infinity, /invalid elliptic curve point/],
  ];
  for (const [damage, reason] of damages) {
    const [forged, signed] = [issue("odd", issue("R&D"), damage), issue("odd", root, damage)];
    await expectVerdict(UNKNOWN, [issue(HOST, forged), forged]);
    await expectVerdict(reason, [issue(HOST, signed), signed]);
    await expectVerdict(reason, [own, forged]);
  }
});

test("an unauthenticated client's chain is bounded in bytes, certificates and signature checks", async () => {
  const forged = issue(HOST, issue("R&D"));
  await expectVerdict(/handshake is larger than 32768 bytes/, Array(100).fill(forged));
  await expectVerdict(/more than 16 certificates/, Array(17).fill(forged));
  const sent = Array(9).fill(leafInPem(forged.pem).raw);
  const verifier = new Verifier([root, issue("R&D")].map(({ pem }) => leafInPem(pem)));
  assert.match(verifier.verify(sent, { usage: CLIENT_USAGE, now: 0 }).refusal!, /attempts limit/);
});

test("with every cipher suite, OpenSSL gets an unusual key only if a trusted key has signed it", async (t) => {
  const explicit = generateKeyPairSync("ec", { namedCurve: "P-256", paramEncoding: "explicit" }).publicKey;
  const costly = issue("costly", undefined, keyInfo(explicit.export({ format: "der", type: "spki" })));
  const completed = t.mock.method(TlsContext.prototype, "refusal");
  for (const suite of ["TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256"]) {
    completed.mock.resetCalls();
    await expectVerdict(UNKNOWN, [issue(HOST, costly), costly], undefined, suite);
    await expectVerdict(/unsupported public key/, [own, costly], undefined, suite);
    assert.equal(completed.mock.callCount(), 0);
    await expectVerdict(
      /admitted/,
      [issue(HOST, root, extension("1.2.3", "00".repeat(20_000)))],
      undefined,
      suite,
    );
    assert.equal(completed.mock.callCount(), 2);
  }
});

test("a client is verified by the certificate that OpenSSL received, even if another one was screened", async (t) => {
  t.mock.method(TLSSocket.prototype, "getPeerCertificate", () => leafInPem(issue(HOST).pem));
  await expectVerdict(UNKNOWN, [own]);
});

test("intermediates count in any order, and only when they are sent", async () => {
  const lower = issue("lower", upper);
  const leaf = issue(HOST, lower);
  const old = issue("upper", root, keyInfo(leafInPem(upper.pem).publicKey.raw), expired);
  await expectVerdict(/admitted/, [leaf, upper, root, lower]);
  await expectVerdict(/admitted/, [leaf, lower, old, issue("upper", root), upper]);
  await expectVerdict(/has expired/, [leaf, lower, old]);
  await expectVerdict(UNKNOWN, [leaf, lower]);
});

test("a wildcard must be the whole first label, and cannot bypass a name constraint", async () => {
  await expectVerdict(/admitted/, [issue("*.etcd", root)]);
  for (const name of ["m*.etcd", "m0.*", "*.m0.etcd"])
    await expectVerdict(/authentication failed/, [issue(name, root)]);
  const limited = issue(
    "limited",
    root,
    extension("2.5.29.30", `300da10b30098207${Buffer.from(HOST).toString("hex")}`),
  );
  for (const name of [HOST, "*.etcd"]) await expectVerdict(/is excluded/, [issue(name, limited), limited]);
});

test("a key that Go does not support is rejected at every attempt", async () => {
  const pairs = [
    generateKeyPairSync("rsa", { modulusLength: 768 }),
    generateKeyPairSync("rsa-pss", { modulusLength: 2048 }),
  ];
  for (const { publicKey, privateKey: key } of pairs) {
    const leaf = issue(HOST, root, keyInfo(publicKey.export({ format: "der", type: "spki" })));
    await expectVerdict(/insecure|unsupported public key/, [{ ...leaf, key }], ["TLSv1.2", "TLSv1.2"]);
  }
});

const asPem = (der: Buffer): string =>
  `-----BEGIN X509 CRL-----\n${der.toString("base64")}\n-----END X509 CRL-----\n`;

test("every CRL in the file applies to every certificate that is sent", async () => {
  const leaf = issue(HOST, upper);
  for (const content of [
    listOf(upper),
    `${asPem(listOf())}a comment\n${asPem(listOf(leaf))}`,
    Buffer.concat([listOf(), Buffer.from("\n"), listOf(leaf), Buffer.from("\n")]),
  ]) {
    write("crl", content);
    await expectVerdict(/certificate serial 01\w{30} revoked/, [leaf, upper]);
    await expectVerdict(/admitted/, [own]);
  }
});

test("while the CRL file cannot be read, every client is rejected", async () => {
  const [der, pem] = [listOf(), asPem(listOf())];
  const mixed = [Buffer.concat([Buffer.from(pem), der]), Buffer.concat([der, Buffer.from(pem)])];
  for (const content of ["", der.subarray(0, -1), pem + pem.slice(0, 40), pem.slice(0, 40) + pem, ...mixed]) {
    write("crl", content);
    await expectVerdict(/malformed crl \(CRL file .*no certificate is accepted/, [own]);
  }
  write("crl", der);
  await expectVerdict(/admitted/, [own]);
  rmSync(join(directory, "crl"));
  await expectVerdict(/no such file/, [own]);
  write("crl", der);
  await expectVerdict(/admitted/, [own]);
});

test("the buffers that a connection keeps are not parts of Node's pool", async ({ mock }) => {
  const { poolSize } = Buffer;
  const screen = mock.method(Verifier.prototype, "screen");
  await expectVerdict(/admitted/, [own], ["TLSv1.3"]);
  assert.ok(screen.mock.calls[0]!.arguments[0][0]!.buffer.byteLength < poolSize / 2);
  assert.equal(Buffer.poolSize, poolSize);
});
