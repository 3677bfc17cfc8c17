// The members of a cluster in a sandbox. Their ports are fixed, because a prepared store contains its peer URLs.
import { join } from "node:path";
import { ServiceClient } from "../../src/client/services/service-client.ts";
import { Server, type ServerCommand } from "../../test/framework/server.ts";
import { until } from "../../test/framework/until.ts";
import { type Expected, judge, readHistory, write } from "./history.ts";

export type Site = { readonly dir: string; readonly command: ServerCommand; readonly members: number };

/** The first member has etcd's default ports, which the doctor always probes. */
export function planMembers({ dir, command, members }: Site, extra: readonly string[] = []): Server[] {
  const servers = Array.from({ length: members }, (_, index) => {
    const name = `m${index + 1}`;
    const options = { name, dataDir: join(dir, name), extra, logLevel: "info", readyTimeoutMs: 90_000 };
    return Server.plan(command, options, 2379 + 100 * index, 2380 + 100 * index);
  });
  const initial = servers.map(({ options, peerUrl }) => `${options.name}=${peerUrl}`).join(",");
  for (const server of servers) server.cluster = { state: "new", initial };
  return servers;
}

export async function startAll(servers: readonly Server[]): Promise<void> {
  await Promise.all(servers.map((server) => server.restart()));
}

export async function killAll(servers: readonly Server[]): Promise<void> {
  await Promise.all(servers.map((server) => server.kill()));
}

export async function withClient<T>(
  { endpoint }: Server,
  body: (client: ServiceClient) => Promise<T>,
  timeoutMillis = 30_000,
): Promise<T> {
  const client = new ServiceClient({ endpoints: [endpoint], timeoutMillis });
  try {
    return await body(client);
  } finally {
    client.close();
  }
}

export function succeeds(request: Promise<unknown>): Promise<boolean> {
  return request.then(
    () => true,
    () => false,
  );
}

/** Makes the writes of the history from `first` to before `end`. A write is repeated if an election makes it fail. */
export function writeRange(server: Server, first: number, end: number): Promise<void> {
  return withClient(server, async (client) => {
    for (let number = first; number < end; number++)
      await until(() => succeeds(write(client, number)), `write ${number}`);
  });
}

/** Returns how many writes the members have. Throws unless all have the same ones, including the durable ones. */
export async function judgeAll(servers: readonly Server[], expected: Expected): Promise<number> {
  const counts: number[] = [];
  for (const server of servers) counts.push(judge(await withClient(server, readHistory), expected));
  if (new Set(counts).size > 1) throw new Error(`the members differ: they have ${counts.join(", ")} writes`);
  return counts[0]!;
}
