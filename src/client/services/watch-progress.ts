// Periodically requests a progress notification on a watch stream. A watch on idle keys can then resume at a recent
// revision. The revision of its last event may already be compacted.
import { parseVersion } from "../../core/cluster/versions.ts";
import { encodeWatchRequest } from "../../wire/generated/etcdserverpb.ts";
import { sleep } from "../clock.ts";
import type { Call } from "../transport/call.ts";
import type { Rpc } from "../transport/rpc.ts";
import { Maintenance } from "./maintenance.ts";

const INTERVAL_MILLIS = 5000;

/**
 * Before 3.4.31 and 3.5.13, etcd could report progress ahead of the events that it covers. Kubernetes checks for the
 * same versions.
 */
export function reportsProgressInOrder(version: string): boolean {
  const { major = 0, minor = 0, patch = 0 } = parseVersion(version) ?? {};
  if (major !== 3) return major > 3;
  return minor > 5 || (minor === 5 && patch >= 13) || (minor === 4 && patch >= 31);
}

/** Runs until the signal is aborted. Never rejects: a watch also works without progress notifications. */
export async function requestProgressRegularly(rpc: Rpc, call: Call, signal: AbortSignal): Promise<void> {
  try {
    await sleep(INTERVAL_MILLIS, signal, rpc.clock);
    const { version } = await new Maintenance(rpc).status({ endpoint: call.endpoint, signal });
    while (reportsProgressInOrder(version)) {
      call.send(encodeWatchRequest({ requestUnion: { case: "progressRequest", value: {} } }));
      await sleep(INTERVAL_MILLIS, signal, rpc.clock);
    }
  } catch {
    // The stream has ended, or this user is not allowed to read the member's version.
  }
}
