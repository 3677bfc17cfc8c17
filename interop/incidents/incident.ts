// One incident: what its seed picks, and the run on a control plane of its own. No cluster is used twice, because the
// logs and metrics of one fault would be evidence in the next.
import { copyFileSync, mkdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { SeededRandom } from "../../src/sim/random.ts";
import { check } from "../../test/framework/case.ts";
import { binDir, makeRunDir, removeRunDir } from "../../test/framework/paths.ts";
import type { CommandResult } from "../../test/framework/process/command.ts";
import { ownProgram } from "../../test/framework/process/own-programs.ts";
import { ControlPlane, logPath } from "./control-plane.ts";
import { FAULTS, type Fault, type Scene, type Variant } from "./faults.ts";
import { type Machine, Site } from "./machines.ts";
import { type Repair, repairAndJudge } from "./repair/outcome.ts";

export const ROLES = ["leader", "follower 1", "follower 2"] as const;
const HEALTHY_MILLIS = 1000;
const FAULT_MILLIS = 6000;
const SETTLE_MILLIS = 15_000;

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
  /** The doctor's repair is followed after its report has been judged. */
  readonly isRepaired?: boolean;
};

export type Outcome = {
  /** The name of the fault's machine. */
  readonly machine: string;
  /** The fault and the machines, in words. */
  readonly setting: string;
  /** What clients saw, in words. */
  readonly symptom: string;
  /** `etcdctl endpoint health` or kubectl failed while the doctor ran. */
  readonly hasClientFailed: boolean;
  readonly doctor: Timed;
  readonly repair: Repair | undefined;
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

/** With `out`, the report, the members' logs and the file of `cairn doctor collect` are kept in that directory. */
export async function runIncident(incident: Incident, out: string | undefined): Promise<Outcome> {
  const site = new Site(makeRunDir("incident"));
  try {
    const hub = await site.addHub();
    const machines = await Promise.all([1, 2, 3].map((number) => site.addMachine(hub, number)));
    return await play(incident, new ControlPlane(site, hub, machines), out);
  } finally {
    await site.close();
    removeRunDir(site.directory);
  }
}

async function play(incident: Incident, plane: ControlPlane, out: string | undefined): Promise<Outcome> {
  const { fault, variant, strength, server, faultOn, doctorOn, apiServerOn } = incident;
  const byRole = await plane.startEtcd(server, fault === "disk");
  if (apiServerOn !== undefined) await plane.startApiServer(byRole[apiServerOn]!);
  const writes = plane.machines.map((): number[] => []);
  await Promise.all(
    plane.machines.map((each, n) => plane.startWrites(each, (millis) => writes[n]!.push(millis))),
  );
  await pause(HEALTHY_MILLIS);

  const [machine, here] = [byRole[faultOn]!, byRole[doctorOn]!];
  const scale = (from: number, to: number): number => Math.round(from * (to / from) ** strength);
  const keys = incident.isRepaired ? await keysOf(plane, here) : [];
  const scene = { plane, machine, scale, stopPrograms: plane.site.checkpoint() };
  const description = await variant.inject(scene);
  for (const list of writes) list.length = 0;
  await pause(FAULT_MILLIS);

  const [doctor, health, kubectl] = await Promise.all([
    timed(here.run([ownProgram("cairn"), "doctor", "--output", "json"])),
    timed(plane.etcdctl(here, "endpoint", "health")),
    apiServerOn === undefined ? undefined : timed(plane.kubectl(here, "create", "configmap", "probe")),
  ]);
  const symptom = [
    `p90 of writes ${writes.map(percentile90).join("/")} ms`,
    resultText("health", health),
    ...(kubectl === undefined ? [] : [resultText("kubectl", kubectl)]),
  ];
  if (out !== undefined) await keep(join(out, String(incident.seed)), plane, here, doctor);
  const repair = incident.isRepaired ? await followRepair(incident, scene, here, keys) : undefined;
  if (out !== undefined && repair !== undefined)
    writeFileSync(join(out, String(incident.seed), "repair.log"), repair.transcript);
  const setting = [
    `${description}, ${machine.name} (${faultOn === 0 ? "leader" : "follower"})`,
    `doctor on ${here.name}`,
    ...(apiServerOn === undefined ? [] : [`API server on ${byRole[apiServerOn]!.name}`]),
  ];
  return {
    ...{ machine: machine.name, setting: setting.join(", "), symptom: symptom.join(", "), doctor, repair },
    hasClientFailed: health.code !== 0 || (kubectl?.code ?? 0) !== 0,
  };
}

/** The keys of one member, except for those that expire with a lease. */
async function keysOf(plane: ControlPlane, machine: Machine): Promise<string[]> {
  const flags = ["--prefix", "--keys-only", "--consistency=s", "--command-timeout=120s"];
  const { code, stdout, stderr } = await plane.etcdctlAt([machine], machine, "get", "/", ...flags);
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
  const shell = `exec 2>&1; cd; PATH=${dirname(ownProgram("cairn"))}:${binDir}:$PATH`;
  const terminals = [...new Set([here, ...plane.machines])].map((each) => ({
    names: [each.name],
    async run(command: string) {
      const { code, stdout } = await each.run([
        "timeout",
        "120",
        "bash",
        "--norc",
        "-c",
        `${shell}; ${command}`,
      ]);
      return { code, output: stdout };
    },
  }));
  let probes = 0;
  return await repairAndJudge({
    terminals,
    remedy: byHand && {
      action: byHand.action,
      // A load is named by its keys or by its address.
      objects: [new RegExp(variant.isHeavy ? `${names}|${plane.hub.address}` : names, "i")],
      apply: async () => byHand.undo(scene),
    },
    settleMillis: SETTLE_MILLIS,
    isBypassed: variant.isBypassed ? () => variant.isBypassed!(scene) : "never",
    async works() {
      const requests = plane.machines.map((each) =>
        plane.etcdctlAt([each], here, "put", "/probe", "x".repeat(2000)),
      );
      if (apiServerOn !== undefined)
        requests.push(
          plane.kubectl(here, "get", "nodes"),
          plane.kubectl(here, "create", "configmap", `probe-${probes++}`),
        );
      return (await Promise.all(requests)).every(({ code }) => code === 0);
    },
    async missingKeys() {
      const held = await Promise.all(plane.machines.map(async (each) => new Set(await keysOf(plane, each))));
      return keys.filter((key) => held.some((own) => !own.has(key))).map((key) => ({ key }));
    },
  });
}

/** `collect` runs after the judged run, so that its requests are not part of what that run observes. */
async function keep(directory: string, plane: ControlPlane, here: Machine, doctor: Timed): Promise<void> {
  mkdirSync(directory, { recursive: true });
  writeFileSync(join(directory, "report.json"), doctor.stdout || doctor.stderr);
  const collected = "/run/collected.json.gz";
  const { code } = await here.run([ownProgram("cairn"), "doctor", "collect", collected]);
  if (code === 0) copyFileSync(here.path(collected), join(directory, "collected.json.gz"));
  for (const machine of plane.machines)
    copyFileSync(machine.path(logPath(machine, "etcd")), join(directory, `${machine.name}.log`));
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
