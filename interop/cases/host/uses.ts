// The requests that make a member ask its host for something: threads, /proc, name servers and new connections.
import { randomUUID } from "node:crypto";
import { Agent } from "node:http";
import { type HttpResponse, noResponse, request } from "../../../test/framework/http.ts";
import type { Server } from "../../../test/framework/server.ts";

const agent = new Agent({ keepAlive: true });

/** Without a body it is a GET. The status is 0 if there is no response in time. */
export function post(server: Server, path: string, body?: object, limitMs = 30_000): Promise<HttpResponse> {
  const options = body && { method: "POST", body: JSON.stringify(body) };
  return request(server.clientUrl + path, { ...options, agent, signal: AbortSignal.timeout(limitMs) }).catch(
    noResponse,
  );
}

/** Returns the names of the uses that have failed. */
export async function failedUses(server: Server, limitMs?: number): Promise<string[]> {
  const ask = (path: string, body?: object): Promise<HttpResponse> => post(server, path, body, limitMs);
  const uses = {
    write: ask("/v3/kv/put", { key: "aw==", value: Buffer.alloc(300_000).toString("base64") }),
    password: ask("/v3/auth/user/add", { name: randomUUID(), password: "secret" }),
    snapshot: ask("/v3/maintenance/snapshot", {}),
    status: ask("/v3/maintenance/status", {}),
    metrics: ask("/metrics"),
    variables: ask("/debug/vars"),
    health: ask("/health"),
  };
  const failed: string[] = [];
  for (const [name, use] of Object.entries(uses)) {
    const { status, text } = await use;
    if (status !== 200 || text.includes('{"error":')) failed.push(name);
  }
  return failed;
}
