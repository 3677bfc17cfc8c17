// Injects the faults of the grid. An old fault has lasted until the sick member has restarted and, unless it is
// overloaded, has missed more entries than the leader keeps.
import { statfsSync } from "node:fs";
import { setTimeout as pause } from "node:timers/promises";
import { check } from "../../../test/framework/case.ts";
import type { Volume } from "../../../test/framework/machines/installation/installation.ts";
import type { Node as Machine } from "../../../test/framework/machines/installation/node.ts";
import { until } from "../../../test/framework/until.ts";
import type { ControlPlane, Load } from "../control-plane.ts";
import { delayFsyncs, interceptFsyncs } from "../faults.ts";
import { type Cell, type Injected, isOverload, needsLargeSnapshot, type Role } from "./cell.ts";

export type Scene = Readonly<Record<Role, Machine>> & { readonly cell: Cell; readonly plane: ControlPlane };

const MIB = 1 << 20;
export const WAIT_MILLIS = 90_000;
const PREFIX = "/apps/reports";
const REPORTS = { method: "put", path: `${PREFIX}/{key}`, body: "{data}" } as const;
const SHORT_LOG = { "snapshot-count": "100", "snapshot-catchup-entries": "50" };
/** More entries than SHORT_LOG keeps. */
const MISSED_WRITES = { ...REPORTS, path: "/apps/jobs/{key}", bytes: 200, keys: 50, total: 300 };
/** The members and the flood share this much, so that the host stays usable. */
const OVERLOAD_MILLICORES = 800;
const WRITES_PER_SECOND_MAX = 10_000;

/** A whole number on a logarithmic scale. */
function scale(degree: number, noticeable: number, severe: number): number {
  return Math.round(noticeable * (severe / noticeable) ** degree);
}

/**
 * Each member has an ext4 volume whose image is in memory, so that only the injected delay makes a disk slow. A journal
 * and barriers would make each fsync wait for more kernel threads, which is slow on a busy host.
 */
export function volumeOf(cell: Cell): Volume {
  return {
    name: "own volume",
    async create(node, directory) {
      const isSmall = needsLargeSnapshot(cell) && node.name === `cp${cell.sickAt + 1}`;
      await node.box.shell(`truncate -s ${isSmall ? "256M" : "8G"} /run/volume; mkdir -p ${directory}
        mkfs.ext4 -q -m 0 -b 4096 -O ^has_journal -E lazy_itable_init=1 /run/volume
        mount -n -o loop,noinit_itable,nobarrier /run/volume ${directory}; rmdir ${directory}/lost+found`);
      node.directories = [directory];
      return undefined;
    },
  };
}

/** Runs on each machine before its member first starts. */
export async function prepare(cell: Cell, machine: Machine, role: Role | undefined): Promise<void> {
  if (cell.age === "old" && !isOverload(cell)) machine.setFlags(SHORT_LOG);
  if (cell.fault === "quota") machine.setFlags({ "quota-backend-bytes": String(quotaOf(cell)) });
  if ((role === "sick" && cell.fault === "slow-disk") || (role === "other" && cell.company === "slow"))
    await interceptFsyncs(machine);
}

function quotaOf({ degrees }: Cell): number {
  return scale(degrees[0], 16, 48) * MIB;
}

/** Stops the sick member, runs `meanwhile`, and starts the member again through its supervisor. */
async function restart({ sick, sound }: Scene, meanwhile?: () => Promise<unknown>): Promise<void> {
  await sick.stop("SIGKILL");
  const put = () => sound.call("kv/put", { key: btoa("/apps/probe") });
  await until(put, `a write without ${sick.name}`, WAIT_MILLIS, 200);
  await meanwhile?.();
  await sick.start();
}

/** Writes through the sound member until at least `total` writes have succeeded. Some may time out on a busy host. */
async function write({ plane, sound }: Scene, { total, ...load }: Load & { total: number }): Promise<void> {
  const stop = plane.hub.checkpoint();
  let succeeded = 0;
  const count = (millis: number): void => {
    if (Number.isFinite(millis) && ++succeeded === total) stop();
  };
  await plane.startWrites(sound, count, { clients: 16, perSecond: 200, ...load });
  await until(() => succeeded >= total, `${total} writes`, 2 * WAIT_MILLIS, 100);
}

function fallBehind(scene: Scene): Promise<void> {
  return restart(scene, () => write(scene, MISSED_WRITES));
}

/** Another program's file takes all of the volume but `bytesLeft`. */
async function fill({ box, dataPaths, directories }: Machine, bytesLeft: number): Promise<void> {
  const { bavail, bsize } = statfsSync(dataPaths[0]!);
  // The file's own extents need blocks too, so the last ones may not fit.
  await box.shell(`fallocate -l ${bavail * bsize - bytesLeft} ${directories[0]}/dump.tar || true`);
  check(statfsSync(dataPaths[0]!).bavail * bsize < bytesLeft + MIB, "the volume was not filled");
}

