// Goal: the probe tells which clients a port accepts, and decides nothing where the answer proves nothing.
// Method: a real member with TLS, and a port that answers every handshake with one TLS alert.
import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { embed } from "../../../server/embed/embed.ts";
import { makeAuthority, writeCertificates } from "../../lab-state/certificates.ts";
import { probeAccess } from "./tls-probe.ts";

const LIMIT_MILLIS = 60_000;
const dir = mkdtempSync(join(tmpdir(), "tls-probe-"));
writeCertificates(dir, makeAuthority("authority"), ["member", "client"]);
const file = (name: string): string => join(dir, name);
const ours = {
  cert: readFileSync(file("client.crt"), "utf8"),
  key: readFileSync(file("client.key"), "utf8"),
};
after(() => rmSync(dir, { recursive: true, force: true }));

for (const [title, flags, expected] of [
  [
    "a member that demands a certificate accepts only clients that have one",
    ["--client-cert-auth", "--trusted-ca-file", file("ca.crt")],
    { withoutCertificate: "refused", withCertificate: "accepted" },
  ],
  [
    "a member that demands none accepts both",
    [],
    { withoutCertificate: "accepted", withCertificate: "accepted" },
  ],
] as const)
  test(title, async () => {
    const server = await embed([
      ...["--data-dir", file(`data${flags.length}`), "--log-outputs", "/dev/null"],
      ...["--listen-peer-urls", "http://127.0.0.1:0", "--listen-client-urls", "https://127.0.0.1:0"],
      ...["--advertise-client-urls", "https://127.0.0.1:0"],
      ...["--cert-file", file("member.crt"), "--key-file", file("member.key"), ...flags],
    ]);
    try {
      const endpoint = `127.0.0.1:${server.clientPorts[0]}`;
      assert.deepEqual(await probeAccess(endpoint, ours, LIMIT_MILLIS), expected);
      const { withCertificate, ...rest } = await probeAccess(`https://${endpoint}/`, undefined, LIMIT_MILLIS);
      assert.deepEqual([withCertificate, rest.withoutCertificate], [undefined, expected.withoutCertificate]);
    } finally {
      await server.close();
    }
  });

/** Probes a port that answers the first bytes of a client with `answer`. */
async function probe(answer: (socket: Socket) => void, millis = LIMIT_MILLIS): Promise<unknown> {
  const server = createServer((socket) => {
    socket.on("error", () => {});
    socket.once("data", () => answer(socket));
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  try {
    return await probeAccess(`127.0.0.1:${(server.address() as AddressInfo).port}`, ours, millis);
  } finally {
    server.close();
  }
}

const alert = (number: number) => (socket: Socket) =>
  void socket.end(Uint8Array.of(0x15, 3, 3, 0, 2, 2, number));

for (const [number, name] of [
  [42, "bad certificate"],
  [44, "certificate revoked"],
  [45, "certificate expired"],
  [46, "certificate unknown"],
  [48, "unknown ca"],
  [49, "access denied"],
] as const)
  test(`the alert "${name}" is a refusal`, async () => {
    assert.deepEqual(await probe(alert(number)), {
      withoutCertificate: "refused",
      withCertificate: "refused",
      alert: name,
    });
  });

test("a reset, a port without TLS, silence and another alert prove nothing", async () => {
  assert.deepEqual(await probe((socket) => socket.resetAndDestroy()), {});
  assert.deepEqual(await probe((socket) => void socket.end("HTTP/1.1 400 Bad Request\r\n\r\n")), {});
  assert.deepEqual(await probe(() => {}, 200), {});
  assert.deepEqual(await probe(alert(80)), {});
});

test("a certificate that cannot be used is an answer, not a crash", async () => {
  const broken = { cert: "no certificate", key: "no key" };
  assert.deepEqual(await probeAccess("127.0.0.1:1", broken, LIMIT_MILLIS), {});
});
