// Runs the Go program interop/go/history: clients that compete for the same keys, checked by Porcupine.
import type { Cluster } from "../../../test/framework/cluster.ts";
import { peer } from "../../../test/framework/peers/go-programs.ts";
import { runAlongside } from "../../../test/framework/process/alongside.ts";

/** Runs `body` while the clients run. Throws if their history is not linearizable or has lost a write. */
export async function withCheckedHistory(cluster: Cluster, body: () => Promise<void>): Promise<void> {
  const verdict = await runAlongside([await peer("history"), "--endpoints", cluster.endpoints], body);
  console.log(`        ${verdict.trim()}`);
}
