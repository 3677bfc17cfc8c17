// Goal: unusable TLS files are rejected with their names, and a rejected client learns the reason. Method:
// generated certificates, and real sockets on loopback.
import assert from "node:assert/strict";
import { generateKeyPairSync } from "node:crypto";
import { once } from "node:events";
import { appendFileSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { createSecureContext, connect as tlsConnect } from "node:tls";
import { type Logger, silentLogger } from "../../ports/logger.ts";
import { Listener } from "../listener/listener.ts";
import { temporaryDirectory } from "../testing/temporary-directory.ts";
import { TlsContext, type TlsOptions } from "./context.ts";
import { selfSignedCertificate } from "./self-signed.ts";

type Files = { readonly certFile: string; readonly keyFile: string };

const directory = temporaryDirectory();
const warnings: string[] = [];
const logger: Logger = {
  ...silentLogger,
  warn: (message, fields) => warnings.push(`${message}: ${fields?.["error"]}`),
};
const listeners: Listener[] = [];
const server = await certificate("server");
const client = await certificate("client");

after(() => {
  for (const listener of listeners) listener.close();
});

function certificate(name: string, validityYears = 1): Promise<Files> {
  return selfSignedCertificate({
    directory: join(directory, name),
    hosts: ["127.0.0.1:1"],
    validityYears,
    clientUsage: true,
    logger: silentLogger,
  });
}

function tlsOptions(files: Files, more: Partial<TlsOptions> = {}): TlsOptions {
  const none = { trustedCaFile: "", clientCertAuth: false, crlFile: "", allowedCommonNames: [] };
  const any = { allowedHostnames: [], ciphers: undefined, minVersion: undefined, maxVersion: undefined };
  return { ...files, ...none, ...any, ...more };
}

/** Opens a listener that sends "h2!" to every accepted client. */
async function open(tls: TlsContext): Promise<Listener> {
  const listener = await Listener.open({
    address: { kind: "tcp", host: "127.0.0.1", port: 0 },
    tls,
    onHttp2: (socket) => {
      socket.on("error", () => {});
      socket.end("h2!");
      socket.resume();
    },
    onHttp1: undefined,
    logger,
  });
  listeners.push(listener);
  return listener;
}

test("every key exchange group of etcd is accepted, if this Node has it", async () => {
  const { port } = await open(new TlsContext(tlsOptions(server), logger));
  const hybrids = ["X25519MLKEM768", "SecP256r1MLKEM768", "SecP384r1MLKEM1024"].filter((ecdhCurve) => {
    try {
      return Boolean(createSecureContext({ ecdhCurve }));
    } catch {
      return false;
    }
  });
  for (const ecdhCurve of [...hybrids, "X25519", "P-256", "P-384", "P-521"]) {
    const options = { ecdhCurve, ALPNProtocols: ["h2"], rejectUnauthorized: false };
    const socket = tlsConnect({ host: "127.0.0.1", port, ...options });
    await assert.doesNotReject(once(socket, "secureConnect"), ecdhCurve);
    socket.destroy();
  }
});

test("a mismatched key pair is not loaded, and the log says why", async () => {
  const own = await certificate("mismatched");
  const context = new TlsContext(tlsOptions(own), logger);
  const before = context.secureContextOptions;
  warnings.length = 0;
  writeFileSync(own.keyFile, readFileSync(client.keyFile));
  context.refresh();
  assert.equal(context.secureContextOptions, before);
  const files = `(certificate ${own.certFile}, key ${own.keyFile})`;
  assert.deepEqual(warnings, [
    `failed to reload TLS files; keeping the current files: tls: private key does not match public key ${files}`,
  ]);
  writeFileSync(own.certFile, readFileSync(client.certFile));
  context.refresh();
  assert.notEqual(context.secureContextOptions, before);
});

test("unusable files are rejected at the start, with their names and the reason", () => {
  const file = (name: string, content: string | Buffer): string => {
    const path = join(directory, name);
    writeFileSync(path, content);
    return path;
  };
  const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
  const pem = { type: "pkcs8", format: "pem" } as const;
  const rsa = file("rsa.key", privateKey.export(pem));
  const locked = file("locked.key", privateKey.export({ ...pem, cipher: "aes-128-cbc", passphrase: "x" }));
  const empty = file("empty", "");
  const both = `${server.certFile}, key`;
  const cases: readonly (readonly [Partial<TlsOptions>, string])[] = [
    [{ certFile: "" }, `KeyFile and CertFile must both be present[key: ${server.keyFile}, cert: ]`],
    [{ certFile: `${empty}-not` }, `open ${empty}-not: no such file or directory`],
    [{ keyFile: directory }, `read ${directory}: is a directory`],
    [{ keyFile: rsa }, `tls: private key type does not match public key type (certificate ${both} ${rsa})`],
    [
      { keyFile: client.keyFile },
      `tls: private key does not match public key (certificate ${both} ${client.keyFile})`,
    ],
    [
      { keyFile: locked },
      `tls: failed to parse private key (certificate ${both} ${locked}; the key is encrypted, and there is no flag for a passphrase)`,
    ],
    [{ keyFile: empty }, `tls: failed to find any PEM data in key input (certificate ${both} ${empty})`],
    [
      { trustedCaFile: empty },
      `tls: failed to find any PEM data in certificate input (trusted CA file ${empty})`,
    ],
    [{ trustedCaFile: `${empty}-not` }, `open ${empty}-not: no such file or directory`],
    [{ crlFile: empty }, `x509: malformed crl (CRL file ${empty})`],
  ];
  for (const [options, message] of cases)
    assert.throws(() => new TlsContext(tlsOptions(server, options), logger), { message });
});

test("an expired certificate is used, with a warning that names its file", async () => {
  const { certFile, keyFile } = await certificate("expired", -1);
  const warned: unknown[] = [];
  const listening = { ...silentLogger, warn: (text: string, fields?: object) => warned.push([text, fields]) };
  new TlsContext(tlsOptions({ certFile, keyFile }, { trustedCaFile: server.certFile }), listening);
  assert.equal(warned.length, 1);
  assert.match(JSON.stringify(warned), /certificate has expired or is not yet valid.*expired/);
});

test("a client cannot present another certificate after the handshake", async () => {
  const { port } = await open(new TlsContext(tlsOptions(server), logger));
  const socket = tlsConnect({ port, host: "127.0.0.1", rejectUnauthorized: false, maxVersion: "TLSv1.2" });
  await once(socket, "secureConnect");
  const failure = new Promise((resolve) => socket.on("error", resolve));
  socket.renegotiate({ rejectUnauthorized: false }, () => {});
  assert.match(String(await failure), /no renegotiation/);
});

test("a client without a certificate receives an alert that one is required", async () => {
  const { port } = await open(new TlsContext(tlsOptions(server, { trustedCaFile: client.certFile }), logger));
  const alerts = { "TLSv1.2": 40, "TLSv1.3": 116 } as const;
  for (const version of ["TLSv1.2", "TLSv1.3"] as const) {
    warnings.length = 0;
    const socket = tlsConnect({ port, host: "127.0.0.1", rejectUnauthorized: false, maxVersion: version });
    socket.resume();
    const [error] = await once(socket, "error");
    assert.match(String(error), new RegExp(`SSL alert number ${alerts[version]}\\b`));
    assert.deepEqual(warnings, [
      "rejected connection on client endpoint: tls: client didn't provide a certificate",
    ]);
  }
});

test("a certificate that was renewed while its key file was missing is loaded when the key is back", async () => {
  const own = await certificate("interrupted");
  const context = new TlsContext(tlsOptions(own), logger);
  appendFileSync(own.certFile, readFileSync(client.certFile));
  renameSync(own.keyFile, `${own.keyFile}.away`);
  context.refresh();
  renameSync(`${own.keyFile}.away`, own.keyFile);
  context.refresh();
  assert.deepEqual(context.secureContextOptions.cert, readFileSync(own.certFile, "utf8"));
});

test("a bundle of CAs that is half written is not loaded", async () => {
  const { certFile: trustedCaFile } = await certificate("bundle", 5);
  const context = new TlsContext(tlsOptions(server, { trustedCaFile }), logger);
  const before = context.expiries();
  writeFileSync(
    trustedCaFile,
    `${readFileSync(client.certFile)}${readFileSync(trustedCaFile)}`.slice(0, -100),
  );
  assert.deepEqual(context.expiries(), before);
});
