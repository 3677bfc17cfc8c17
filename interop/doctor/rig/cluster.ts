// The rig for faults of resources and for loads: machines made of namespaces, with TLS, a light client on each, and
// sometimes an API server. No cluster is used twice, because the logs and metrics of one fault would be evidence in the next.
import { setTimeout as pause } from "node:timers/promises";
import { check } from "../../../test/framework/case.ts";
import type { Remedy } from "../../../test/framework/literal-operator.ts";
import { programsOf, withInstallation } from "../../../test/framework/machines/installation/build.ts";
import type { Volume } from "../../../test/framework/machines/installation/installation.ts";
import type { Node as Machine } from "../../../test/framework/machines/installation/node.ts";
import { kubectl, realPeer } from "../../../test/framework/peers/go-programs.ts";
import { type Draw, type Fault, type Rig, ROLES, type Role, type Scene, type Trial } from "../fault.ts";
import type { Measured } from "../truth.ts";
import { ControlPlane } from "./control-plane.ts";
import { Hub } from "./hub.ts";
import { drawSetting, type Setting, scatter, servesOwnData, terminalOf } from "./setting.ts";

export type ClusterScene = Scene & {
  readonly plane: ControlPlane;
  /** The machine that gets the fault, or whose member receives the load. */
  readonly machine: Machine;
  /** A machine that gets no fault. */
  readonly sound: Machine;
  readonly draw: Draw;
  /** Ends the programs that the faults have started. */
  readonly stopPrograms: () => void;
};
export type ClusterFault = Fault<ClusterScene>;

export const WAIT_MILLIS = 90_000;
const [HEALTHY_MILLIS, FAULT_MILLIS, SETTLE_MILLIS] = [1000, 6000, 15_000];
/** On an idle cluster, the client of each member only reads one key, as a liveness probe does. */
const PROBE = { method: "range", path: "/health", clients: 1, perSecond: 1 } as const;
/** Gives a machine a /sys that shows its own interfaces. */
const OWN_SYS = `mkdir /run/cgroup; mount -n --rbind /sys/fs/cgroup /run/cgroup
mount -n -t sysfs -o ro sysfs /sys; mount -n --move /run/cgroup /sys/fs/cgroup`;

export const CLUSTER: Rig<ClusterScene> = {
  describe: (trial) => settingOf(trial).name + (trial.apiServerOn ? ", an API server" : ""),
  async prepare(trial) {
    await programsOf(settingOf(trial).installation);
    for (const name of ["incident", "network", "etcdutl"] as const) await realPeer(name);
    if (trial.apiServerOn) await Promise.all([realPeer("kube-apiserver"), kubectl()]);
  },
  async run(trial, play) {
    const [hub, setting] = [await Hub.create(), settingOf(trial)];
    return await withInstallation(
      setting.installation,
      async (_, cluster) => play(await sceneOf(trial, setting, new ControlPlane(cluster, hub))),
      async (machine) => {
        await machine.box.shell(OWN_SYS);
        machine.cgroup = hub.cgroup(`${machine.name}/etcd`).directories[0];
        await trial.fault.needs?.prepare?.(machine, machine.name === memberOf(trial, "sick"), trial);
        await trial.company?.needs?.prepare?.(machine, machine.name === memberOf(trial, "other"), trial);
      },
    ).finally(() => hub.close());
  },
};

/** A step in words is done if it names the action, and the object: by default the fault's machine. */
export function byHand(action: RegExp, undo: (scene: ClusterScene) => unknown, object?: string) {
  return (scene: ClusterScene): Remedy => ({
    action,
    objects: [new RegExp(object ?? scene.member, "i")],
    apply: async () => undo(scene),
  });
}

function memberOf({ sickAt, size }: Trial, role: Role): string {
  return `cp${((sickAt + ROLES.indexOf(role)) % size) + 1}`;
}

function settingOf(trial: Trial): Setting {
  return drawSetting(trial, true, trial.fault.needs?.isCommon ? ownVolume(trial) : undefined);
}

/**
 * An ext4 volume whose image is in memory, so that only the injected delay makes a disk slow. A journal and barriers
 * would make each fsync wait for more kernel threads, which is slow on a busy host.
 */
