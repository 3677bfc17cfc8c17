// Goal: the client works inside a user's bundle, with and without TLS. Method: esbuild bundles a program with the built
// package, and it runs in a directory without node_modules.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { type AddressInfo, connect } from "node:net";
import { join } from "node:path";
import { pipeline } from "node:stream";
import { test } from "node:test";
import { createServer } from "node:tls";
import { promisify } from "node:util";
import { build } from "esbuild";
import { packageRoot } from "../node/process/package-root.ts";
import { requireBuild } from "../node/testing/project-files.ts";
import { temporaryDirectory } from "../node/testing/temporary-directory.ts";
import { selfSignedCertificate } from "../node/tls/self-signed.ts";
import { silentLogger } from "../ports/logger.ts";
import { startCairn } from "../testkit/index.ts";
import { parseEndpoint } from "./transport/endpoint.ts";

requireBuild();

const PROGRAM = `
  import { Client } from "cairnd/client";
  const read = (options) => new Client({ ...options, timeoutMillis: 60000, connectTimeoutMillis: 0 }).get("a").text();
  Promise.all(JSON.parse(process.argv[2]).map(read)).then((values) => console.log(...values));`;

test("a bundled client reads with and without TLS", async (t) => {
  const directory = temporaryDirectory();
  const cairn = await startCairn();
  t.after(() => cairn.close());
  await cairn.client().put("a", "1");
  const files = await selfSignedCertificate({
    directory,
    hosts: ["127.0.0.1:1"],
    validityYears: 1,
    clientUsage: false,
    logger: silentLogger,
  });
  const [cert, key] = [files.certFile, files.keyFile].map((path) => readFileSync(path, "utf8"));
  const { host, port } = parseEndpoint(cairn.endpoint);
  const front = createServer({ cert, key, ALPNProtocols: ["h2"] }, (socket) =>
    pipeline(socket, connect(port, host), socket, () => {}),
  ).listen(0, "127.0.0.1");
  t.after(() => void front.close());
  await once(front, "listening");
  const secure = {
    endpoints: `https://127.0.0.1:${(front.address() as AddressInfo).port}`,
    tls: { ca: cert },
  };
  const clients = JSON.stringify([{ endpoints: cairn.endpoint }, secure]);
  const stdin = { contents: PROGRAM, resolveDir: packageRoot() };
  for (const format of "getBuiltinModule" in process ? (["esm", "cjs"] as const) : (["cjs"] as const)) {
    const outfile = join(directory, format === "esm" ? "program.mjs" : "program.cjs");
    const { warnings } = await build({
      stdin,
      outfile,
      format,
      bundle: true,
      minify: true,
      platform: "node",
    });
    assert.deepEqual(warnings, []);
    assert.equal((await promisify(execFile)(process.execPath, [outfile, clients])).stdout, "1 1\n", format);
  }
});
