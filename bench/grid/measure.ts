// Measures one server in one cell, on a new cluster. It runs in a sandbox, which takes the processes, mounts and loop
// devices with it. The data is in memory, so that clusters that run at the same time never wait for each other's fsyncs.
import { copyFileSync } from "node:fs";
import { setPriority } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { errorText } from "../../src/base/error-text.ts";
import { Cgroup } from "../../test/framework/cgroup.ts";
import { Cluster } from "../../test/framework/cluster.ts";
import { serverPid } from "../../test/framework/degraded-disk.ts";
import { mustRun } from "../../test/framework/process/command.ts";
import { serveTask } from "../../test/framework/process/sandbox.ts";
import type { ServerCommand } from "../../test/framework/server.ts";
import { until } from "../../test/framework/until.ts";
import { type Cell, type Measurement, type Outcome, PLACES, type Settings, type Victim } from "./cells.ts";
import { FAULTS, type Member, makeCold, mountDisk, NOT_BLOCKED } from "./faults.ts";
import { Load } from "./load.ts";
import { longestLag } from "./progress.ts";
import { recover } from "./recovery.ts";
import { highestTerm } from "./terms.ts";

export type Task = {
  readonly cell: Cell;
  readonly settings: Settings;
  readonly command: ServerCommand;
  /** An empty directory, which serves as a mount point. */
  readonly dir: string;
  /** The directories of each member's cgroup, which the caller creates and removes. */
  readonly cgroups: readonly (readonly string[])[];
  /** The name of each member is appended to this. */
  readonly logPrefix: string;
};

const NAMES = ["m1", "m2", "m3"];
/** A cold store must be several times as large as the 4 MiB of recent writes that Cairn caches itself. */
const [PODS, COLD_PODS] = [200, 4000];

async function startMembers({ cell, command, dir, cgroups }: Task): Promise<Member[]> {
  await mustRun(["mount", "-t", "tmpfs", "tmpfs", dir]);
  const devices: string[] = [];
  // The logs are beside the mount points, so a slow disk does not delay them.
  if (cell.resource === "reads") for (const name of NAMES) devices.push(await mountDisk(join(dir, name)));
  const options = { firstPort: 2379, logLevel: "info", readyTimeoutMs: 60_000 };
  const cluster = await Cluster.start(
    dir,
    NAMES.map(() => command),
    options,
  );
  return cluster.members.map(({ name, server }, n) => {
    const pid = cell.resource === "fsync" ? serverPid(server) : server.pid;
    const cgroup = new Cgroup(cgroups[n]!);
    cgroup.add(pid);
    return { name, server, pid, cgroup, device: devices[n] };
  });
}

/**
 * `members` begins with the leader before the fault. The leadership may have moved since, but both servers must be left with
 * equally many degraded members. So the present role only decides among members in the same condition.
 */
function chooseVictim(
  victim: Victim,
  members: readonly Member[],
  degraded: readonly Member[],
  load: Load,
): Member {
  if (victim === "degraded") return degraded.at(-1)!;
  const isOnlyLeaderDegraded = degraded.length === 1 && degraded[0] === members[0];
  const killsLeader = victim === "auto" ? !isOnlyLeaderDegraded : victim === "leader";
  const planned = members.at(killsLeader ? 0 : -1)!;
  const alike = members.filter((member) => degraded.includes(member) === degraded.includes(planned));
  return alike.find(({ server }) => (server === load.leader) === killsLeader) ?? planned;
}

async function kill({ server, cgroup }: Member): Promise<void> {
  const exited = server.kill();
  cgroup.unthrottle();
  await exited;
}

async function warmUp({ cell, settings }: Task, members: readonly Member[]): Promise<Load> {
  const load = new Load(
    members.map(({ server }) => server),
    cell.resource === "reads" ? COLD_PODS : PODS,
  );
  await load.fill();
  load.start(settings.writesPerSecond);
  await delay(1000 * settings.warmUpSeconds);
  if (cell.resource === "reads") await Promise.all(members.map(makeCold));
  const since = performance.now();
  const works = () => [...load.events.values()].every((events) => events.some(({ upTo }) => upTo > since));
  await until(
    () => works() && load.lists.length > 0 && load.leader,
    "events, a list and a leader before the fault",
  );
  return load;
}

async function degrade(
  { cell, settings }: Task,
  started: readonly Member[],
  load: Load,
): Promise<Measurement> {
  const leader = started.find(({ server }) => server === load.leader)!;
  const members = [leader, ...started.filter((member) => member !== leader)];
  const degraded = PLACES[cell.place].map((n) => members[n]!);
  const faults = degraded.map((member) => FAULTS[cell.resource](member, cell.degree));
  const [began, firstTerm] = [performance.now(), highestTerm(members)];
  const end = began + 1000 * settings.seconds;

  await delay(1000 * settings.killAfterSeconds);
  const victim = cell.kills ? chooseVictim(settings.victim, members, degraded, load) : undefined;
  // Once the leader hangs, the other members may have nothing left to read.
  const isHung = cell.degree === "hung";
  const victimEvidence = victim && faults[degraded.indexOf(victim)]?.evidence(isHung);
  if (victim !== undefined) await kill(victim);
  await delay(Math.max(0, end - performance.now()));
  const terms = highestTerm(members) - firstTerm;
  const evidence = degraded.map((member, n) =>
    member === victim ? victimEvidence! : faults[n]!.evidence(isHung),
  );
  if (evidence.every((each) => each === NOT_BLOCKED))
    throw new Error(`the fault had no effect: ${NOT_BLOCKED}`);

  // A gap that is cut off at the end could not reach twice the length of a long gap of the other server.
  while (load.writes.at(-1)! < end && performance.now() < end + 1000 * settings.seconds) await delay(100);
  const survivors = members.filter((member) => member !== victim);
  for (const { name, server } of survivors)
    if (!server.running) throw new Error(`${name} has exited by itself`);

  const lagOf = ({ server }: Member): number => longestLag(load.events.get(server)!, began, end);
  const count = (times: readonly number[]): number => times.filter((at) => at > began && at <= end).length;
  const figures = {
    writeGap: longestLag(
      load.writes.map((at) => ({ at, upTo: at })),
      began,
      performance.now(),
    ),
    healthyEventDelay: Math.max(0, ...survivors.filter((member) => !degraded.includes(member)).map(lagOf)),
    degradedEventDelay: Math.max(0, ...survivors.filter((member) => degraded.includes(member)).map(lagOf)),
    terms,
    writes: count(load.writes),
    lists: count(load.lists),
    members: members.map(({ name }) => name),
    killed: victim?.name ?? null,
    endedWatches: members.map(({ server }) => load.endedWatches.filter((each) => each === server).length),
    evidence,
  };
  for (const fault of faults) fault.end();
  return { ...figures, recovery: await recover(members, victim, load) };
}

async function measure(task: Task): Promise<Outcome> {
  const members = await startMembers(task);
  // A client that waited for a CPU would measure its own delays.
  setPriority(-10);
  try {
    return await degrade(task, members, await warmUp(task, members));
  } catch (error) {
    return { error: errorText(error) };
  } finally {
    await Promise.all(members.map(kill));
    for (const { name, server } of members) copyFileSync(server.logFile, `${task.logPrefix}${name}.log`);
  }
}

await serveTask({ measure });
