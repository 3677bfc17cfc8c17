// Compares certificate verification with a real etcd: client certificates of every kind are presented to both servers,
// and server certificates to both clients. Cairn must accept and reject the same ones as etcd.
import { readFileSync, writeFileSync } from "node:fs";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { connect, createServer, type Server as TlsServer } from "node:tls";
import { type Case, check, equal, type Settings, type Suite } from "../../../test/framework/case.ts";
import { type Certificates, makeCertificates } from "../../../test/framework/certificates.ts";
import { compareHashes, underLoad, withCluster } from "../../../test/framework/cluster-case.ts";
import { makeRunDir, removeRunDir } from "../../../test/framework/paths.ts";
import { peer } from "../../../test/framework/peers/go-programs.ts";
import { mustRun, runCommand } from "../../../test/framework/process/command.ts";
import { ownProgram } from "../../../test/framework/process/own-programs.ts";
import { realEtcd, Server, type ServerCommand } from "../../../test/framework/server.ts";

type Kind = { readonly name: string; readonly trusted: string; readonly sent: string; readonly key: string };

/** By default OpenSSL refuses to load some of these certificates. */
const ANYTHING = "DEFAULT@SECLEVEL=0";
const PREFACE = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

async function withKinds(body: (kinds: readonly Kind[], dir: string) => Promise<void>): Promise<void> {
  const dir = makeRunDir("certificate-kinds");
  try {
    const path = join(dir, "kinds.json");
    await mustRun([await peer("certificates"), "-kinds", "-keys", path]);
    await body(JSON.parse(readFileSync(path, "utf8")) as Kind[], dir);
  } finally {
    removeRunDir(dir);
  }
}

/** Writes all CA certificates into one bundle; several of them share a name. */
function writeBundle(kinds: readonly Kind[], dir: string): string {
  const path = join(dir, "trusted.crt");
  writeFileSync(path, [...new Set(kinds.map(({ trusted }) => trusted))].join(""));
  return path;
}

/** Resolves to "served" or "refused". */
function showTo(port: number, { sent, key }: Pick<Kind, "sent" | "key">, version: Version): Promise<string> {
  return new Promise((resolve) => {
    const pair = sent === "" ? {} : { cert: sent, key };
    const own = { ...pair, ca: [], ciphers: ANYTHING, maxVersion: version, ALPNProtocols: ["h2"] };
    const socket = connect({ host: "127.0.0.1", port, rejectUnauthorized: false, ...own }, () =>
      socket.write(PREFACE, "latin1"),
    );
    socket.on("data", () => {
      resolve("served");
      socket.destroy();
    });
    // etcd sends a TLS alert, which node:tls cannot do.
    socket.on("error", () => resolve("refused"));
    socket.on("close", () => resolve("refused"));
  });
}

type Version = "TLSv1.2" | "TLSv1.3";

async function verdicts(command: ServerCommand, kinds: readonly Kind[], dir: string): Promise<string[]> {
  const tls = await makeCertificates(join(dir, `${command.label}-tls`));
  const extra = [
    "--trusted-ca-file",
    writeBundle([...kinds, { ...kinds[0]!, trusted: readFileSync(tls.ca, "utf8") }], dir),
  ];
  const server = await Server.start(command, { dataDir: join(dir, command.label), tls, extra });
  const found: string[] = [];
  try {
    for (const version of ["TLSv1.3", "TLSv1.2"] as const)
      for (const kind of [...kinds, { name: "none", sent: "", key: "" }])
        found.push(`${version}, ${kind.name}: ${await showTo(server.clientPort, kind, version)}`);
  } finally {
    await server.stop();
  }
  return found;
}

async function clientsOfEveryKind({ subject }: Settings): Promise<void> {
  await withKinds(async (kinds, dir) => {
    const expected = await verdicts(await realEtcd(), kinds, dir);
    check(
      expected.some((line) => line.endsWith(": served")),
      "etcd accepts no certificate",
    );
    check(
      expected.some((line) => line.endsWith(": refused")),
      "etcd rejects no certificate",
    );
    const got = await verdicts({ ...subject, label: `${subject.label}-under-test` }, kinds, dir);
    for (const [i, line] of expected.entries()) equal(got[i], line, "a client's certificate");
  });
}

