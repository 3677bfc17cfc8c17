// One incident: what its seed picks, and the run on a control plane of its own. No cluster is used twice, because the
// logs and metrics of one fault would be evidence in the next.
import { setTimeout as pause } from "node:timers/promises";
import { SeededRandom } from "../../src/sim/random.ts";
import { check } from "../../test/framework/case.ts";
import { withInstallation } from "../../test/framework/machines/installation/build.ts";
import type { Node as Machine } from "../../test/framework/machines/installation/node.ts";
import type { CommandResult } from "../../test/framework/process/command.ts";
import { ControlPlane } from "./control-plane.ts";
import { FAULTS, type Fault, type Scene, type Variant } from "./faults.ts";
import { Hub } from "./hub.ts";
import { type Repair, repairAndJudge } from "./repair/outcome.ts";
import { on, readReports } from "./reports.ts";
import type { Observed } from "./results.ts";
import { type Setting, scatter, servesOwnData, terminalOf } from "./setting.ts";

export const ROLES = ["leader", "follower 1", "follower 2"] as const;
const HEALTHY_MILLIS = 1000;
const FAULT_MILLIS = 6000;
const SETTLE_MILLIS = 15_000;
/** Gives a machine a /sys that shows its own interfaces. */
export const OWN_SYS = `mkdir /run/cgroup; mount -n --rbind /sys/fs/cgroup /run/cgroup
mount -n -t sysfs -o ro sysfs /sys; mount -n --move /run/cgroup /sys/fs/cgroup`;

/** Machines are indexes of ROLES, because the election decides which machine leads. */
export type Incident = {
  readonly seed: number;
  readonly fault: Fault;
  readonly variant: Variant;
  /** From 0, clearly noticeable, to 1, severe. */
  readonly strength: number;
  readonly server: "etcd" | "cairn";
  readonly faultOn: number;
  readonly doctorOn: number;
  readonly apiServerOn: number | undefined;
};

type Options = { readonly before: string | undefined; readonly isRepaired: boolean };

export type Outcome = Observed & {
  /** The name of the fault's machine. */
  readonly machine: string;
  /** The fault and the machines, in words. */
  readonly setting: string;
  /** What clients saw, in words. */
  readonly symptom: string;
  /** `etcdctl endpoint health` or kubectl failed while the doctor ran. */
  readonly hasClientFailed: boolean;
  readonly ownData: boolean;
};

type Timed = CommandResult & { readonly seconds: number };

export function incidentOf(seed: number, kind?: Pick<Incident, "fault" | "variant">): Incident {
  const random = new SeededRandom(seed);
  const pick = <T>(choices: readonly T[]): T => choices[random.below(choices.length)]!;
  const fault = kind?.fault ?? pick(Object.keys(FAULTS) as Fault[]);
  const variant = kind?.variant ?? pick<Variant>(FAULTS[fault]);
  return {
    ...{ seed, fault, variant },
    strength: random.fraction(),
    server: pick(["etcd", "cairn"] as const),
    faultOn: pick([0, 0, 1, 2]),
    doctorOn: random.below(ROLES.length),
    apiServerOn: variant.needsApiServer || random.once(3) ? random.below(ROLES.length) : undefined,
  };
}

/**
 * With 30m of CPU or less, Cairn may answer too late for a doctor on another machine, which cannot see the limit and
 * reports `member.down` (docs/differences.md). Such an incident must be repaired, so that its recovery can be judged.
 */
export function mayLookDown({ variant, server, faultOn, doctorOn }: Incident): boolean {
  return variant.isBelowCpuMinimum === true && server === "cairn" && doctorOn !== faultOn;
}

export async function runIncident(incident: Incident, setting: Setting, options: Options): Promise<Outcome> {
  const hub = await Hub.create();
  return await withInstallation(
    setting.installation,
    (_, cluster) => play(incident, setting, new ControlPlane(cluster, hub), options),
    async (machine) => {
      await machine.box.shell(OWN_SYS);
      machine.cgroup = hub.cgroup(`${machine.name}/etcd`).directories[0];
      await incident.variant.prepare?.(machine);
    },
  ).finally(() => hub.close());
}

