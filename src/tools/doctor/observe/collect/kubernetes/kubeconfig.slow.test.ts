// Goal: a kubeconfig is read like kubectl reads it, and each fault in it is reported with advice. Method:
// real files and real plugins. interop/cases/kubernetes/kubeconfig.ts compares the reading with that of a real kubectl.
import assert from "node:assert/strict";
import { chmodSync, mkdirSync, writeFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { test } from "node:test";
import { posixOnly, testWith } from "../../../../../node/testing/other-systems.ts";
import { temporaryDirectory } from "../../../../../node/testing/temporary-directory.ts";
import { runExecPlugin } from "./exec-plugin.ts";
import { findKubeconfig, type KubeAccess, readKubeconfig } from "./kubeconfig.ts";
import type { ExecPlugin } from "./kubeconfig-access.ts";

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

file("ca.crt", "AUTHORITY");

function read(environment: Record<string, string>, context = "") {
  return readKubeconfig(findKubeconfig({ kubeconfig: "", context }, environment)!, environment);
}

function accessOf(result: Awaited<ReturnType<typeof read>>): KubeAccess {
  assert.ok("access" in result, JSON.stringify(result));
  return result.access;
}

async function problemOf(text: string): Promise<string> {
  const result = await read({ KUBECONFIG: file("faulty", text) });
  assert.ok("problem" in result);
  return `${result.problem.why} | ${result.problem.advice}`;
}

test("of ten contexts the current one is used, and the report says so", async () => {
  const result = await read({ KUBECONFIG: file("main", MAIN) });
  const { server, tls, kubectl } = accessOf(result);
  assert.equal(server, "https://c3.example:6443");
  assert.deepEqual([tls.ca, tls.cert, tls.key].map(String), ["AUTHORITY", "CERT", "KEY"]);
  assert.equal(kubectl, "kubectl --context=c3");
  assert.match(JSON.stringify(result), /other contexts .*\(9\).*\\"c3\\".*--context NAME/);
  assert.equal(
    accessOf(await read({ KUBECONFIG: join(dir, "main") }, "c7")).server,
    "https://c7.example:6443",
  );
});

test("of several files the first entry of a name wins, and paths belong to their file", async () => {
  mkdirSync(join(dir, "other"));
  file("other/token", "TOKEN\n");
  const other = file(
    "other/config",
    `{current-context: c1, clusters: [{name: c3, cluster: {server: "https://wrong"}}], contexts: [{name: new, context: {cluster: c3, user: u}}], users: [{name: u, user: {tokenFile: token}}]}`,
  );
  const environment = { KUBECONFIG: [join(dir, "missing"), join(dir, "main"), other].join(delimiter) };
  assert.equal(accessOf(await read(environment)).context, "c3");
  const { server, token } = accessOf(await read(environment, "new"));
  assert.deepEqual([server, token], ["https://c3.example:6443", "TOKEN"]);
});

test("a kubeconfig that cannot be used says why, without its secrets", async () => {
  assert.match(await problemOf("users: [{token: SECRET, {{"), /not valid YAML/);
  assert.doesNotMatch(await problemOf("users: [{token: SECRET, {{"), /SECRET/);
  assert.match(await problemOf("contexts: [{name: a}, {name: b}]"), /no current context .*--context: a, b/);
  assert.match(
    await problemOf("{current-context: x, contexts: [{name: a}]}"),
    /no context "x".*--context: a/,
  );
  assert.match(
    await problemOf("{current-context: a, contexts: [{name: a}]}"),
    /no cluster with a valid server/,
  );
  assert.match(await problemOf("just words"), /faulty:1: a kubeconfig must be a map/);
  assert.match(
    await problemOf("users:\n- name: a\n  user:\n    token: [SECRET]"),
    /faulty:4: token must be text \|/,
  );
  assert.match(await problemOf("users:\n- name: a\n- name: a"), /faulty:3: name is used twice/);
  const missing = await read({ KUBECONFIG: "/nowhere/config" });
  assert.match(JSON.stringify(missing), /does not exist.*KUBECONFIG/);
});

test("an unknown field is ignored as by kubectl, and the report names its line", async () => {
  const result = await read({
    KUBECONFIG: file("typo", MAIN.replace("user: {client", "user: {Token: SECRET, client")),
  });
  assert.equal(accessOf(result).token, undefined);
  assert.match(JSON.stringify(result), /the field at \S+typo:27","why":"the doctor does not know it/);
  assert.doesNotMatch(JSON.stringify(result), /SECRET/);
});

testWith(posixOnly("/bin/sh"))(
  "kubectl's reading counts, unless it gives none or others can replace it",
  async () => {
    const view = {
      kind: "Config",
      contexts: [{ name: "k", context: { cluster: "k" } }],
      clusters: [{ name: "k", cluster: { server: "https://k" } }],
    };
    const readWith = async (name: string, script: string, mode = 0o755) => {
      mkdirSync(join(dir, name));
      chmodSync(file(`${name}/kubectl`, `#!/bin/sh\n${script}`), mode);
      const result = await read({ KUBECONFIG: file("main", MAIN), PATH: join(dir, name) });
      return "access" in result ? result.access.context : result.problem.why;
    };
    const print = `echo '${JSON.stringify(view)}'`;
    assert.equal(await readWith("answers", print), "k");
    assert.equal(await readWith("silent", "exit 1"), "c3");
    assert.equal(await readWith("shared", print, 0o777), "c3");
    const refuse = `echo 'error: error loading config file "main": duplicate name "a" in list: [SECRET]' >&2; exit 1`;
    assert.match(await readWith("refuses", refuse), /^kubectl cannot load \S+main: duplicate name "a"$/);
  },
);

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
