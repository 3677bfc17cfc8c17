// Runs one cell on a cluster of its own, and asks the doctor on the sick machine and on a sound one at the same time.
import { setTimeout as pause } from "node:timers/promises";
import { withInstallation } from "../../../test/framework/machines/installation/build.ts";
import type { Installation } from "../../../test/framework/machines/installation/installation.ts";
import type { Node as Machine } from "../../../test/framework/machines/installation/node.ts";
import { until } from "../../../test/framework/until.ts";
import { ControlPlane } from "../control-plane.ts";
import { Hub } from "../hub.ts";
import { OWN_SYS } from "../incident.ts";
import { watchHost } from "../reports.ts";
import { drawSetting } from "../setting.ts";
import type { Cell, Measured, Role, Truth } from "./cell.ts";
import { injectCompany, injectFault, prepare, type Scene, volumeOf, WAIT_MILLIS } from "./faults.ts";

const ROLES: readonly Role[] = ["sick", "other", "sound"];
const [HEALTHY_MILLIS, FAULT_MILLIS] = [1000, 6000];
/** On an idle cluster, the client of each member only reads one key, as a liveness probe does. */
const PROBE = { method: "range", path: "/health", clients: 1, perSecond: 1 } as const;

export function installationOf(cell: Cell, members: number): Installation {
  return { ...drawSetting(cell.seed, members, cell.server, true).installation, volume: volumeOf(cell) };
}

export async function runCell<Answer>(
  cell: Cell,
  members: number,
  ask: (machine: Machine) => Promise<Answer>,
): Promise<{ truth: Truth; answer: Answer }[]> {
  const hub = await Hub.create();
  const roles = new Map(ROLES.map((role, n) => [`cp${((cell.sickAt + n) % members) + 1}`, role]));
  return await withInstallation(
    installationOf(cell, members),
    (_, cluster) => {
      const [sick, other, sound] = ROLES.map((role) =>
        cluster.nodes.find(({ name }) => roles.get(name) === role),
      );
      return play(
        { cell, plane: new ControlPlane(cluster, hub), sick: sick!, other: other!, sound: sound! },
        ask,
      );
    },
    async (machine) => {
      await machine.box.shell(OWN_SYS);
      machine.cgroup = hub.cgroup(`${machine.name}/etcd`).directories[0];
      await prepare(cell, machine, roles.get(machine.name));
    },
  ).finally(() => hub.close());
}

async function play<Answer>(scene: Scene, ask: (machine: Machine) => Promise<Answer>) {
  const { cell, plane, sick } = scene;
  const { nodes, installation } = plane.cluster;
  await moveLeader(plane, scene[cell.leader]);
  const times = nodes.map((): number[] => []);
  await Promise.all(
    nodes.map((each, n) =>
      plane.startWrites(each, (millis) => times[n]!.push(millis), cell.isIdle ? PROBE : {}),
    ),
  );
  await pause(HEALTHY_MILLIS);
  const injected = [...(await injectFault(scene)), ...(await injectCompany(scene))];
  await pause(FAULT_MILLIS);

  for (const list of times) list.length = 0;
  const hasBeenBusy = watchHost();
  const places = ["sick", "sound"] as const;
  const answers = await Promise.all(places.map((asked) => ask(scene[asked])));
  const { server, fault, age, company, seed, isIdle } = cell;
  const truth = {
    ...{ server, fault, age, company, seed, isIdle, injected },
    installation: installation.layout.name,
    leaderBefore: scene[cell.leader].name,
    restarted: age === "old" || age === "restarted" ? [sick.name] : [],
    clients: Object.fromEntries(nodes.map(({ name }, n) => [name, measured(times[n]!)])),
    wasHostBusy: hasBeenBusy(),
  };
  return places.map((asked, n) => ({
    truth: { ...truth, asked, askedOn: scene[asked].name },
    answer: answers[n]!,
  }));
}

async function moveLeader(plane: ControlPlane, to: Machine): Promise<void> {
  const leads = async (): Promise<boolean> => {
    const [leader] = await plane.byRole();
    if (leader === to) return true;
    const { stdout } = await plane.etcdctl([to], to, "endpoint", "status");
    return (await plane.etcdctl([leader!], to, "move-leader", stdout.split(", ")[1] ?? "")).code === 0;
  };
  await until(leads, `${to.name} to lead`, WAIT_MILLIS, 200);
}

function measured(times: readonly number[]): Measured {
  const sorted = times.filter(Number.isFinite).sort((a, b) => a - b);
  const at = (share: number): number => sorted[Math.floor(share * sorted.length)] ?? 0;
  return {
    succeeded: sorted.length,
    failed: times.length - sorted.length,
    medianMillis: at(0.5),
    p90Millis: at(0.9),
  };
}
