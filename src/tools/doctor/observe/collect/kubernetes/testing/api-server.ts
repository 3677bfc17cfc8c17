// An HTTPS server that imitates a Kubernetes API server, for tests. Its directory holds the certificate that a
// kubeconfig there names as `certificate-authority: cert.pem`.
import { readFileSync } from "node:fs";
import type { RequestListener } from "node:http";
import { createServer } from "node:https";
import { listenOnLoopback } from "../../../../../../node/testing/listen.ts";
import { temporaryDirectory } from "../../../../../../node/testing/temporary-directory.ts";
import { selfSignedCertificate } from "../../../../../../node/tls/self-signed.ts";
import { silentLogger } from "../../../../../../ports/logger.ts";

export type ApiServer = { readonly port: number; readonly directory: string; close(): void };

export async function serveApi(answer: RequestListener): Promise<ApiServer> {
  const directory = temporaryDirectory();
  const { certFile, keyFile } = await selfSignedCertificate({
    directory,
    hosts: ["127.0.0.1:0"],
    validityYears: 1,
    clientUsage: false,
    logger: silentLogger,
  });
  const server = createServer({ cert: readFileSync(certFile), key: readFileSync(keyFile) }, answer);
  const port = await listenOnLoopback(server);
  const close = (): void => {
    server.closeAllConnections();
    server.close();
  };
  return { port, directory, close };
}
