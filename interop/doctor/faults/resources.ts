// The faults of a machine's disk, CPU and network, and the healthy controls. Each key follows from what is injected, and
// must never be adapted to what the doctor reports.
import { statfsSync } from "node:fs";
import { shellWords } from "../../../src/base/shell.ts";
import type { FindingId } from "../../../src/tools/host/finding-ids.ts";
import { check } from "../../../test/framework/case.ts";
import type { Node as Machine } from "../../../test/framework/machines/installation/node.ts";
import { ip } from "../../../test/framework/namespaces.ts";
import { realPeer } from "../../../test/framework/peers/go-programs.ts";
import { until } from "../../../test/framework/until.ts";
import { type Draw, type Needs, scale, type Trial } from "../fault.ts";
import { byHand, CLUSTER, type ClusterFault, type ClusterScene, WAIT_MILLIS } from "../rig/cluster.ts";
import { isPlain, type Key, on, type Premise, type Truth } from "../truth.ts";
import { fallBehind, MISSED_WRITES, REPORTS, restart, shortenLog, write } from "./aging.ts";
import { isCutOff, isDelayed, lostQuorum, signsFromAfar, slowness, withOutages } from "./effects.ts";

const MIB = 1 << 20;
/** `incident fsync` takes the name of the file with the delay from --data-dir. */
const [DISK, FSYNC_DELAY_FILE] = ["/run/disk", "/run/disk.fsync-delay"];
/** The median write that waits for a slow disk takes at least this share of its mean delay. */
const WAITING_SHARE = 0.8;

/** The cluster works despite these faults, though slowly. */
const SLOWING = { rig: CLUSTER, needs: { apiServer: "sometimes" }, isBypassed: "never" } as const;
/** These are faults even while nobody writes, but a slow disk beside them is not. */
const STOPPING = {
  isCommon: true,
  prepare: shortenLog,
  isIdle: ({ company }, isDrawn) => isDrawn && company !== slowDisk,
} as const satisfies Needs;

function slowMember(truth: Truth, member: string, ids: readonly FindingId[], ...effects: FindingId[]): Key {
  return {
    causes: { ids, isOnMember: true },
    effects: [...slowness(truth), ...on(member, "member.degraded", ...effects)],
    duty: isDelayed(truth, member) ? "name" : "begin with",
  };
}

const slowDisk: ClusterFault = {
  ...{ ...SLOWING, name: "slow-disk", age: fallBehind },
  needs: {
    ...{ ...SLOWING.needs, isCommon: true },
    async prepare(machine, isSick, trial) {
      if (trial.fault === slowDisk) shortenLog(machine, isSick, trial);
      if (!isSick) return;
      const delaying = ["setpriv", "--no-new-privs", await realPeer("incident"), "fsync"];
      // The command is passed in a variable, so that only the member itself looks like etcd.
      const shell = ["sh", "-c", 'eval exec "$MEMBER"', "--data-dir", DISK];
      machine.wrap = (argv) => ["env", `MEMBER=${shellWords(argv)}`, ...delaying, ...shell];
    },
  },
  async inject({ machine, draw, trial }) {
    const millis = trial.age === "old" || trial.company ? scale(draw, 100, 900) : scale(draw, 60, 1500);
    machine.box.write(FSYNC_DELAY_FILE, String(millis));
    return { millis, text: `fsync takes ${millis} ms` };
  },
  undo: byHand(/\b(move|replace|give|put|use)\b.*\b(disk|volume|SSD)/i, ({ machine }) =>
    machine.box.write(FSYNC_DELAY_FILE, "0"),
  ),
  key(truth, fault) {
    const { member, millis } = fault;
    const served = Object.entries(truth.clients).filter(([, { succeeded }]) => succeeded > 0);
    const waiting = served.filter(([, { medianMillis }]) => medianMillis >= WAITING_SHARE * millis!);
    const isOnlyOne = truth.injected.filter(({ kind }) => kind === fault.kind).length === 1;
    const key: Key = {
      ...slowMember(truth, member, ["disk.fsync-slow", "disk.fsync-stall"], "disk.commit-slow"),
      premises: ["slow disk"],
      doAllWait: isOnlyOne && served.length > 0 && waiting.length === served.length,
    };
    const isFelt = waiting.some(([name]) => name === member);
    if (isPlain(truth)) return { ...key, duty: isFelt ? "name" : "begin with" };
    return withOutages(truth, fault, { ...key, duty: isFelt ? "name" : "none" });
  },
};

