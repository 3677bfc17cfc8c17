// Goal: the peer port records what it gives, refuses clients, and admits members with any kind of certificate. Method:
// real members, with certificates like kubeadm's.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { request } from "node:https";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { crc32c } from "../../base/crc32c.ts";
import { Client } from "../../client/client.ts";
import { hexId } from "../../core/cluster/ids.ts";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import { leafInPem } from "../../node/x509/certificate.ts";
import { renewCertificate } from "../../node/x509/issue.ts";
import { CLIENT_USAGE } from "../../node/x509/verifier.ts";
import { parseLine, type RequestLine } from "../../service/audit/line.ts";
import { freePorts } from "../../tools/lab/engine/ports.ts";
import { issue, makeCa, writeCertificates, writePair } from "../../tools/lab-state/certificates.ts";
import { startTestServer } from "./testing/test-server.ts";

const ca = makeCa("ca");
const pki = temporaryDirectory({
  "copy.crt": ca.pem,
  "other.crt": makeCa("ca").pem,
  policy: "rules: [{ record: false }]",
});
writeCertificates(pki, ca, ["member", "thief"]);
const { cert, key } = issue(ca, "client");
const { raw, notBefore, notAfter } = leafInPem(cert);
const validity = { notBefore: new Date(notBefore), notAfter: new Date(notAfter) };
writePair(pki, "client", {
  key,
  cert: renewCertificate(raw, { ...validity, issuer: ca, extendedUsages: [CLIENT_USAGE] }),
});

async function start(t: TestContext, port: number, ...flags: string[]) {
  const directory = temporaryDirectory();
  const url = `https://127.0.0.1:${port}`;
  const server = await startTestServer(
    join(directory, "data"),
    ...[
      `--listen-peer-urls=${url}`,
      `--initial-advertise-peer-urls=${url}`,
      `--initial-cluster=default=${url}`,
    ],
    ...[
      `--peer-cert-file=${pki}/member.crt`,
      `--peer-key-file=${pki}/member.key`,
      `--peer-trusted-ca-file=${pki}/ca.crt`,
    ],
    ...[
      `--audit-log-path=${directory}/audit`,
      `--audit-policy-file=${pki}/policy`,
      `--log-outputs=${directory}/log`,
    ],
    ...flags,
  );
  const client = new Client({ endpoints: server.endpoint });
  t.after(async () => {
    await client.close();
    await server.close();
  });
  const call = (name: string, route: string, body: string | Buffer = "") =>
    new Promise<number | undefined>((resolve, reject) => {
      const [method, path] = route.split(" ");
      const tls = {
        ca: ca.pem,
        cert: readFileSync(`${pki}/${name}.crt`),
        key: readFileSync(`${pki}/${name}.key`),
      };
      const headers = {
        "X-Etcd-Cluster-ID": hexId(server.member.replica.membership.clusterId),
        "X-Server-Version": "3.7.0",
        "Content-Length": body.length,
      };
      request(url + path, { method, headers, agent: false, ...tls }, (response) =>
        resolve(response.resume().statusCode),
      )
        .on("error", reject)
        .end(body);
    });
  /** Stops the server, which completes its logs. */
  const stop = async () => {
    await server.close();
    const lines = readFileSync(`${directory}/audit`, "latin1")
      .split("\n")
      .slice(0, -1)
      .map(parseLine) as RequestLine[];
    return {
      lines: lines.filter(({ via, count }) => via === "peer" && count === undefined),
      log: readFileSync(`${directory}/log`, "utf8"),
    };
  };
  return { member: server.member, client, call, stop };
}

test("each path with data refuses a client, and records what it gives to others, whatever the policy says", async (t) => {
  const { client, call, stop } = await start(t, (await freePorts(1))[0]!);
  await client.lease.grant(600, { id: 7n });
  await client.put("secret", "v", { lease: 7n });
  const wanted = [{ kind: "value", main: 2, sub: 0, keyCrc: crc32c(Buffer.from("secret")), length: 1 }];
  const routes = {
    "POST /cairn/copies": JSON.stringify({ history: "", wanted }),
    "POST /cairn/holdings": JSON.stringify({ term: 2, first: 3, last: 4 }),
    // A MsgProp with one entry, a MsgSnap after its length, and a request for the keys of lease 7.
    "POST /raft": Buffer.from("08023a00", "hex"),
    "POST /raft/snapshot": Buffer.from("00000000000000020807", "hex"),
    "POST /leases/internal": Buffer.from("0a0408071001", "hex"),
    "POST /leases": "",
    "POST /cairn/leases": Buffer.from("0000000000000007", "hex"),
    "GET /members/hashkv": "{}",
    "POST /members/promote/1": "",
    "GET /raft/snapshot/00": "",
  };
  for (const [route, body] of Object.entries(routes)) {
    assert.equal(await call("client", route), 401, route);
    assert.notEqual(await call("thief", route, body), 401, route);
  }
  for (const path of ["/members", "/version", "/raft/probing", "/downgrade/enabled"])
    assert.equal(await call("client", `GET ${path}`), 200, path);
  const { lines } = await stop();
  assert.deepEqual(
    lines
      .filter(({ certificate }) => certificate === "thief")
      .map(({ method, keys }) => [method, ...keys!.map(({ op, key }) => `${op} ${key || "*"}`)].join(" ")),
    [
      "PeerConnection",
      "PeerCopies get secret",
      "PeerEntries get *",
      "PeerMessage put * delete *",
      "PeerMessage put * delete *",
      "PeerLease get secret",
      "PeerLease",
      "PeerHash",
      "PeerPromote",
    ],
  );
  const refusal = lines.find(({ result }) => result === "Unauthenticated")!;
  assert.match(`${refusal.certificate} ${refusal.address}`, /^client 127\.0\.0\.1:\d+$/);
});

test("a member with a certificate for clients only joins, and its snapshot is recorded", async (t) => {
  const [first, second] = (await freePorts(2)) as [number, number];
  const a = await start(t, first, "--snapshot-catchup-entries=1");
  for (let i = 0; i < 10; i++) await a.client.put("k", "v");
  await a.client.cluster.memberAdd([`https://127.0.0.1:${second}`], { isLearner: true });
  // The checkpoint drops the first entries, so the new member needs a snapshot.
  await a.member.housekeeping.checkpointNow();
  await start(
    t,
    second,
    "--name=b",
    "--initial-cluster-state=existing",
    `--initial-cluster=default=https://127.0.0.1:${first},b=https://127.0.0.1:${second}`,
    `--peer-client-cert-file=${pki}/client.crt`,
    `--peer-client-key-file=${pki}/client.key`,
  );
  const { lines } = await a.stop();
  assert.ok(lines.every(({ result }) => result === "OK"));
  assert.ok(
    lines.some(
      ({ method, address }) => method === "PeerSnapshot" && address === `https://127.0.0.1:${second}`,
    ),
  );
});

test("a member warns if the clients' CA opens its peer port", async (t) => {
  const warns = async (...flags: string[]): Promise<boolean> => {
    const { stop } = await start(t, (await freePorts(1))[0]!, ...flags);
    return (await stop()).log.includes("through the peer port");
  };
  assert.ok(await warns(`--trusted-ca-file=${pki}/copy.crt`));
  assert.ok(await warns("--peer-trusted-ca-file="));
  assert.ok(!(await warns(`--trusted-ca-file=${pki}/other.crt`)));
  assert.ok(!(await warns(`--trusted-ca-file=${pki}/ca.crt`, "--peer-cert-allowed-hostname=localhost")));
});
