// Goal: a kubeconfig is read like kubectl reads it, and each fault in it is reported with advice. Method:
// real files and real plugins.
import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { test } from "node:test";
import { temporaryDirectory } from "../../../../node/testing/temporary-directory.ts";
import { runExecPlugin } from "./exec-plugin.ts";
import { type ExecPlugin, findKubeconfig, type KubeAccess, readKubeconfig } from "./kubeconfig.ts";

const dir = temporaryDirectory();

const CONTEXTS = Array.from({ length: 10 }, (_, at) => `c${at}`);
const MAIN = `
current-context: c3
clusters:
${CONTEXTS.map((name) => `- {name: ${name}, cluster: {server: "https://${name}.example:6443/", certificate-authority: ca.crt}}`).join("\n")}
contexts:
${CONTEXTS.map((name) => `- {name: ${name}, context: {cluster: ${name}, user: admin}}`).join("\n")}
users:
- name: admin
  user: {client-certificate-data: ${btoa("CERT")}, client-key-data: ${btoa("KEY")}}
`;

function file(name: string, text: string): string {
  const path = join(dir, name);
  writeFileSync(path, text);
  return path;
}

function read(environment: Record<string, string>, context = "") {
  return readKubeconfig(findKubeconfig({ kubeconfig: "", context }, environment)!);
}

function accessOf(result: ReturnType<typeof read>): KubeAccess {
  assert.ok("access" in result, JSON.stringify(result));
  return result.access;
}

function problemOf(text: string): string {
  const result = read({ KUBECONFIG: file("faulty", text) });
  assert.ok("problem" in result);
  return `${result.problem.why} | ${result.problem.advice}`;
}

test("of ten contexts the current one is used, and the report says so", () => {
  file("ca.crt", "AUTHORITY");
  const result = read({ KUBECONFIG: file("main", MAIN) });
  const { server, tls, kubectl } = accessOf(result);
  assert.equal(server, "https://c3.example:6443");
  assert.deepEqual([tls.ca, tls.cert, tls.key].map(String), ["AUTHORITY", "CERT", "KEY"]);
  assert.equal(kubectl, "kubectl --context=c3");
  assert.match(JSON.stringify(result), /other contexts .*\(9\).*\\"c3\\".*--context NAME/);
  assert.equal(accessOf(read({ KUBECONFIG: join(dir, "main") }, "c7")).server, "https://c7.example:6443");
});

test("of several files the first entry of a name wins, and paths belong to their file", () => {
  mkdirSync(join(dir, "other"));
  file("other/token", "TOKEN\n");
  const other = file(
    "other/config",
    `{current-context: c1, clusters: [{name: c3, cluster: {server: "https://wrong"}}], contexts: [{name: new, context: {cluster: c3, user: u}}], users: [{name: u, user: {tokenFile: token}}]}`,
  );
  const environment = { KUBECONFIG: [join(dir, "missing"), join(dir, "main"), other].join(delimiter) };
  assert.equal(accessOf(read(environment)).context, "c3");
  const { server, token } = accessOf(read(environment, "new"));
  assert.deepEqual([server, token], ["https://c3.example:6443", "TOKEN"]);
});

test("a kubeconfig that cannot be used says why, without its secrets", () => {
  assert.match(problemOf("users: [{token: SECRET, {{"), /not valid YAML/);
  assert.doesNotMatch(problemOf("users: [{token: SECRET, {{"), /SECRET/);
  assert.match(problemOf("contexts: [{name: a}, {name: b}]"), /no current context .*--context: a, b/);
  assert.match(problemOf("{current-context: x, contexts: [{name: a}]}"), /no context "x".*--context: a/);
  assert.match(problemOf("{current-context: a, contexts: [{name: a}]}"), /no cluster with a valid server/);
  assert.match(problemOf("just words"), /no current context/);
  const missing = read({ KUBECONFIG: "/nowhere/config" });
  assert.match(JSON.stringify(missing), /does not exist.*KUBECONFIG/);
});

function plugin(script: string, changes: Partial<ExecPlugin> = {}): ExecPlugin {
  const apiVersion = "client.authentication.k8s.io/v1";
  const common = { apiVersion, installHint: "install it so", isInteractive: false };
  return { ...common, command: process.execPath, args: ["-e", script], env: { WORD: "T1" }, ...changes };
}

test("a plugin gives a token or a certificate", async () => {
  const print = `const info = JSON.parse(process.env.KUBERNETES_EXEC_INFO);
    console.log(JSON.stringify({ status: { token: process.env.WORD + info.spec.interactive } }))`;
  const first = await runExecPlugin(plugin(print), 20_000);
  assert.deepEqual("credentials" in first && first.credentials, { token: "T1false" });
  const pair = `console.log('{"status":{"clientCertificateData":"C","clientKeyData":"K"}}')`;
  const ran = await runExecPlugin(plugin(pair), 20_000);
  assert.deepEqual("credentials" in ran && ran.credentials, {
    tls: { cert: Buffer.from("C"), key: Buffer.from("K") },
  });
});

test("a plugin that fails, is missing or asks questions is a gap with advice", async () => {
  const why = async (...words: Parameters<typeof plugin>): Promise<string> =>
    JSON.stringify(await runExecPlugin(plugin(...words), 20_000));
  assert.match(await why(`console.error("session expired"); process.exit(3)`), /code 3: session expired/);
  assert.doesNotMatch(await why(`console.error("x".repeat(64)); process.exit(3)`), /xxx/);
  assert.match(await why("", { command: "no-such-plugin" }), /not installed.*install it so/);
  assert.match(await why("console.log('hello')"), /no credentials/);
  assert.match(await why("", { isInteractive: true }), /ask questions/);
});

test("a plugin that hangs is killed together with its child processes", async () => {
  const hang = `require("child_process").spawn(process.execPath, ["-e", "setInterval(() => {}, 1000)"], { stdio: "inherit" })`;
  assert.match(JSON.stringify(await runExecPlugin(plugin(hang), 300)), /within 300 ms/);
});
