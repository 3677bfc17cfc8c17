// Starts a real server for a test: on free loopback ports and without a log, unless the flags say otherwise.
import { embed, type Server } from "../embed.ts";

const ANY_PORT = "http://127.0.0.1:0";

export function clientUrlFlags(urls: string): string[] {
  return ["--listen-client-urls", urls, "--advertise-client-urls", urls];
}

/** `endpoint` is the host and port of the first client listener. The caller closes the server. */
export async function startTestServer(
  dataDirectory: string,
  ...flags: readonly string[]
): Promise<Server & { readonly endpoint: string }> {
  const defaults = [
    "--log-outputs",
    "/dev/null",
    "--listen-peer-urls",
    ANY_PORT,
    ...clientUrlFlags(ANY_PORT),
  ];
  const server = await embed(["--data-dir", dataDirectory, ...defaults, ...flags]);
  return Object.assign(server, { endpoint: `127.0.0.1:${server.clientPorts[0]}` });
}