function starved(truth: Truth, { member }: { readonly member: string }): Key {
  return { ...slowMember(truth, member, ["cpu.starved"], "disk.commit-slow"), premises: ["silence"] };
}

const cpuLimit: ClusterFault = {
  ...{ ...SLOWING, name: "cpu-limit", needsRepair: true },
  async inject({ plane, member, draw }) {
    // The kernel's smallest quota is one millisecond, so the lowest limits need a longer period.
    const [quotaMicros, periodMillis] = [scale(draw, 3000, 1000), scale(draw, 100, 200)];
    plane.hub.cgroup(`${member}/etcd`).setCpuQuota(quotaMicros, periodMillis * 1000);
    return { text: `limit of ${quotaMicros / 1000} ms in ${periodMillis} ms` };
  },
  undo: byHand(/\b(raise|remove|increase)\b.*\blimit/i, ({ plane, member }) =>
    plane.hub.cgroup(`${member}/etcd`).unthrottle(),
  ),
  // With 30m of CPU or less, Cairn may answer too late for a doctor on another machine, which cannot see the limit and
  // reports `member.down` (docs/differences.md). That is excused only if its repair heals the cluster without a loss.
  key(truth, fault) {
    const key = starved(truth, fault);
    if (truth.server !== "cairn" || truth.askedOn === fault.member) return key;
    return {
      ...key,
      effects: [...key.effects, `member.down ${fault.member}`, "quorum.no-spare"],
      signs: truth.repair === "healed" ? { ids: ["member.down"], isOnMember: true } : undefined,
    };
  },
};

const busyNeighbours: ClusterFault = {
  ...{ ...SLOWING, name: "busy-neighbours", key: starved },
  async inject({ plane, machine, member, draw }) {
    // The machine gets a quarter of a CPU, so that its neighbours do not also starve the other machines.
    plane.hub.cgroup(member).limitCpu(250);
    const cgroup = plane.hub.cgroup(`${member}/neighbours`);
    const weight = scale(draw, 8, 64);
    cgroup.setCpuWeight(weight);
    const command = ["sh", "-c", "for _ in 1 2 3 4; do while :; do :; done & done; wait"];
    await plane.hub.start("container", { command, cgroup: cgroup.directories[0], log: "/dev/null" }, machine);
    return { text: `busy neighbours with ${weight} times the member's weight` };
  },
  undo: byHand(/\b(stop|move|limit)\b.*\b(process|program|workload|neighbour)/i, ({ plane, member }) =>
    plane.hub.cgroup(`${member}/neighbours`).setCpuWeight(0),
  ),
};

function portOf({ plane, machine }: ClusterScene): string {
  return `${plane.cluster.lan.bridge}-${plane.cluster.nodes.indexOf(machine) + 1}`;
}

/** A fault of the link between a machine and the hub. `choose` returns its text, and the settings of the relay. */
function badLink(
  name: string,
  cause: FindingId,
  premises: readonly Premise[],
  choose: (draw: Draw) => [string, object],
): ClusterFault {
  const action =
    cause === "net.mtu"
      ? /\b(set|lower|raise|correct)\b.*\bMTU/i
      : /\b(repair|replace|fix|move)\b.*\b(link|cable|interface|closer)/i;
  return {
    ...{ ...SLOWING, name },
    async inject(scene) {
      const [text, settings] = choose(scene.draw);
      const { bridge } = scene.plane.cluster.lan;
      // A real link does not compete with the machines for CPU time. Its devices always have the same names, so they
      // are created in a namespace of their own.
      const link = ["unshare", "--net", "nice", "-n", "-15", await realPeer("network"), "link"];
      const enter = ["nsenter", "--net", `--target=${await scene.plane.hub.spawn(link, settings)}`];
      await ip(
        enter,
        ...["near", "far"].map((end) => `link set dev ${end} netns ${process.pid} name ${bridge}-${end}`),
      );
      await ip(
        [],
        `link add name ${bridge}-detour up type bridge`,
        `link set dev ${bridge}-near master ${bridge} up`,
        `link set dev ${bridge}-far master ${bridge}-detour up`,
        `link set dev ${portOf(scene)} master ${bridge}-detour`,
      );
      return { text };
    },
    undo: byHand(action, (scene) =>
      ip([], `link set dev ${portOf(scene)} master ${scene.plane.cluster.lan.bridge}`),
    ),
    key(truth, { member }) {
      const { effects, ...key } = slowMember(truth, member, [cause]);
      return { ...key, premises, effects: cause === "net.rtt" ? [...effects, "net.timeouts"] : effects };
    },
  };
}