/** A TLS server that presents one certificate and records whether a client accepted it and sent data. */
class ShownCertificate {
  readonly kind: Kind;
  readonly #server: TlsServer;
  isTrusted = false;

  constructor(kind: Kind) {
    this.kind = kind;
    const options = { cert: kind.sent, key: kind.key, ca: [], ciphers: ANYTHING, ALPNProtocols: ["h2"] };
    this.#server = createServer(options, (socket) => {
      socket.on("error", () => socket.destroy());
      socket.on("data", () => {
        this.isTrusted = true;
        socket.destroy();
      });
    });
  }

  async open(): Promise<string> {
    await new Promise<void>((resolve) => this.#server.listen(0, "127.0.0.1", resolve));
    return `https://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  close(): void {
    this.#server.close();
  }
}

async function trustedBy(program: string, kinds: readonly Kind[], bundle: string): Promise<string[]> {
  const shown = kinds.map((kind) => new ShownCertificate(kind));
  try {
    const endpoints = await Promise.all(shown.map((one) => one.open()));
    // On a busy machine, the last handshake has come after more than 5 s.
    const limits = ["--dial-timeout=15s", "--command-timeout=15s"];
    const flags = ["--cacert", bundle, ...limits, "--endpoints", endpoints.join(",")];
    await runCommand([program, ...flags, "endpoint", "health"]);
    return shown.filter((one) => one.isTrusted).map((one) => one.kind.name);
  } finally {
    for (const one of shown) one.close();
  }
}

async function serversOfEveryKind(): Promise<void> {
  await withKinds(async (kinds, dir) => {
    const bundle = writeBundle(kinds, dir);
    const expected = await trustedBy(await peer("etcdctl"), kinds, bundle);
    check(expected.length > 0 && expected.length < kinds.length, `etcdctl trusts ${expected.length} servers`);
    const got = await trustedBy(ownProgram("etcdctl"), kinds, bundle);
    equal(got, expected, "servers that are trusted");
  });
}

/**
 * The CA was renewed under the same name. Some members have certificates from the old CA, and some from the new one.
 */
async function renewedCa(commands: readonly ServerCommand[]): Promise<void> {
  await withKinds(async (kinds, dir) => {
    const ofOne = kinds.filter(({ name }) => /^of the (old|new) one .* without key identifiers$/.test(name));
    equal(ofOne.length, 2, "certificates of the two CAs");
    const files = commands.map((_, i): Certificates => {
      const { trusted, sent, key } = ofOne[i % 2]!;
      const write = (name: string, text: string): string => {
        const path = join(dir, `${name}-${i}`);
        writeFileSync(path, text, { mode: 0o600 });
        return path;
      };
      const [serverCert, serverKey] = [write("crt", sent), write("key", key)];
      const pair = { serverCert, serverKey, clientCert: serverCert, clientKey: serverKey };
      const unused = { accountKey: "", accountPublicKey: "", proxyCert: "", proxyKey: "" };
      return { ...pair, ca: write("ca", trusted), ...unused };
    });
    await withCluster(
      commands,
      (cluster) =>
        underLoad(cluster, ["--clients", "4", "--think", "5ms"], (load) => compareHashes(cluster, load)),
      { peerTls: (name) => files[Number(name.slice(1)) - 1]! },
    );
  });
}

export const suite: Suite = {
  schedule: "weekly/api",
  covers: ["src/node/tls/", "src/node/x509/", "src/node/listener/"],
};
export const cases: readonly Case[] = [
  {
    name: "certificates: client certificates of every kind are accepted or rejected as by etcd",
    run: clientsOfEveryKind,
  },
  {
    name: "certificates: our etcdctl trusts the same servers as etcd's",
    longOnly: true,
    run: serversOfEveryKind,
  },
  {
    name: "certificates: Cairn and etcd members trust two CAs with the same name",
    longOnly: true,
    run: async ({ subject }) => renewedCa([subject, await realEtcd(), subject]),
  },
];
