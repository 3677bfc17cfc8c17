// Goal: the outcome of the user's request is reported as it was, and it reaches the cluster that is examined. Method:
// shell scripts named kubectl, on a PATH without the machine's own, and an HTTPS server.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { commandTree } from "../../../../cli/execute.ts";
import { temporaryDirectory } from "../../../../node/testing/temporary-directory.ts";
import { ROOT } from "../../main.ts";
import { runChild } from "../collect/child.ts";
import { serveApi } from "../collect/kubernetes/testing/api-server.ts";
import { parseCommand } from "./command-line.ts";
import { readRequest } from "./request.ts";
import { kubectlUser, tryCommand, tryDefault } from "./run.ts";

const LONG_MILLIS = 60_000;

function withKubectl(script: string): { PATH: string } {
  const directory = temporaryDirectory();
  writeFileSync(join(directory, "kubectl"), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  return { PATH: directory };
}

test("the outcome follows the exit code, and stdout is discarded", async () => {
  for (const [command, script, expected, millis = LONG_MILLIS] of [
    ["get a", "echo body; echo noise >&2", /^works: undefined$/],
    ["get $(a)", 'echo body; echo "$2 $KUBERC" >&2; exit 1', /^fails: \$\(a\) off$/],
    ["auth can-i get a", "echo no; exit 1", /^fails: .* "no"$/],
    ["get a", "/bin/sleep 600", /^timeout/, 50],
    ["get a", "kill -9 $$", /^not run: kubectl was killed/],
    ["drain a", "", /^not run: .* --error$/],
  ] as const) {
    const { outcome, error } = await tryCommand(
      parseCommand(["kubectl", ...command.split(" ")]),
      millis,
      withKubectl(script),
    );
    assert.match(`${outcome}: ${error}`, expected);
  }
  const missing = await tryCommand(parseCommand(["kubectl", "version"]), LONG_MILLIS, {
    PATH: temporaryDirectory(),
  });
  assert.equal(missing.outcome, "not run");
});

test("the time that a program spends on a CPU does not count as waiting for a server", async () => {
  const { exceeded } = await runChild(["sh", "-c", "while :; do :; done"], {
    waitMillis: 50,
    totalMillis: 300,
  });
  assert.equal(exceeded, process.platform === "linux" ? "total" : "wait");
});

test("under sudo, only the caller's kubeconfig is used as the caller", (context) => {
  context.mock.method(process as { getuid(): number }, "getuid", () => 0);
  const sudo = { SUDO_USER: "on-call", SUDO_UID: "4711", SUDO_GID: "4712", SUDO_HOME: "/on-call" };
  const { uid, gid, env } = kubectlUser(undefined, { ...sudo, KUBECONFIG: "/on-call/config" });
  assert.deepEqual([uid, gid, env?.["HOME"]], [4711, 4712, "/on-call"]);
  assert.equal(kubectlUser("/etc/kubernetes/admin.conf", sudo).uid, undefined);
});

test("the default request lists the nodes of the examined cluster, with or without kubectl", async (context) => {
  const api = await serveApi(({ url }, response) =>
    response.writeHead(403).end(JSON.stringify({ reason: "Forbidden", message: url })),
  );
  context.after(api.close);
  const path = join(api.directory, "config");
  const scope = {
    etcd: false,
    isAdmin: true,
    kubernetes: { paths: [path], foundBy: path, context: "", kubectlFlag: path },
  } as const;
  const errorWith = async (ca: string, environment = { PATH: api.directory }) => {
    const cluster = { server: `https://127.0.0.1:${api.port}`, "certificate-authority": ca };
    writeFileSync(
      path,
      JSON.stringify({
        clusters: [{ name: "a", cluster }],
        contexts: [{ name: "a", context: { cluster: "a" } }],
      }),
    );
    const attempt = await tryDefault(scope, "", LONG_MILLIS, environment);
    return `${attempt?.source}: ${attempt?.error}`;
  };
  const echo = withKubectl('echo "$*" >&2; exit 1');
  assert.equal(await tryDefault({ etcd: true }, "", LONG_MILLIS, echo), undefined);
  assert.equal(await errorWith("cert.pem", echo), `default: get --kubeconfig=${path} nodes`);
  assert.equal(await errorWith("cert.pem"), "sent: Error from server (Forbidden): /api/v1/nodes?limit=500");
  assert.match(await errorWith(""), /x509: certificate signed by unknown authority/);
  api.close();
  assert.match(await errorWith(""), /^sent: The connection to the server \S+ was refused/);
});

test("the doctor and the command share their connection flags, even if it is not run", async () => {
  const read = async (text: string) => {
    const { flags } = commandTree(ROOT, {}).child("doctor")!;
    flags.parse(text.split(" "));
    return { flags, ...(await readRequest(flags)) };
  };
  assert.deepEqual((await read("-- etcdctl del a --prev-kv --endpoints b,c")).flags.strings("endpoints"), [
    "b",
    "c",
  ]);
  const { flags, args, pasted } = await read(
    "--context a --error EOF --from b c -- kubectl drain d --kubeconfig e",
  );
  assert.deepEqual(
    [flags.string("kubeconfig"), args, pasted?.error, pasted?.command],
    ["e", ["c"], "EOF", "kubectl --context=a drain d --kubeconfig=e"],
  );
  await assert.rejects(read("--error="), /contains no error/);
});
