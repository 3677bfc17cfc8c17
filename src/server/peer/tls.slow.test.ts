// Goal: members verify each other's certificates like etcd: CA, revocation, names and addresses, allowed names; changed
// files apply without a restart. Method: generated self-signed certificates.
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import type { PeerTlsOptions } from "../../config/listening.ts";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import { selfSignedCertificate } from "../../node/tls/self-signed.ts";
import { COMMON_NAME } from "../../node/x509/certificate.ts";
import { issueCertificate } from "../../node/x509/issue.ts";
import { CLIENT_USAGE } from "../../node/x509/verifier.ts";
import { silentLogger } from "../../ports/logger.ts";
import type { Resolver } from "./san-check.ts";
import { NAMED_CERTIFICATE, NAMED_KEY } from "./testing/named-certificate.ts";
import { NO_TLS } from "./testing/no-tls.ts";
import { append, connectedPair, TestMember, type TestMemberOptions } from "./testing/test-member.ts";

const directory = temporaryDirectory();
let made = 0;

/** Creates a self-signed certificate for these hosts. */
function certificateFor(...hosts: readonly string[]): Promise<{ certFile: string; keyFile: string }> {
  return selfSignedCertificate({
    directory: join(directory, `${made++}`),
    hosts: hosts.map((host) => `${host}:2380`),
    validityYears: 1,
    clientUsage: true,
    logger: silentLogger,
  });
}

const own = await certificateFor("127.0.0.1");
const mutual: PeerTlsOptions = { ...NO_TLS, ...own, trustedCaFile: own.certFile, clientCertAuth: true };

async function refuses(
  client: PeerTlsOptions,
  server: PeerTlsOptions,
  error: RegExp,
  more: TestMemberOptions = {},
): Promise<void> {
  const a = await new TestMember(0xan, { ...more, tls: client }).start();
  const b = await new TestMember(0xbn, { ...more, tls: server }).start();
  a.knows(b);
  await b.until(() => b.lines("rejected connection on peer endpoint").some((line) => error.test(line)));
  assert.equal(b.messages.length, 0);
  await Promise.all([a.close(), b.close()]);
}

async function connects(
  client: PeerTlsOptions,
  server: PeerTlsOptions,
  more: TestMemberOptions = {},
): Promise<void> {
  const a = await new TestMember(0xan, { ...more, tls: client }).start();
  const b = await new TestMember(0xbn, { ...more, tls: server }).start();
  a.knows(b);
  b.network.transport.addPeer(a.localId, ["https://127.0.0.1:1"]);
  await b.connected(a);
  await Promise.all([a.close(), b.close()]);
}

test("members with certificates from one CA communicate over TLS in both directions", async () => {
  const [a, b] = await connectedPair({ tls: mutual });
  a.network.transport.send([append(a, b, 1, "x".repeat(200_000))]);
  b.network.transport.send([append(b, a, 1, "y")]);
  await Promise.all([b.received(1), a.received(1)]);
  assert.deepEqual(await a.network.client.versions([b.url], 60_000), { server: "3.7.5", cluster: "3.7.0" });
  await Promise.all([a.close(), b.close()]);
});

test("with --peer-auto-tls no certificate is verified", async () => {
  const other = await certificateFor("127.0.0.1");
  await connects({ ...NO_TLS, ...own, selfSigned: true }, { ...NO_TLS, ...other, selfSigned: true });
});

test("a client without a certificate, or with one from an unknown CA, is rejected", async () => {
  const foreign = await certificateFor("127.0.0.1");
  await refuses({ ...NO_TLS, selfSigned: true, ...foreign }, mutual, /failed to verify certificate/);
});

test("a server with a certificate from an unknown CA is rejected", async () => {
  const foreign = await certificateFor("127.0.0.1");
  const a = await new TestMember(0xan, { tls: mutual }).start();
  const b = await new TestMember(0xbn, { tls: { ...mutual, ...foreign, trustedCaFile: "" } }).start();
  a.knows(b);
  await a.until(() =>
    a
      .lines("peer deactivated again")
      .some((line) =>
        line.includes("tls: failed to verify certificate: x509: certificate signed by unknown authority"),
      ),
  );
  await Promise.all([a.close(), b.close()]);
});

test("a client certificate must match the client's address, unless the check is disabled", async () => {
  const elsewhere = await certificateFor("10.9.9.9");
  const server = { ...mutual, trustedCaFile: elsewhere.certFile };
  const client = { ...mutual, clientCertFile: elsewhere.certFile, clientKeyFile: elsewhere.keyFile };
  await refuses(client, server, /certificate is valid for 10\.9\.9\.9, not 127\.0\.0\.1/);
  await connects(client, { ...server, skipClientSanVerification: true });
});

test("DNS names in a certificate are checked by forward and reverse lookup", async () => {
  const named = await certificateFor("peer.example");
  const server = { ...mutual, trustedCaFile: named.certFile };
  const client = { ...mutual, clientCertFile: named.certFile, clientKeyFile: named.keyFile };
  const nobody: Resolver = { reverse: async () => [], lookup: async () => ["10.0.0.1"] };
  const forward: Resolver = { ...nobody, lookup: async () => ["127.0.0.1"] };
  await refuses(client, server, /"127\.0\.0\.1\\" does not match any of DNSNames/, { resolver: nobody });
  await connects(client, server, { resolver: forward });
});

