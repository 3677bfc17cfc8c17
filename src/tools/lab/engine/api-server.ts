// Runs a real kube-apiserver on the lab's cluster, so that operators can observe a fault with kubectl, as in
// production. The API server stops with the lab.
import { randomBytes } from "node:crypto";
import { mkdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { errorText } from "../../../base/error-text.ts";
import { issue, makeCa, writePair } from "../../lab-state/certificates.ts";
import { lastLines, replaceFile } from "../../lab-state/files.ts";
import { MEMBER_NAMES, memberPaths, paths, ROUTER } from "../../lab-state/layout.ts";
import { writeAccess } from "./api-client.ts";
import type { Lab } from "./lab.ts";
import { freePorts } from "./ports.ts";

const ID = "kube-apiserver";
const START_MILLIS = 120_000;
const LOG_LINES = 5;

/** Resolves when the API server is ready. It is a client of the members that it `uses`. */
export async function startApiServer(lab: Lab, uses: readonly string[]): Promise<void> {
  const host = lab.state.isIsolated ? ROUTER : "127.0.0.1";
  const [port, webhookPort] = (await freePorts(2)) as [number, number];
  const { kubernetes } = paths(lab.directory);
  const tokens = { admin: randomBytes(16).toString("hex"), operator: randomBytes(16).toString("hex") };
  const issuer = makeCa("cairn lab Kubernetes CA");
  mkdirSync(kubernetes, { mode: 0o700 });
  writePair(kubernetes, "server", issue(issuer, ID, undefined, [ROUTER]));
  writeFileSync(join(kubernetes, "ca.crt"), issuer.pem);
  const users = `${tokens.admin},admin,1,system:masters
${tokens.operator},system:serviceaccount:default:operator,2,system:serviceaccounts\n`;
  writeFileSync(join(kubernetes, "tokens"), users, { mode: 0o600 });
  const server = `https://${host}:${port}`;
  writeAccess(lab.directory, { server, ca: issuer.pem, webhook: `https://${host}:${webhookPort}`, tokens });
  await lab.ask({
    op: "run",
    id: ID,
    command: [lab.state.apiServer, `--bind-address=${host}`, ...flagsOf(lab, port, uses)],
    uses,
  });
  await waitReady(lab, async () => {
    await lab.ask({ op: "api", request: { method: "GET", path: "/readyz" } });
    return true;
  });
  for (const name of MEMBER_NAMES) {
    await lab.ask({ op: "api", request: { method: "POST", path: "/api/v1/nodes", body: readyNode(name) } });
    // By this file the doctor recognizes a control-plane node, and checks both etcd and the API server.
    const { kubeconfig } = memberPaths(lab.directory, name);
    mkdirSync(dirname(kubeconfig), { recursive: true });
    replaceFile(kubeconfig, kubeconfigText(server, issuer.pem, tokens.admin));
  }
}

/** No kubelet and no controller runs, so the status stays as it is. */
function readyNode(name: string): object {
  const labels = { "node-role.kubernetes.io/control-plane": "" };
  return { metadata: { name, labels }, status: { conditions: [{ type: "Ready", status: "True" }] } };
}

/** True if the lab has no API server, or if it is ready and reads from the cluster. */
export async function isApiServing(lab: Lab): Promise<boolean> {
  if (lab.state.apiServer === "") return true;
  const get = (path: string): Promise<unknown> => lab.ask({ op: "api", request: { method: "GET", path } });
  return await Promise.all([get("/readyz"), get("/api/v1/nodes?timeout=3s")]).then(
    () => true,
    () => false,
  );
}

/** Throws, with the last lines of its log, if the API server exits or is not ready in time. */
async function waitReady(lab: Lab, isReady: () => Promise<boolean>): Promise<void> {
  let hasEnded = false;
  const reached = async (): Promise<boolean> => {
    const { helpers = [] } = await lab.ask({ op: "status" });
    hasEnded = !helpers.some(({ id, isRunning }) => id === ID && isRunning);
    return hasEnded || (await isReady());
  };
  try {
    await lab.until(reached, "kube-apiserver to become ready", START_MILLIS);
    if (hasEnded) throw new Error("kube-apiserver has exited");
  } catch (error) {
    const log = lastLines(paths(lab.directory).log, LOG_LINES);
    throw new Error(`${errorText(error)}\nlast lines of its log:\n${log}`);
  }
}

function flagsOf(lab: Lab, port: number, uses: readonly string[]): string[] {
  const { kubernetes, pki } = paths(lab.directory);
  const file = (name: string): string => join(kubernetes, name);
  const tls = lab.state.tls
    ? [`--etcd-cafile=${pki}/ca.crt`, `--etcd-certfile=${pki}/client.crt`, `--etcd-keyfile=${pki}/client.key`]
    : [];
  return [
    `--etcd-servers=${uses.map((name) => lab.endpoint(name)).join(",")}`,
    ...tls,
    // Its compaction would repair some faults after five minutes.
    "--etcd-compaction-interval=0",
    ...["--advertise-address=127.0.0.1", `--secure-port=${port}`],
    ...[`--tls-cert-file=${file("server.crt")}`, `--tls-private-key-file=${file("server.key")}`],
    ...[`--token-auth-file=${file("tokens")}`, "--authorization-mode=AlwaysAllow"],
    ...["--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.0.0.0/24"],
    "--service-account-issuer=https://kubernetes.default.svc",
    `--service-account-key-file=${file("server.crt")}`,
    `--service-account-signing-key-file=${file("server.key")}`,
  ];
}

/** JSON is valid YAML. */
function kubeconfigText(server: string, issuer: string, token: string): string {
  const name = "cairn-lab";
  const cluster = { server, "certificate-authority-data": Buffer.from(issuer).toString("base64") };
  return `${JSON.stringify({
    apiVersion: "v1",
    kind: "Config",
    "current-context": name,
    contexts: [{ name, context: { cluster: name, user: name } }],
    clusters: [{ name, cluster }],
    users: [{ name, user: { token } }],
  })}\n`;
}
