// A real S3-compatible server (MinIO, from conda-forge) that checks signatures and checksums, behind a TLS proxy that
// injects faults. Both listen on loopback only.
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { type IncomingMessage, request, type ServerResponse } from "node:http";
import { createServer } from "node:https";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import type { S3 } from "@aws-sdk/client-s3";
import { openBucket, type S3Options } from "../../../src/tools/backup/store/s3-bucket.ts";
import { makeCertificates } from "../certificates.ts";
import { makeRunDir, removeRunDir } from "../paths.ts";
import { freePort } from "../ports.ts";
import { buildClient, type ClientProgram } from "../process/client-program.ts";
import { runCommand } from "../process/command.ts";
import { until } from "../until.ts";

export const FAULTS = [
  "reset",
  "500",
  "503",
  "lost response",
  "cut response",
  "flipped request",
  "stall",
  "stalled response",
] as const;
export type Fault = (typeof FAULTS)[number];

export interface S3Server {
  /** Options for connecting through the proxy. */
  readonly options: S3Options;
  readonly flags: readonly string[];
  /** A client that bypasses the proxy. There are two buckets: "plain", and "locked", which has Object Lock enabled. */
  readonly direct: S3;
  /** Chooses the fault of each request. */
  fault: (request: IncomingMessage) => Fault | undefined;
  injected: number;
}

const MINIO: ClientProgram = {
  folder: "minio",
  build: 'rm -rf env; micromamba create --quiet --yes --prefix "$PWD/env" --file environment.yml',
  run: ["env/bin/minio", "server", "--quiet"],
};
const USER = "interop";
const PASSWORD = "interop-secret";
let installed: Promise<string> | undefined;

/** Puts the server's credentials into the environment of this process. */
export async function withS3(body: (s3: S3Server) => Promise<void>): Promise<void> {
  Object.assign(process.env, {
    AWS_ACCESS_KEY_ID: USER,
    AWS_SECRET_ACCESS_KEY: PASSWORD,
    AWS_SESSION_TOKEN: "",
    AWS_PROFILE: "",
  });
  installed ??= buildClient(MINIO);
  const [cwd, dir, port, proxyPort] = [await installed, makeRunDir("s3"), await freePort(), await freePort()];
  const tls = await makeCertificates(join(dir, "tls"));
  const stop = new AbortController();
  const env = {
    HOME: dir,
    MINIO_ROOT_USER: USER,
    MINIO_ROOT_PASSWORD: PASSWORD,
    MINIO_BROWSER: "off",
    MINIO_UPDATE: "off",
  };
  const argv = [...MINIO.run, `--address=127.0.0.1:${port}`, join(dir, "data")];
  const ended = runCommand(argv, { cwd, env, signal: stop.signal, timeoutMs: 3_600_000 });
  const options = { endpoint: `https://127.0.0.1:${proxyPort}`, region: "", caFile: tls.ca };
  const { client } = await openBucket("s3://plain", { ...options, endpoint: `http://127.0.0.1:${port}` });
  const flags = ["--s3-endpoint", options.endpoint, "--s3-cacert", tls.ca];
  const s3: S3Server = { options, flags, direct: client, fault: () => undefined, injected: 0 };
  const identity = { cert: readFileSync(tls.serverCert), key: readFileSync(tls.serverKey) };
  const proxy = createServer(identity, (incoming, response) => {
    const fault = s3.fault(incoming);
    if (fault !== undefined) s3.injected++;
    relay(port, incoming, response, fault).catch(() => response.destroy());
  }).listen(proxyPort, "127.0.0.1");
  try {
    await makeBuckets(client);
    await body(s3);
  } finally {
    proxy.close().closeAllConnections();
    client.destroy();
    stop.abort();
    await ended;
    removeRunDir(dir);
  }
}

async function makeBuckets(client: S3): Promise<void> {
  await until(
    () => client.createBucket({ Bucket: "plain" }).then(Boolean, () => false),
    "MinIO's start",
    60_000,
    100,
  );
  await client.createBucket({ Bucket: "locked", ObjectLockEnabledForBucket: true });
  await client.putObjectLockConfiguration({
    Bucket: "locked",
    ObjectLockConfiguration: {
      ObjectLockEnabled: "Enabled",
      Rule: { DefaultRetention: { Mode: "COMPLIANCE", Days: 1 } },
    },
  });
}

async function relay(
  port: number,
  incoming: IncomingMessage,
  response: ServerResponse,
  fault?: Fault,
): Promise<unknown> {
  if (fault === "reset") return response.destroy();
  const sent = await buffer(incoming);
  if (fault === "stall") return;
  if (fault === "500") return response.writeHead(500).end("<html>a proxy's page");
  if (fault === "503") return response.writeHead(503).end("<Error><Code>SlowDown</Code></Error>");
  const { method, url: path, headers } = incoming;
  if (fault === "flipped request" && method === "PUT" && sent.length > 0) sent[sent.length >> 1]! ^= 1;
  const outgoing = request({ host: "127.0.0.1", port, method, path, headers, agent: false }).end(sent);
  outgoing.on("error", () => response.destroy());
  const [reply] = (await once(outgoing, "response")) as [IncomingMessage];
  const bytes = await buffer(reply);
  if (fault === "lost response") return response.destroy();
  response.writeHead(reply.statusCode!, reply.headers);
  if (bytes.length === 0 || (fault !== "cut response" && fault !== "stalled response"))
    return response.end(bytes);
  return response.write(bytes.subarray(0, Math.ceil(bytes.length / 2)), () => {
    if (fault === "cut response") response.destroy();
  });
}
