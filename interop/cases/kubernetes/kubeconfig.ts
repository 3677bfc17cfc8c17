// Compares the doctor's reading of drawn kubeconfigs with a real kubectl's. Both send one request, and the servers report
// what has arrived: the address, the certificate and the headers.
import { once } from "node:events";
import { readFileSync, rmSync } from "node:fs";
import { createServer as createPlainServer, type RequestListener } from "node:http";
import { createServer } from "node:https";
import type { AddressInfo } from "node:net";
import { delimiter, dirname, join } from "node:path";
import type { TLSSocket } from "node:tls";
import { SeededRandom } from "../../../src/sim/random.ts";
import { Deadline } from "../../../src/tools/doctor/observe/collect/deadline.ts";
import { ApiConnection } from "../../../src/tools/doctor/observe/collect/kubernetes/api-connection.ts";
import {
  findKubeconfig,
  readKubeconfig,
} from "../../../src/tools/doctor/observe/collect/kubernetes/kubeconfig.ts";
import { logIn } from "../../../src/tools/doctor/observe/collect/kubernetes/kubernetes.ts";
import { type Case, check, equal, type Settings, type Suite, say } from "../../../test/framework/case.ts";
import { makeCertificates } from "../../../test/framework/certificates.ts";
import { makeRunDir } from "../../../test/framework/paths.ts";
import { kubectl } from "../../../test/framework/peers/go-programs.ts";
import { runCommand } from "../../../test/framework/process/command.ts";
import { KubeconfigForms, webToken } from "./kubeconfig-forms.ts";

const LIMIT_MILLIS = 120_000;
const REFUSED_SHARE_MAX = 0.05;

/** Returns what it has seen as the platform of its version, which kubectl prints. It also plays an OpenID issuer. */
const echo: RequestListener = ({ url = "", headers, socket }, response) => {
  const { getPeerCertificate, servername, localPort } = socket as TLSSocket;
  const login = Object.entries(headers).filter(([name]) => /^(authorization|impersonate-)/.test(name));
  const answers: Readonly<Record<string, object>> = {
    "/issuer/.well-known/openid-configuration": { token_endpoint: `https://${headers.host}/issuer/token` },
    "/issuer/token": { access_token: "a", id_token: webToken(2 ** 34) },
  };
  const seen = {
    port: localPort,
    prefix: url.split("/version")[0],
    name: servername || "",
    certificate: getPeerCertificate?.call(socket).subject?.CN,
    login: login.sort(),
  };
  response.setHeader("content-type", "application/json");
  response.end(
    JSON.stringify(
      answers[url] ?? { major: "1", minor: "38", gitVersion: "v1.38.0", platform: JSON.stringify(seen) },
    ),
  );
};

type Outcome = { readonly seen: string } | { readonly error: string };

async function byKubectl(env: Record<string, string>): Promise<Outcome> {
  const { stdout, stderr } = await runCommand([await kubectl(), "version", "--output=json"], { env });
  const seen = stdout.includes("serverVersion") ? JSON.parse(stdout).serverVersion.platform : undefined;
  return seen === undefined ? { error: stderr } : { seen };
}

async function byDoctor(env: Record<string, string>): Promise<Outcome> {
  const read = await readKubeconfig(findKubeconfig({ kubeconfig: "", context: "" }, env)!, env);
  const anonymous = "notes" in read && read.notes.find(({ why }) => why.includes("has no credentials"));
  // The doctor goes on without a login, where kubectl would prompt.
  if (anonymous) return { error: anonymous.why };
  const login = "problem" in read ? read : await logIn(read.access, new Deadline(LIMIT_MILLIS), env);
  if ("problem" in login) return { error: login.problem.why };
  const connection = new ApiConnection(login, new Deadline(LIMIT_MILLIS));
  const answer = await connection.get("/version", LIMIT_MILLIS);
  connection.close();
  return answer.ok ? { seen: JSON.parse(answer.body).platform } : { error: answer.error };
}

async function compare({ seed, quick }: Settings): Promise<void> {
  const directory = makeRunDir("kubeconfig");
  const tls = await makeCertificates(directory);
  const files = { cert: readFileSync(tls.serverCert), key: readFileSync(tls.serverKey) };
  const servers = [
    createServer({ ...files, requestCert: true, rejectUnauthorized: false }, echo),
    createPlainServer(echo),
  ];
  await Promise.all(servers.map((server) => once(server.listen(0, "127.0.0.1"), "listening")));
  const [secure, plain] = servers.map((server) => (server.address() as AddressInfo).port) as [number, number];
  const forms = new KubeconfigForms(new SeededRandom(seed), { secure, plain, tls });
  const total = quick ? 30 : 1000;
  const counts = { equal: 0, refusedByBoth: 0, refused: 0 };
  const wrong: string[] = [];
  const installed = dirname(await kubectl());
  try {
    for (let at = 0; at < total; at++) {
      const HOME = join(directory, `${at}`);
      const env = { HOME, KUBECONFIG: forms.write(HOME).join(delimiter) };
      // The doctor comes first, so that it has to renew an expired token. Then it reads the files without kubectl.
      const asking = await byDoctor({ ...env, PATH: installed });
      const [real, alone] = [await byKubectl(env), await byDoctor(env)];
      const before = wrong.length;
      for (const ours of [asking, alone])
        if ("seen" in ours && "seen" in real && ours.seen === real.seen) counts.equal++;
        else if ("error" in ours && /\/\w+:\d+: |: line \d+/.test(ours.error))
          counts["error" in real ? "refusedByBoth" : "refused"]++;
        else
          wrong.push(
            `${env.KUBECONFIG}\n  kubectl: ${JSON.stringify(real)}\n  doctor: ${JSON.stringify(ours)}`,
          );
      if (wrong.length === before) rmSync(HOME, { recursive: true });
    }
  } finally {
    for (const server of servers) server.close();
  }
  say(
    `${total} forms, each read with and without kubectl: ${JSON.stringify({ ...counts, wrong: wrong.length })}`,
  );
  equal(wrong.slice(0, 10), [], "forms that are read differently");
  check(counts.equal > total, "most forms are valid");
  check(
    counts.refused <= 2 * total * REFUSED_SHARE_MAX,
    `${counts.refused} readings refuse what kubectl accepts`,
  );
}

export const suite: Suite = {
  schedule: "weekly/doctor",
  covers: ["src/tools/doctor/observe/collect/kubernetes/"],
};
export const cases: readonly Case[] = [
  {
    name: "kubeconfig: the doctor logs in as kubectl does, or refuses with file and line",
    limitMs: 1_800_000,
    run: compare,
  },
];