function ownVolume(trial: Trial): Volume {
  return {
    name: "own volume",
    async create(node, directory) {
      const size = (node.name === memberOf(trial, "sick") && trial.fault.needs?.volume?.(trial)) || "8G";
      await node.box.shell(`truncate -s ${size} /run/volume; mkdir -p ${directory}
        mkfs.ext4 -q -m 0 -b 4096 -O ^has_journal -E lazy_itable_init=1 /run/volume
        mount -n -o loop,noinit_itable,nobarrier /run/volume ${directory}; rmdir ${directory}/lost+found`);
      node.directories = [directory];
      return undefined;
    },
  };
}

async function sceneOf(trial: Trial, setting: Setting, plane: ControlPlane): Promise<ClusterScene> {
  const { nodes } = plane.cluster;
  const machineOf = (role: Role): Machine => nodes.find(({ name }) => name === memberOf(trial, role))!;
  const { apiServerOn, asked, draws, isIdle } = trial;
  await scatter(setting, plane.cluster);
  await plane.moveLeader(machineOf(trial.leader));
  if (apiServerOn) await plane.startApiServer(machineOf(apiServerOn));
  const times = nodes.map((): number[] => []);
  await Promise.all(
    nodes.map((each, n) => plane.startWrites(each, (millis) => times[n]!.push(millis), isIdle ? PROBE : {})),
  );
  await pause(HEALTHY_MILLIS);

  const here = machineOf(asked[0]!);
  const keys = await keysOf(plane, here);
  let probes = 0;
  const createObject = () => plane.kubectl(here, "create", "configmap", `probe-${probes++}`);
  const shared = {
    ...{ trial, plane, sound: machineOf("sound"), stopPrograms: plane.hub.checkpoint() },
    ...{ ofInstallation: setting.truths, settleMillis: SETTLE_MILLIS },
    terminals: () => [...new Set([...asked.map(machineOf), ...nodes])].map(terminalOf),
    servesOwnData: () => servesOwnData(nodes),
    async witness(ask) {
      await pause(FAULT_MILLIS);
      for (const list of times) list.length = 0;
      const [clients, ...results] = await Promise.all([
        ask().then(() => Object.fromEntries(nodes.map(({ name }, n) => [name, measured(times[n]!)]))),
        // The check of health lists the alarms, which etcd writes to its log.
        ...(isIdle ? [] : [plane.etcdctl(nodes, here, "endpoint", "health")]),
        ...(apiServerOn ? [createObject()] : []),
      ]);
      return { clients, hasClientFailed: results.some(({ code }) => code !== 0) };
    },
    async works() {
      const results = await Promise.all([
        ...nodes.map((each) => plane.etcdctl([each], here, "put", "/probe", "x".repeat(2000))),
        ...(apiServerOn ? [plane.kubectl(here, "get", "nodes"), createObject()] : []),
      ]);
      return results.every(({ code }) => code === 0);
    },
    async missingKeys() {
      const held = await Promise.all(nodes.map(async (each) => new Set(await keysOf(plane, each))));
      return keys.filter((key) => held.some((own) => !own.has(key))).map((key) => ({ key }));
    },
  } satisfies Partial<ClusterScene>;
  const on = (machine: Machine, draw: Draw): ClusterScene => ({
    ...shared,
    machine,
    member: machine.name,
    draw,
  });
  return { ...on(machineOf("sick"), draws[0]), companion: on(machineOf("other"), draws[1]) };
}

/** The keys of one member, except for those that expire with a lease. */
async function keysOf(plane: ControlPlane, machine: Machine): Promise<string[]> {
  const flags = ["--prefix", "--keys-only", "--consistency=s", "--command-timeout=120s"];
  const { code, stdout, stderr } = await plane.etcdctl([machine], machine, "get", "/", ...flags);
  check(code === 0, `cannot read the keys of ${machine.name}: ${stderr}`);
  return stdout
    .split("\n")
    .filter((key) => key !== "" && !/^\/registry\/(events|masterleases|peerserverleases)\//.test(key));
}

function measured(times: readonly number[]): Measured {
  const sorted = times.filter(Number.isFinite).sort((a, b) => a - b);
  const succeeded = sorted.length;
  return { succeeded, failed: times.length - succeeded, medianMillis: sorted[succeeded >> 1] ?? 0 };
}
