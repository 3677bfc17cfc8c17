// The services of a rig's hub: an image registry that can only be pulled from, and a load balancer for the API servers.
// Its state is the rig's directory, which it reads for each request. It must run in the hub's network namespace.
import { createReadStream, existsSync, readFileSync, statSync } from "node:fs";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import { get } from "node:https";
import * as net from "node:net";
import { join } from "node:path";
import { pipeline } from "node:stream";
import { MANIFEST_TYPE, Registry } from "./images.ts";
import { API_PORT, HUB_ADDRESS, NODE_NAMES, REGISTRY_PORT } from "./layout.ts";

const PROBE_TIMEOUT_MS = 3_000;
const dir = process.argv[2]!;
const registry = new Registry(dir);

function serveImage({ method, url }: IncomingMessage, response: ServerResponse): void {
  const parts = url!.split("?")[0]!.split("/").slice(2);
  const [kind, reference = ""] = parts.splice(-2);
  const digest = reference.includes(":") ? reference : registry.digestOf(`${parts.join("/")}:${reference}`);
  const file = digest === undefined ? undefined : registry.pathOf(digest);
  if (file === undefined || !existsSync(file)) return void response.writeHead(404).end();
  response.writeHead(200, {
    "content-type": kind === "manifests" ? MANIFEST_TYPE : "application/octet-stream",
    "content-length": statSync(file).size,
    "docker-content-digest": digest,
  });
  if (method === "HEAD") response.end();
  else
    pipeline(
      createReadStream(file, { highWaterMark: 1 << 20 }),
      response,
      (error) => error && response.destroy(),
    );
}

/** Resolves to the address if its API server is ready. */
function probe(host: string): Promise<string> {
  const signal = AbortSignal.timeout(PROBE_TIMEOUT_MS);
  return new Promise((resolve, reject) => {
    const options = {
      host,
      port: API_PORT,
      path: "/readyz",
      rejectUnauthorized: false,
      agent: false,
      signal,
    };
    get(options, (response) => {
      response.resume();
      if (response.statusCode === 200) resolve(host);
      else reject(new Error(`${host} is not ready`));
    }).on("error", reject);
  });
}

/** Forwards a connection to the first API server that reports that it is ready, or closes it if none does. */
async function balance(client: net.Socket): Promise<void> {
  client.on("error", () => client.destroy());
  const files = NODE_NAMES.map((node) => join(dir, node, "address")).filter((file) => existsSync(file));
  const host = await Promise.any(files.map((file) => probe(readFileSync(file, "utf8")))).catch(
    () => undefined,
  );
  if (host === undefined) return void client.destroy();
  pipeline(client, net.connect({ host, port: API_PORT, noDelay: true }), client, () => client.destroy());
}

createServer(serveImage).listen(REGISTRY_PORT, HUB_ADDRESS);
net.createServer({ noDelay: true }, (client) => void balance(client)).listen(API_PORT, HUB_ADDRESS);
