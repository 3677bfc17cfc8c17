// Compares Cairn's and Go's verification of certificates that we did not design: random chains in real handshakes
// (interop/go/certfuzz), and NIST's PKITS. Cairn must never accept a chain that Go rejects.
import { readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { certificatesInPem, parseCertificate } from "../../../src/node/x509/certificate.ts";
import { CLIENT_USAGE, SERVER_USAGE, Verifier, type VerifyOptions } from "../../../src/node/x509/verifier.ts";
import { type Case, check, equal, type Settings, type Suite } from "../../../test/framework/case.ts";
import { makeCertificates } from "../../../test/framework/certificates.ts";
import { makeRunDir, removeRunDir } from "../../../test/framework/paths.ts";
import { peer } from "../../../test/framework/peers/go-programs.ts";
import { Kubernetes } from "../../../test/framework/peers/kubernetes.ts";
import { mustRun, tail } from "../../../test/framework/process/command.ts";
import { Server, type ServerCommand } from "../../../test/framework/server.ts";

/** One line of output from interop/go/certfuzz. */
type Shown = {
  readonly name: string;
  readonly root: string;
  readonly sent: readonly string[];
  readonly client: string;
  readonly server: string;
  readonly admitted: boolean;
  readonly mutated: boolean;
  readonly stranger: boolean;
  readonly cpuMillis: number;
};

const HOST = "api.corp.example";
/** This many chains take about half a minute. */
const CHAINS_PER_MEMBER = 2000;

async function certfuzz(...args: string[]): Promise<Shown[]> {
  const lines = await mustRun([await peer("certfuzz"), ...args], { timeoutMs: 900_000 });
  return lines
    .trimEnd()
    .split("\n")
    .map((line) => JSON.parse(line) as Shown);
}

/** Returns the reason for the rejection, or an empty string if the chain is trusted. */
function refusalOf(verifier: Verifier, { sent }: Shown, options: VerifyOptions): string {
  const chain = sent.map((der) => Buffer.from(der, "base64"));
  return verifier.verify(chain, options).refusal ?? "";
}

/** Runs `body` with a member that requires certificates on both ports. */
async function withMutualTls(
  command: ServerCommand,
  body: (server: Server, dir: string) => Promise<void>,
): Promise<void> {
  const dir = makeRunDir("certificate-fuzz");
  const tls = await makeCertificates(join(dir, "tls"));
  const extra = ["--peer-skip-client-san-verification"];
  const server = await Server.start(command, {
    dataDir: join(dir, "data"),
    tls,
    peerTls: tls,
    extra,
    logLevel: "info",
  });
  try {
    await body(server, dir);
  } finally {
    const log = server.running ? undefined : tail(server.log());
    await server.stop();
    removeRunDir(dir);
    check(log === undefined, `the member exited:\n${log}`);
  }
}

class Comparison {
  #chains = 0;
  #admitted = 0;
  #costliest = { name: "", cpuMillis: 0 };
  readonly #wrong: string[] = [];
  /** The names of the chains that only Go accepts, grouped by Cairn's reason for rejecting them. */
  readonly #stricter = new Map<string, string[]>();

  async show(server: Server, seed: number, chains: number): Promise<void> {
    const { ca } = server.options.tls!;
    const verifier = new Verifier(certificatesInPem(readFileSync(ca)));
    const where = [`-targets=${server.endpoint},127.0.0.1:${server.peerPort}`, `-pid=${server.pid}`];
    for (const shown of await certfuzz(
      ...where,
      `-authority=${dirname(ca)}/ca`,
      `-seed=${seed}`,
      `-chains=${chains}`,
    )) {
      const now = Date.now();
      this.#chains++;
      if (shown.admitted) this.#admitted++;
      if (shown.stranger && shown.cpuMillis > this.#costliest.cpuMillis) this.#costliest = shown;
      if (shown.admitted) this.#compare(shown, "client", "");
      else if (shown.client === "")
        this.#compare(
          shown,
          "client",
          refusalOf(verifier, shown, { usage: CLIENT_USAGE, now }) || "OpenSSL aborts the handshake",
        );
      this.#compare(shown, "server", refusalOf(verifier, shown, { usage: SERVER_USAGE, host: HOST, now }));
    }
  }

  #compare(shown: Shown, role: "client" | "server", ours: string): void {
    const go = shown[role];
    if ((go === "") === (ours === "")) return;
    // Cairn allows fewer signature checks than Go, as documented in docs/differences.md.
    const isIntended = shown.mutated || ours.includes("attempts limit reached");
    if (ours === "" || !isIntended) {
      this.#wrong.push(`${shown.name} as ${role}: Go: ${go || "admitted"}; here: ${ours || "admitted"}`);
      return;
    }
    const reason = ours.replace(/^tls: failed to [^:]*: /, "").replace(/ \(?"(.*)/, "");
    this.#stricter.set(reason, [...(this.#stricter.get(reason) ?? []), shown.name]);
  }

  finish(): void {
    const { name, cpuMillis } = this.#costliest;
    console.log(
      `${this.#chains} chains, ${this.#admitted} admitted; most expensive untrusted chain: ${cpuMillis.toFixed(1)} ms (${name})`,
    );
    for (const [reason, names] of this.#stricter)
      console.log(`  only Go admits ${names.length} (${names[0]}): ${reason}`);
    check(
      this.#wrong.length === 0,
      `${this.#wrong.length} wrong verdicts:\n${this.#wrong.slice(0, 30).join("\n")}`,
    );
    check(this.#admitted > this.#chains / 10, "too few chains were admitted to compare anything");
  }
}

async function randomChains({ subject, seed, quick, operations }: Settings): Promise<void> {
  const comparison = new Comparison();
  const chains = quick ? CHAINS_PER_MEMBER : Math.ceil(operations / 10);
  for (let done = 0; done < chains; done += CHAINS_PER_MEMBER) {
    if (done > 0) console.error(`certificates: ${done} of ${chains} chains`);
    await withMutualTls(subject, (server) =>
      comparison.show(server, seed + done, Math.min(CHAINS_PER_MEMBER, chains - done)),
    );
  }
  comparison.finish();
}

async function besideKubernetes({ subject, seed }: Settings): Promise<void> {
  const onTerminal = ["sh", "-c", 'exec script -qefc "exec $*" /dev/null', "sh", ...subject.argv];
  await withMutualTls({ ...subject, argv: onTerminal }, async (server, dir) => {
    const kubernetes = await Kubernetes.start([server], dir);
    try {
      await kubernetes.waitReady();
      await kubernetes.call("POST", "/api/v1/nodes", { metadata: { name: "one" } });
      let [isFuzzing, lists] = [true, 0];
      const list = async (): Promise<void> => {
        for (; isFuzzing; lists++)
          equal(await kubernetes.kubectl(["get", "nodes", "-o", "name"]), "node/one\n", "nodes");
      };
      await Promise.all([
        list(),
        new Comparison().show(server, seed, 500).finally(() => (isFuzzing = false)),
      ]);
      console.log(`kubectl listed the nodes ${lists} times during 500 chains`);
      for (const line of ["ready to serve client requests", "on client endpoint", "on peer endpoint"])
        check(server.log().includes(line), `the log does not contain "${line}"`);
    } finally {
      await kubernetes.stop();
    }
  });
}

async function pkits(): Promise<void> {
  const sources = join(
    (await mustRun(["go", "env", "GOROOT"])).trim(),
    "src/crypto/x509/testdata/nist-pkits",
  );
  const paths = await certfuzz(`-pkits=${sources}`);
  const different = paths.flatMap((path) => {
    const verifier = new Verifier([parseCertificate(Buffer.from(path.root, "base64"))]);
    const ours = refusalOf(verifier, path, { usage: CLIENT_USAGE, now: Date.UTC(2020, 0, 1) });
    return (ours === "") === (path.client === "") ? [] : [`${path.name}: ${ours || `Go: ${path.client}`}`];
  });
  console.log(
    `${paths.length} paths, of which Go trusts ${paths.filter(({ client }) => client === "").length}`,
  );
  equal(different, [], "verdicts that differ from Go's");
}

export const suite: Suite = { schedule: "weekly/api", covers: ["src/node/tls/", "src/node/x509/"] };
export const cases: readonly Case[] = [
  {
    name: "certificates: random chains crash no member, and none that Go rejects is accepted",
    limitMs: 3 * 3600_000,
    longOnly: true,
    run: randomChains,
  },
  { name: "certificates: NIST's PKITS gets Go's verdicts", run: pkits },
  {
    name: "certificates: a member on a terminal serves kube-apiserver while both ports are fuzzed",
    longOnly: true,
    run: besideKubernetes,
  },
];