const partition: ClusterFault = {
  ...{ name: "partition", rig: CLUSTER, needs: STOPPING, age: fallBehind, hasNoRepair: true },
  async inject({ plane, machine, draw: { isFirstForm: isTotal } }) {
    // Frames to an address that no interface has are lost, as in a broken switch.
    const lose = (from: Machine, to: Machine) =>
      from.box.ip(`neighbour replace ${to.address} lladdr 02:00:00:00:00:99 dev eth0 nud permanent`);
    const others = plane.cluster.nodes.filter((each) => each !== machine);
    const peers = `{ ${others.map(({ address }) => address).join(", ")} }`;
    if (isTotal) await Promise.all(others.flatMap((each) => [lose(machine, each), lose(each, machine)]));
    else
      await machine.box.shell(`nft 'add table ip filter
        add chain ip filter input { type filter hook input priority 0; }
        add rule ip filter input ip saddr ${peers} tcp dport 2380 drop
        add rule ip filter input ip saddr ${peers} tcp sport 2380 drop'`);
    return {
      isTotal,
      text: isTotal ? "no packet reaches the other machines" : "a firewall blocks the peer port",
    };
  },
  key(truth, fault) {
    const key: Key = {
      causes: { ids: ["net.partition", "net.peer-path", "net.link-down"], isOnMember: true },
      effects: on(fault.member, "member.degraded", "client.stuck"),
      signs: fault.isTotal ? signsFromAfar(truth, fault) : undefined,
      premises: ["closed path"],
    };
    // To a machine that is cut off, the others look as if they were switched off.
    const fromWithin: Partial<Key> = {
      effects: [...key.effects, "member.down"],
      signs: {
        ids: ["quorum.lost", "quorum.not-serving"],
        advice: [/\bnetwork\b/, "does not suspect the network"],
      },
    };
    return withOutages(truth, fault, isCutOff(truth) ? { ...key, ...fromWithin } : key);
  },
};

/** Tens of megabytes are left, but the member needs a snapshot that is larger. */
function needsLargeSnapshot({ age, draws }: Pick<Trial, "age" | "draws">): boolean {
  return age === "old" && draws[0].isFirstForm;
}

const fullDisk: ClusterFault = {
  ...{ name: "full-disk", rig: CLUSTER, hasNoRepair: true },
  needs: {
    ...STOPPING,
    isIdle: (trial, isDrawn) => STOPPING.isIdle(trial, isDrawn || needsLargeSnapshot(trial)),
    volume: (trial) => (needsLargeSnapshot(trial) ? "256M" : undefined),
  },
  async inject({ machine: { box, dataPaths, directories }, draw, trial }) {
    const kib = needsLargeSnapshot(trial) ? scale(draw, 60, 30) << 10 : scale(draw, 256, 4) - 4;
    const { bavail, bsize } = statfsSync(dataPaths[0]!);
    // The file's own extents need blocks too, so the last ones may not fit.
    await box.shell(`fallocate -l ${bavail * bsize - (kib << 10)} ${directories[0]}/dump.tar || true`);
    check(statfsSync(dataPaths[0]!).bavail * bsize < (kib << 10) + MIB, "the volume was not filled");
    return { text: `${kib} KiB were left` };
  },
  async age(scene) {
    if (!needsLargeSnapshot(scene.trial)) return await fallBehind(scene);
    const mib = scale(scene.draw, 60, 30) + 25;
    await restart(scene, async () => {
      await write(scene, { ...REPORTS, bytes: MIB / 4, keys: 8 * mib, total: 4 * mib });
      await write(scene, MISSED_WRITES);
    });
    const log = () =>
      scene.plane.cluster.site.runs.findLast(({ what }) => what.startsWith(`${scene.member}: `))!.output;
    await until(() => log().split("no space left").length > 2, "two failed snapshots", WAIT_MILLIS, 200);
  },
  key(truth, fault) {
    const { succeeded, failed } = truth.clients[fault.member]!;
    const isHere = fault.member === truth.askedOn;
    return withOutages(truth, fault, {
      causes: { ids: ["disk.full"], isOnMember: true },
      effects: [
        "quorum.no-spare",
        ...on(fault.member, "member.degraded", "member.cannot-start", "snapshot.loop"),
      ],
      // A full disk that the doctor can see is always a fault, because the next writes will fail.
      duty: isHere || succeeded === 0 || failed > 0 ? "name" : "none",
      signs: isHere ? undefined : signsFromAfar(truth, fault),
      premises: ["little space"],
    });
  },
};

