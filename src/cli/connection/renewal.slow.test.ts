// Goal: long-running commands go on after their certificates were renewed on disk. Method: the real programs. The
// certificate, its key and the CA are all replaced, so that the old ones stop working without a wait for their expiry.
// Then the member restarts, which makes every program connect again.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { writeFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { type TestContext, test } from "node:test";
import { Client } from "../../client/client.ts";
import { currentTls } from "../../client/transport/secure-context.ts";
import { builtFile } from "../../node/testing/project-files.ts";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import { silentLogger } from "../../ports/logger.ts";
import { clientUrlFlags, startTestServer } from "../../server/embed/testing/test-server.ts";
import { GRPC_PROXY_FLAGS } from "../../server/proxy/grpc-proxy-flags.ts";
import { clusterTls } from "../../server/proxy/grpc-proxy-tls.ts";
import { caller } from "../../tools/dashboard/testing/caller.ts";
import { freePorts } from "../../tools/lab/engine/ports.ts";
import { issue, makeCa } from "../../tools/lab-state/certificates.ts";
import { commandTree } from "../execute.ts";

const directory = temporaryDirectory();
const [caFile, certFile, keyFile] = [`${directory}/ca`, `${directory}/cert`, `${directory}/key`];
const FILES = [`--cacert=${caFile}`, `--cert=${certFile}`, `--key=${keyFile}`];

function renew(commonName = ""): { ca: string; cert: string } {
  const ca = makeCa("ca");
  const { cert, key } = issue(ca, commonName);
  writeFileSync(caFile, ca.pem);
  writeFileSync(certFile, cert);
  writeFileSync(keyFile, key);
  return { ca: ca.pem, cert };
}

/** Returns a function that waits for the next match in the program's output. */
function start(t: TestContext, program: string, ...words: string[]): (pattern: RegExp) => Promise<string> {
  const child = spawn(builtFile(`bin/${program}`), words);
  t.after(() => child.kill("SIGKILL"));
  const lines = createInterface(program === "etcd" ? child.stderr : child.stdout)[Symbol.asyncIterator]();
  return async (pattern) => {
    for (let line = await lines.next(); line.done !== true; line = await lines.next()) {
      const match = pattern.exec(line.value);
      if (match !== null) return match[0];
    }
    return assert.fail(`${words[0]} has exited`);
  };
}

test("the proxy, a mirror, a watch, the dashboard and a client use renewed files", {
  timeout: 180_000,
}, async (t) => {
  const first = renew();
  const own = [`--cert-file=${certFile}`, `--key-file=${keyFile}`, `--trusted-ca-file=${caFile}`];
  let server = await startTestServer(`${directory}/data`, ...own, ...clientUrlFlags("https://127.0.0.1:0"));
  const url = `https://${server.endpoint}`;
  const access = [`--endpoints=${url}`, ...FILES];
  const destination = FILES.map((flag) => flag.replace("--", "--dest-"));
  const listening = ["--listen=127.0.0.1:0", `--listen-cert=${certFile}`, `--listen-key=${keyFile}`];
  const connect = (endpoints: string): Client => {
    const client = new Client({
      endpoints,
      tls: { caFile, certFile, keyFile },
      timeoutMillis: 0,
      connectTimeoutMillis: 0,
    });
    t.after(() => client.close());
    return client;
  };
  start(t, "etcdctl", "make-mirror", ...access, ...destination, "--prefix=a/", "--dest-prefix=b/", url);
  const mirrored = start(t, "etcdctl", "watch", ...access, "--rev=1", "b/k");
  const proxyAddress = `127.0.0.1:${await freePorts(1)}`;
  const proxy = start(t, "etcd", "grpc-proxy", "start", ...access, ...own, `--listen-addr=${proxyAddress}`);
  const dashboard = start(t, "cairn", "dashboard", ...access, ...listening);
  t.after(() => server.close());
  const client = connect(url);
  await proxy(/started gRPC proxy/);
  const [page, token] = (await dashboard(/https:\S+#token=\S+/)).split("#token=");

  const check = async (value: string, ca: string): Promise<void> => {
    await client.get("a/k");
    await client.put("a/k", value);
    await mirrored(new RegExp(value));
    assert.ok(await connect(`https://${proxyAddress}`).get("b/k"));
    const options = { ca, agent: false, headers: { "x-cairn-token": token } };
    await caller(page!, { cluster: server.endpoint, session: "" }, options)("leases");
  };
  await check("first", first.ca);
  const second = renew();
  await server.close();
  server = await startTestServer(`${directory}/data`, ...own, ...clientUrlFlags(url));
  await check("second", second.ca);
});

test("the proxy does not take a renewed certificate that would make all its clients one user", () => {
  const { cert } = renew();
  const { flags } = commandTree({ use: "start", flags: GRPC_PROXY_FLAGS, run: () => undefined });
  flags.parse(FILES);
  const tls = clusterTls(flags, silentLogger)!;
  renew("root");
  assert.equal(String(currentTls(tls).cert), cert);
});
