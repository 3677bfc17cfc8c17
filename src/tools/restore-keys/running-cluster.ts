// The connection to the running cluster into which keys are restored, and the check that a backup belongs to it.
import type { Invocation } from "../../cli/command.ts";
import { RpcError } from "../../client/errors.ts";
import { ServiceClient } from "../../client/services/service-client.ts";
import { hexId } from "../../core/cluster/ids.ts";
import type { Catalog } from "../backup/catalog.ts";
import { clientOptionsOf } from "../backup/connection.ts";
import { BackupError } from "../backup/errors.ts";

/** Returns a client of other endpoints, with the same credentials. */
export type Connect = (endpoints: readonly string[]) => ServiceClient;

/** The way to the cluster. Tests pass one that leads to a model. */
export type WithCluster = typeof withRunningCluster;

/** Calls `use` with a client of --endpoints, and closes all clients afterwards. */
export async function withRunningCluster(
  invocation: Invocation,
  use: (client: ServiceClient, connect: Connect) => Promise<void>,
): Promise<void> {
  const options = await clientOptionsOf(invocation);
  const clients: ServiceClient[] = [];
  const connect: Connect = (endpoints) => {
    clients.push(new ServiceClient({ ...options, endpoints, extendOnProgress: true, plainErrors: true }));
    return clients.at(-1)!;
  };
  try {
    await use(connect(options.endpoints.some(Boolean) ? options.endpoints : ["127.0.0.1:2379"]), connect);
  } catch (error) {
    if (!(error instanceof RpcError)) throw error;
    throw new BackupError(
      `${error.message.replace(/\.$/, "")}. The restore is not complete: check the cluster at --endpoints and your permissions, and run it again`,
    );
  } finally {
    for (const client of clients) client.close();
  }
}

export function checkBackupIsOf(cluster: bigint, { records }: Catalog): void {
  const id = hexId(cluster);
  if ([...records.timelines, ...records.restores].some(({ clusterId }) => clusterId === id)) return;
  throw new BackupError(
    `this backup is not from cluster ${id}: check --endpoints and --store, or add --adopt to copy the keys there`,
  );
}