async function fullDisk(scene: Scene): Promise<Injected> {
  const { cell, plane, sick } = scene;
  const injected = { kind: "full-disk", member: sick.name } as const;
  if (!needsLargeSnapshot(cell)) {
    const kib = scale(cell.degrees[0], 256, 4) - 4;
    await fill(sick, kib << 10);
    if (cell.age === "old") await fallBehind(scene);
    return { ...injected, text: `${kib} KiB were left` };
  }
  const left = scale(cell.degrees[0], 60, 30);
  const total = left + 25;
  await fill(sick, left * MIB);
  await restart(scene, async () => {
    await write(scene, { ...REPORTS, bytes: MIB / 4, keys: 8 * total, total: 4 * total });
    await write(scene, MISSED_WRITES);
  });
  const log = () => plane.cluster.site.runs.findLast(({ what }) => what.startsWith(`${sick.name}: `))!.output;
  await until(() => log().split("no space left").length > 2, "two failed snapshots", WAIT_MILLIS, 200);
  return { ...injected, text: `a snapshot of ${total} MiB does not fit into ${left} MiB` };
}

function slowDisk(machine: Machine, degree: number): Injected {
  const millis = scale(degree, 100, 900);
  delayFsyncs(machine, millis);
  return { kind: "slow-disk", member: machine.name, millis, text: `fsync takes ${millis} ms` };
}

async function partition(scene: Scene): Promise<Injected> {
  const { cell, plane, sick } = scene;
  const isTotal = cell.isFirstForm;
  // Frames to an address that no interface has are lost, as in a broken switch.
  const lose = (from: Machine, to: Machine) =>
    from.box.ip(`neighbour replace ${to.address} lladdr 02:00:00:00:00:99 dev eth0 nud permanent`);
  const others = plane.cluster.nodes.filter((each) => each !== sick);
  const peers = `{ ${others.map(({ address }) => address).join(", ")} }`;
  if (isTotal) await Promise.all(others.flatMap((each) => [lose(sick, each), lose(each, sick)]));
  else
    await sick.box.shell(`nft 'add table ip filter
      add chain ip filter input { type filter hook input priority 0; }
      add rule ip filter input ip saddr ${peers} tcp dport 2380 drop
      add rule ip filter input ip saddr ${peers} tcp sport 2380 drop'`);
  if (cell.age === "old") await fallBehind(scene);
  const text = isTotal ? "no packet reaches the other machines" : "a firewall blocks the peer port";
  return { kind: "partition", member: sick.name, isTotal, text };
}

async function overload(scene: Scene, kind: "reads" | "writes", load: Load, text: string): Promise<Injected> {
  const { cell, plane, sick } = scene;
  plane.hub.limitCpu(OVERLOAD_MILLICORES);
  // The flood is served first, so that the requests queue up in the member and not in their client.
  const flood = plane.hub.cgroup("flood");
  flood.setCpuWeight(8);
  flood.add(await plane.load(sick, load));
  if (cell.age === "old") {
    await pause(2000);
    await restart(scene);
  }
  return { kind, member: sick.name, address: plane.address, prefix: PREFIX, text };
}

async function reads(scene: Scene): Promise<Injected> {
  const [degree] = scene.cell.degrees;
  const [clients, keys] = [scale(degree, 6, 24), scale(degree, 150, 300)];
  await write(scene, { ...REPORTS, bytes: 100_000, keys, total: keys });
  const load = { method: "range", path: `${PREFIX}/`, clients } as const;
  return await overload(scene, "reads", load, `${clients} clients read ${keys / 10} MB in a loop`);
}

function writes(scene: Scene): Promise<Injected> {
  const clients = scale(scene.cell.degrees[0], 200, 2000);
  const load = { ...REPORTS, clients, bytes: 2000, keys: 5000, perSecond: WRITES_PER_SECOND_MAX };
  return overload(scene, "writes", load, `${clients} clients write 2 kB in a loop`);
}

async function quota(scene: Scene): Promise<Injected> {
  const { cell, plane, sick, sound } = scene;
  const total = (2 * quotaOf(cell)) / (MIB / 16);
  const load = { ...REPORTS, bytes: MIB / 16, keys: cell.isFirstForm ? 5 : total, total };
  const exceed = (machine: Machine): Promise<unknown> => {
    const fillUp = () => plane.load(machine, load).then(() => "", String);
    const isRefused = async () => (await fillUp()).includes("database space exceeded");
    return until(isRefused, "a write beyond the quota", 2 * WAIT_MILLIS, 200);
  };
  await (cell.age === "old" ? restart(scene, () => exceed(sound)) : exceed(sick));
  const text = `${cell.isFirstForm ? "old revisions" : "keys"} fill the quota of ${quotaOf(cell) / MIB} MiB`;
  return { kind: "quota", member: sick.name, text };
}

export async function injectFault(scene: Scene): Promise<Injected[]> {
  const { cell, sick } = scene;
  if (cell.fault === "healthy") {
    if (cell.age !== "restarted") return [];
    await sick.stop();
    await sick.start();
    return [];
  }
  if (cell.fault !== "slow-disk")
    return [await { "full-disk": fullDisk, partition, reads, writes, quota }[cell.fault](scene)];
  const injected = slowDisk(sick, cell.degrees[0]);
  if (cell.age === "old") await fallBehind(scene);
  return [injected];
}

/** Comes after the fault, which needs a quorum to grow old. */
export async function injectCompany({ cell, other }: Scene): Promise<Injected[]> {
  const { company, degrees, isSwitchedOff } = cell;
  if (company !== "down") return company === "slow" ? [slowDisk(other, degrees[1])] : [];
  await (isSwitchedOff ? other.switchOff() : other.stop("SIGKILL"));
  const text = isSwitchedOff ? "the machine is off" : "the process was killed";
  return [{ kind: "down", member: other.name, isSwitchedOff, text }];
}
