// How a fault grows old: its member restarts and, unless it is overloaded, has missed more entries than the leader keeps.
import type { Node as Machine } from "../../../test/framework/machines/installation/node.ts";
import { until } from "../../../test/framework/until.ts";
import type { Trial } from "../fault.ts";
import { type ClusterScene, WAIT_MILLIS } from "../rig/cluster.ts";
import type { Load } from "../rig/control-plane.ts";

export const PREFIX = "/apps/reports";
export const REPORTS = { method: "put", path: `${PREFIX}/{key}`, body: "{data}" } as const;
const SHORT_LOG = { "snapshot-count": "100", "snapshot-catchup-entries": "50" };
/** More entries than SHORT_LOG keeps. */
export const MISSED_WRITES = { ...REPORTS, path: "/apps/jobs/{key}", bytes: 200, keys: 50, total: 300 };

export function shortenLog(machine: Machine, _isSick: boolean, { age }: Trial): void {
  if (age === "old") machine.setFlags(SHORT_LOG);
}

/** Stops the sick member, runs `meanwhile`, and starts the member again through its supervisor. */
export async function restart(
  { machine, sound }: ClusterScene,
  meanwhile?: () => Promise<unknown>,
): Promise<void> {
  await machine.stop("SIGKILL");
  const put = () => sound.call("kv/put", { key: btoa("/apps/probe") });
  await until(put, `a write without ${machine.name}`, WAIT_MILLIS, 200);
  await meanwhile?.();
  await machine.start();
}

/** Writes through the sound member until at least `total` writes have succeeded. Some may time out on a busy host. */
export async function write(
  { plane, sound }: ClusterScene,
  { total, ...load }: Load & { total: number },
): Promise<void> {
  const stop = plane.hub.checkpoint();
  let succeeded = 0;
  const count = (millis: number): void => {
    if (Number.isFinite(millis) && ++succeeded === total) stop();
  };
  await plane.startWrites(sound, count, { clients: 16, perSecond: 200, ...load });
  await until(() => succeeded >= total, `${total} writes`, 2 * WAIT_MILLIS, 100);
}

export function fallBehind(scene: ClusterScene): Promise<void> {
  return restart(scene, () => write(scene, MISSED_WRITES));
}