async function play(
  incident: Incident,
  drawn: Setting,
  plane: ControlPlane,
  options: Options,
): Promise<Outcome> {
  const { variant, strength, faultOn, doctorOn, apiServerOn } = incident;
  await scatter(drawn, plane.cluster);
  const byRole = await plane.byRole();
  if (apiServerOn !== undefined) await plane.startApiServer(byRole[apiServerOn]!);
  const writes = plane.cluster.nodes.map((): number[] => []);
  await Promise.all(
    plane.cluster.nodes.map((each, n) => plane.startWrites(each, (millis) => writes[n]!.push(millis))),
  );
  await pause(HEALTHY_MILLIS);

  const [machine, here] = [byRole[faultOn]!, byRole[doctorOn]!];
  const scale = (from: number, to: number): number => Math.round(from * (to / from) ** strength);
  const keys = options.isRepaired ? await keysOf(plane, here) : [];
  const scene = { plane, machine, scale, stopPrograms: plane.hub.checkpoint() };
  const description = await variant.inject(scene);
  for (const list of writes) list.length = 0;
  await pause(FAULT_MILLIS);

  const truths = [
    ...(variant.isOnMachine ? on(machine.name, ...variant.causes) : variant.causes),
    ...variant.effects(machine.name),
    ...(mayLookDown(incident) ? [`member.down ${machine.name}`, "quorum.no-spare"] : []),
    ...drawn.truths,
  ];
  const [readings, health, kubectl] = await Promise.all([
    readReports(terminalOf(here).run, truths, options),
    timed(plane.etcdctl(byRole, here, "endpoint", "health")),
    apiServerOn === undefined ? undefined : timed(plane.kubectl(here, "create", "configmap", "probe")),
  ]);
  const symptom = [
    `p90 of writes ${writes.map(percentile90).join("/")} ms`,
    resultText("health", health),
    ...(kubectl === undefined ? [] : [resultText("kubectl", kubectl)]),
  ];
  const repair = options.isRepaired ? await followRepair(incident, scene, here, keys) : undefined;
  const setting = [
    `${description}, ${machine.name} (${faultOn === 0 ? "leader" : "follower"})`,
    `doctor on ${here.name}`,
    ...(apiServerOn === undefined ? [] : [`API server on ${byRole[apiServerOn]!.name}`]),
  ];
  return {
    ...{ machine: machine.name, setting: setting.join(", "), symptom: symptom.join(", "), readings, repair },
    ownData: await servesOwnData(byRole),
    hasClientFailed: health.code !== 0 || (kubectl?.code ?? 0) !== 0,
  };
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

async function followRepair(
  { variant, apiServerOn }: Incident,
  scene: Scene,
  here: Machine,
  keys: readonly string[],
): Promise<Repair> {
  const { plane, machine } = scene;
  const { byHand, names = machine.name } = variant;
  let probes = 0;
  return await repairAndJudge({
    terminals: [...new Set([here, ...plane.cluster.nodes])].map(terminalOf),
    remedy: byHand && {
      action: byHand.action,
      // A load is named by its keys or by its address.
      objects: [new RegExp(variant.isHeavy ? `${names}|${plane.address}` : names, "i")],
      apply: async () => byHand.undo(scene),
    },
    settleMillis: SETTLE_MILLIS,
    isBypassed: variant.isBypassed ? () => variant.isBypassed!(scene) : "never",
    async works() {
      const requests = plane.cluster.nodes.map((each) =>
        plane.etcdctl([each], here, "put", "/probe", "x".repeat(2000)),
      );
      if (apiServerOn !== undefined)
        requests.push(
          plane.kubectl(here, "get", "nodes"),
          plane.kubectl(here, "create", "configmap", `probe-${probes++}`),
        );
      return (await Promise.all(requests)).every(({ code }) => code === 0);
    },
    async missingKeys() {
      const held = await Promise.all(
        plane.cluster.nodes.map(async (each) => new Set(await keysOf(plane, each))),
      );
      return keys.filter((key) => held.some((own) => !own.has(key))).map((key) => ({ key }));
    },
  });
}

async function timed(running: Promise<CommandResult>): Promise<Timed> {
  const start = performance.now();
  return { ...(await running), seconds: (performance.now() - start) / 1000 };
}

function resultText(name: string, { code, seconds }: Timed): string {
  return `${name} ${code === 0 ? "ok" : "FAILS"} in ${seconds.toFixed(1)} s`;
}

function percentile90(millis: readonly number[]): string {
  const value = millis.toSorted((a, b) => a - b)[Math.floor(millis.length * 0.9)] ?? Infinity;
  return value === Infinity ? "failed" : String(value);
}
