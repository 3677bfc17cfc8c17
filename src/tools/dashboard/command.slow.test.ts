// Goal: `cairn dashboard` serves its page over TLS, with the limits that a member has for handshakes. Method: the
// real program with a generated certificate, and no cluster behind it.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import type { IncomingMessage } from "node:http";
import { get } from "node:https";
import { connect } from "node:net";
import { test } from "node:test";
import { builtFile } from "../../node/testing/project-files.ts";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import { selfSignedCertificate } from "../../node/tls/self-signed.ts";
import { silentLogger } from "../../ports/logger.ts";

const CAIRN = builtFile("bin/cairn");

test("with --listen-cert the page is served over TLS, and a handshake of more than 32 KiB is closed", async (t) => {
  const directory = temporaryDirectory();
  const certificate = { directory, hosts: ["127.0.0.1:1"], validityYears: 1, clientUsage: false };
  const { certFile, keyFile } = await selfSignedCertificate({ ...certificate, logger: silentLogger });
  const flags = ["--endpoints=127.0.0.1:1", "--listen=127.0.0.1:0"];
  const child = spawn(CAIRN, ["dashboard", ...flags, `--listen-cert=${certFile}`, `--listen-key=${keyFile}`]);
  t.after(() => child.kill("SIGKILL"));
  const url = new URL(/https:\S+/.exec(String(await once(child.stdout, "data")))![0]);

  const [page] = (await once(get(url, { ca: readFileSync(certFile) }), "response")) as [IncomingMessage];
  assert.equal(page.resume().statusCode, 200);

  // Three records of 16 KiB, which begin a ClientHello of 64 KiB. OpenSSL would wait for the rest.
  const record = Buffer.concat([Buffer.of(22, 3, 1, 0x40, 0, 1, 1, 0, 0), Buffer.alloc(0x4000 - 4)]);
  const socket = connect(Number(url.port), url.hostname).on("error", () => {});
  socket.resume().write(Buffer.concat([record, record, record]));
  await new Promise((resolve) => socket.once("close", resolve));

  child.kill("SIGINT");
  assert.deepEqual(await once(child, "exit"), [0, null]);
});