function quotaOf({ draws }: Trial): number {
  return scale(draws[0], 16, 48) * MIB;
}

function exceedQuota({ plane, trial, draw }: ClusterScene, through: Machine): Promise<unknown> {
  const total = (2 * quotaOf(trial)) / (MIB / 16);
  const load = { ...REPORTS, bytes: MIB / 16, keys: draw.isFirstForm ? 5 : total, total };
  const fillUp = () => plane.load(through, load).then(() => "", String);
  const isRefused = async () => (await fillUp()).includes("database space exceeded");
  return until(isRefused, "a write beyond the quota", 2 * WAIT_MILLIS, 200);
}

const quota: ClusterFault = {
  ...{ name: "quota", rig: CLUSTER, hasNoRepair: true },
  needs: {
    ...STOPPING,
    prepare(machine, isSick, trial) {
      shortenLog(machine, isSick, trial);
      machine.setFlags({ "quota-backend-bytes": String(quotaOf(trial)) });
    },
  },
  async inject(scene) {
    const { trial, draw, machine } = scene;
    if (trial.age === "fresh") await exceedQuota(scene, machine);
    return {
      text: `${draw.isFirstForm ? "old revisions" : "keys"} fill the quota of ${quotaOf(trial) / MIB} MiB`,
    };
  },
  age: (scene) => restart(scene, () => exceedQuota(scene, scene.sound)),
  key: (truth, fault) =>
    withOutages(truth, fault, {
      causes: { ids: ["db.nospace"] },
      effects: ["member.degraded", "db.who", "db.hot-key", "db.fragmented"],
      premises: ["load", "little space"],
    }),
};

export const RESOURCE_FAULTS: readonly ClusterFault[] = [
  ...[slowDisk, fullDisk, quota, cpuLimit, busyNeighbours, partition],
  badLink("loss", "net.loss", ["closed path"], (draw) => [
    `${scale(draw, 10, 35)} % are lost`,
    { loss: scale(draw, 10, 35) / 100 },
  ]),
  badLink("delay", "net.rtt", [], (draw) => [
    `${scale(draw, 60, 400)} ms each way`,
    { rttMillis: 2 * scale(draw, 60, 400) },
  ]),
  {
    ...badLink("mtu", "net.mtu", ["closed path", "small MTU"], (draw) => [
      `at most ${scale(draw, 1480, 1200)} bytes`,
      { mtu: scale(draw, 1480, 1200) },
    ]),
    // The cluster works only if a value of more than one packet can be written through each member.
    isBypassed: () => true,
  },
];

const down: ClusterFault = {
  ...{ name: "down", rig: CLUSTER },
  async inject({ machine, draw: { isFirstForm: isSwitchedOff } }) {
    await (isSwitchedOff ? machine.switchOff() : machine.stop("SIGKILL"));
    return { isSwitchedOff, text: isSwitchedOff ? "the machine is off" : "the process was killed" };
  },
  key: (truth, fault) =>
    withOutages(truth, fault, {
      causes: { ids: ["member.down", ...lostQuorum(truth)], isOnMember: true },
      effects: on(fault.member, "client.stuck"),
      premises: fault.isSwitchedOff ? ["silence"] : [],
    }),
};

/** The second faults of a trial. */
export const COMPANIES: readonly ClusterFault[] = [down, slowDisk];

function control(name: string, needs: Needs, act?: (machine: Machine) => Promise<unknown>): ClusterFault {
  return {
    ...{ name, rig: CLUSTER, needs: { ...needs, isCommon: true }, isBypassed: () => true },
    inject: async ({ machine }) => void (await act?.(machine)),
    key: () => ({ effects: [] }),
  };
}

export const CONTROLS: readonly ClusterFault[] = [
  control("idle", { isIdle: () => true }),
  control("light", { apiServer: "sometimes" }),
  control("restarted", {}, (machine) => machine.stop().then(() => machine.start())),
];