test("a lookup that never ends does not delay the match of another name in the certificate", async () => {
  const named = await certificateFor("dead.example", "live.example");
  const server = { ...mutual, trustedCaFile: named.certFile };
  const client = { ...mutual, clientCertFile: named.certFile, clientKeyFile: named.keyFile };
  const never = new Promise<never>(() => {});
  const lookup = async (name: string): Promise<string[]> => (name === "live.example" ? ["127.0.0.1"] : never);
  await connects(client, server, { resolver: { reverse: () => never, lookup } });
});

test("allowed names apply to clients", async () => {
  const server = { ...mutual, allowedCommonNames: ["somebody"] };
  await refuses(mutual, server, /client certificate authentication failed/);
  await connects(mutual, { ...mutual, allowedHostnames: ["127.0.0.1"] });
});

test("members communicate if each allows the other's name, and reject servers with another name", async () => {
  const [certFile, keyFile] = [join(directory, "named.pem"), join(directory, "named-key.pem")];
  writeFileSync(certFile, NAMED_CERTIFICATE);
  writeFileSync(keyFile, NAMED_KEY);
  const named = { ...mutual, certFile, keyFile, trustedCaFile: certFile };
  const tls = { ...named, allowedCommonNames: ["somebody", "peer.example"] };
  const [a, b] = await connectedPair({ tls });
  await Promise.all([a.close(), b.close()]);
  const caller = await new TestMember(0xan, { tls: { ...named, allowedCommonNames: ["somebody"] } }).start();
  const called = await new TestMember(0xbn, { tls: named }).start();
  caller.knows(called);
  await caller.until(() =>
    caller
      .lines("peer deactivated again")
      .some((line) => line.includes("client certificate authentication failed")),
  );
  await Promise.all([caller.close(), called.close()]);
});

test("a changed CA and certificate apply to new connections", async () => {
  const next = await certificateFor("127.0.0.1");
  const [cert, key, trusted] = ["swap.pem", "swap-key.pem", "trusted.pem"].map((name) =>
    join(directory, name),
  ) as [string, string, string];
  writeFileSync(trusted, readFileSync(own.certFile));
  writeFileSync(cert, readFileSync(own.certFile));
  writeFileSync(key, readFileSync(own.keyFile));
  const swapped = { ...mutual, certFile: cert, keyFile: key, trustedCaFile: trusted };
  const a = await new TestMember(0xan, { tls: swapped }).start();
  const b = await new TestMember(0xbn, { tls: { ...mutual, ...next } }).start();
  a.knows(b);
  b.knows(a);
  // b's certificate is from a CA that a does not trust yet.
  await a.logged("peer deactivated again");
  await a.logged("rejected connection on peer endpoint");
  writeFileSync(trusted, readFileSync(next.certFile));
  await Promise.all([a.connected(b), b.connected(a)]);
  // Now a's certificate changes too.
  writeFileSync(key, readFileSync(next.keyFile));
  writeFileSync(cert, readFileSync(next.certFile));
  const late = await new TestMember(0xen, {
    tls: { ...mutual, ...next, trustedCaFile: next.certFile },
  }).start();
  late.knows(a);
  a.knows(late);
  await Promise.all([a.connected(late), late.connected(a)]);
  await Promise.all([a.close(), b.close(), late.close()]);
});

test("a client cannot take over the streams of a connected member, and both have audit lines", async (t) => {
  const { pem, key } = issueCertificate({
    ...{ subject: [[COMMON_NAME, "client"]], key: "P-256", isCa: false, hosts: [] },
    ...{ keyUsages: ["digitalSignature"], extendedUsages: [CLIENT_USAGE] },
    ...{ notBefore: new Date("2020-01-01"), notAfter: new Date("2120-01-01") },
  });
  const files = temporaryDirectory({
    cert: pem,
    key: key.export({ format: "pem", type: "pkcs8" }),
    cas: pem + readFileSync(own.certFile),
  });
  let log = "";
  const a = await new TestMember(0xan, {
    tls: { ...mutual, trustedCaFile: join(files, "cas") },
    audit: {
      write: ({ bytes, length }) => {
        log += `${Buffer.from(bytes.subarray(0, length))}\n`;
      },
    },
  }).start();
  const b = await new TestMember(0xbn, { tls: mutual }).start();
  const client = await new TestMember(0xbn, {
    tls: { ...mutual, clientCertFile: join(files, "cert"), clientKeyFile: join(files, "key") },
  }).start();
  t.after(() => Promise.all([a.close(), b.close(), client.close()]));
  a.memberList.push({ id: b.localId, name: "b", peerUrls: [b.url], clientUrls: [], isLearner: false });
  a.raftLeader = b.localId;
  a.knows(b);
  b.knows(a);
  await a.connected(b);
  client.knows(a);
  await a.until(() => /"client".*"PeerStream"/.test(log));
  assert.match(log, /"certificate":"".*"PeerStream".*"op":"watch".*"name":"b".*"OK"/);
  assert.match(log, /"client".*"PeerStream".*"Unauthenticated"/);
});
