// The faults of the soak. Each leaves a quorum, and ends before it resolves. None but the rolling restart may restart
// the first member, because a restart hides leaks.
import { setTimeout as delay } from "node:timers/promises";
import type { BackupProcess } from "../../../test/framework/backup.ts";
import type { Cluster, ClusterMember } from "../../../test/framework/cluster.ts";

/** Longer than a controller's lease renewal deadline, so that the controller cannot depend on the member's restart. */
const DOWN_MS = 15_000;
/** Long enough for an election. kube-apiserver keeps calling a frozen member, so it must be shorter than that deadline. */
const FROZEN_MS = 3000;

/** `victim` is not the first member. */
type Scene = { readonly cluster: Cluster; readonly backup: BackupProcess; readonly victim: ClusterMember };

async function kill({ cluster, victim }: Scene, leader: ClusterMember): Promise<void> {
  await cluster.moveLeaderTo(leader);
  await victim.server.kill();
  await delay(DOWN_MS);
  await victim.server.restart();
}

export const SOAK_FAULTS: Readonly<Record<string, (scene: Scene, isEarly: boolean) => Promise<void>>> = {
  "killed the leader": (scene) => kill(scene, scene.victim),
  "killed a follower": (scene) => kill(scene, scene.cluster.members[0]!),
  "replaced a member": ({ cluster, victim }) => cluster.wipe(victim.name),
  async "froze the leader"({ cluster }) {
    const { server } = await cluster.leader();
    server.signal("SIGSTOP");
    await delay(FROZEN_MS);
    server.signal("SIGCONT");
  },
  async "restarted members in turn"({ cluster }, isEarly) {
    for (const { server } of cluster.members.slice(isEarly ? 0 : 1)) {
      await server.stop();
      await server.restart();
    }
  },
  async "killed the backup"({ backup }) {
    await backup.kill();
    await delay(DOWN_MS);
    backup.start();
  },
};
