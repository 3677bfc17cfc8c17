// The faults, each with the findings that are true of it. This table is the judge's answer key: it follows from what is
// injected, and must never be adapted to what the doctor reports.

import { join } from "node:path";
import { shellWords } from "../../src/base/shell.ts";
import type { FindingId } from "../../src/tools/host/finding-ids.ts";
import { issue, writePair } from "../../src/tools/lab-state/certificates.ts";
import type { Node as Machine } from "../../test/framework/machines/installation/node.ts";
import { ip } from "../../test/framework/namespaces.ts";
import { realPeer } from "../../test/framework/peers/go-programs.ts";
import type { ControlPlane, Load } from "./control-plane.ts";
import { on, SIGNS_OF_SLOWNESS, type Truths } from "./reports.ts";

export type Scene = {
  readonly plane: ControlPlane;
  /** The machine that has the fault, or whose member receives the load. */
  readonly machine: Machine;
  /** Returns the seed's strength as a whole number on a logarithmic scale from noticeable to severe. */
  readonly scale: (noticeable: number, severe: number) => number;
  /** Ends the programs that the fault has started. */
  readonly stopPrograms: () => void;
};

export type Variant = {
  /** The ids that are accepted for the first finding. */
  readonly causes: readonly FindingId[];
  /** What else is true, if the fault is on this machine. */
  readonly effects: (machine: string) => Truths;
  /** Runs on each machine before its member starts. */
  readonly prepare?: (machine: Machine) => Promise<void>;
  /** The first finding's subject must be the machine. */
  readonly isOnMachine?: boolean;
  /** If an API server runs, the first finding's summary or evidence must contain this. */
  readonly names?: string;
  readonly needsApiServer?: boolean;
  /** The fault takes all CPUs, so no other seed may run at the same time. */
  readonly isHeavy?: boolean;
  /** At every strength, the member gets 30m of CPU or less. */
  readonly isBelowCpuMinimum?: boolean;
  /** Returns a description of the fault with its strength. */
  readonly inject: (scene: Scene) => Promise<string>;
  /** Whether the symptom is gone although the fault is still there. Without this, only `undo` heals. */
  readonly isBypassed?: (scene: Scene) => Promise<boolean>;
  /** A step in words that names this action, and the fault's machine or client, is carried out by `undo`. */
  readonly byHand?: { readonly action: RegExp; readonly undo: (scene: Scene) => unknown };
};

const STOP_CLIENT = {
  action: /\b(stop|scale down|throttle|pause|slow down)\b/i,
  undo: ({ stopPrograms }: Scene) => stopPrograms(),
};

const WRITES: readonly FindingId[] = ["writes.flood", "api.write-flood"];
const READS: readonly FindingId[] = ["read.big", "api.list-flood", "api.list-heavy"];
const WEBHOOKS: readonly FindingId[] = ["api.webhook-dead", "api.webhook-slow"];
const WEBHOOK = "check.policy.example";
const NAMESPACE = "/api/v1/namespaces/default";
/** Bounds the writes of a load, so that they stay below etcd's default quota until the doctor has finished. */
const BYTES_PER_SECOND_MAX = 25_000_000;

/** What a cluster that is too slow for its clients shows, whatever the cause. */
const SLOWNESS = [
  ...SIGNS_OF_SLOWNESS,
  ...["api.storage-slow", "api.errors", "api.etcd-unready", "api.unready"],
];
/** A load also takes all CPUs of the host. It leaves the disk and the network as fast as they were. */
const OVERLOAD = [
  ...SLOWNESS,
  "cpu.starved",
  "member.degraded",
  "load.shedding",
  "api.rejecting",
  "api.slow",
  "db.who",
  "api.storage",
  "api.large-objects",
];
const GROWTH = ["disk.commit-slow", "db.full-soon", "db.quota", "db.hot-key"];
const slowMember = (machine: string): Truths => [...SLOWNESS, ...on(machine, "member.degraded")];

/** `incident fsync` takes the name of the file with the delay from --data-dir. */
const [DISK, FSYNC_DELAY_FILE] = ["/run/disk", "/run/disk.fsync-delay"];

/** Lets `delayFsyncs` slow down the machine's member from its next start on. */
export async function interceptFsyncs(machine: Machine): Promise<void> {
  const delaying = ["setpriv", "--no-new-privs", await realPeer("incident"), "fsync"];
  // The command is passed in a variable, so that only the member itself looks like etcd.
  machine.wrap = (argv) => [
    "env",
    `MEMBER=${shellWords(argv)}`,
    ...delaying,
    "sh",
    "-c",
    'eval exec "$MEMBER"',
    "--data-dir",
    DISK,
  ];
}

export function delayFsyncs({ box }: Machine, millis: number): void {
  box.write(FSYNC_DELAY_FILE, String(millis));
}

const disk: Variant = {
  effects: (machine) => [...slowMember(machine), ...on(machine, "disk.commit-slow")],
  prepare: interceptFsyncs,
  ...{ causes: ["disk.fsync-slow", "disk.fsync-stall"], isOnMachine: true },
  byHand: {
    action: /\b(move|replace|give|put|use)\b.*\b(disk|volume|SSD)/i,
    undo: ({ machine }) => delayFsyncs(machine, 0),
  },
  async inject({ machine, scale }) {
    const millis = scale(60, 1500);
    delayFsyncs(machine, millis);
    return `fsync takes ${millis} ms`;
  },
};

const cpuLimit: Variant = {
  effects: (machine) => [...slowMember(machine), ...on(machine, "disk.commit-slow")],
  isBelowCpuMinimum: true,
  byHand: {
    action: /\b(raise|remove|increase)\b.*\blimit/i,
    undo: ({ plane, machine }) => plane.hub.cgroup(`${machine.name}/etcd`).unthrottle(),
  },
  ...{ causes: ["cpu.starved"], isOnMachine: true },
  async inject({ plane, machine, scale }) {
    // The kernel's smallest quota is one millisecond, so the lowest limits need a longer period.
    const [quotaMillis, periodMillis] = [scale(3000, 1000) / 1000, scale(100, 200)];
    plane.hub.cgroup(`${machine.name}/etcd`).setCpuQuota(Math.round(quotaMillis * 1000), periodMillis * 1000);
    return `limit of ${quotaMillis} ms in ${periodMillis} ms`;
  },
};

const busyNeighbours: Variant = {
  effects: cpuLimit.effects,
  byHand: {
    action: /\b(stop|move|limit)\b.*\b(process|program|workload|neighbour)/i,
    undo: ({ plane, machine }) => plane.hub.cgroup(`${machine.name}/neighbours`).setCpuWeight(0),
  },
  ...{ causes: ["cpu.starved"], isOnMachine: true },
  async inject({ plane, machine, scale }) {
    // The machine gets a quarter of a CPU, so that its neighbours do not also starve the other machines.
    plane.hub.cgroup(machine.name).limitCpu(250);
    const cgroup = plane.hub.cgroup(`${machine.name}/neighbours`);
    const weight = scale(8, 64);
    cgroup.setCpuWeight(weight);
    const command = ["sh", "-c", "for _ in 1 2 3 4; do while :; do :; done & done; wait"];
    await plane.hub.start("container", { command, cgroup: cgroup.directories[0], log: "/dev/null" }, machine);
    return `busy neighbours with ${weight} times the member's weight`;
  },
};

function portOf({ plane, machine }: Scene): string {
  return `${plane.cluster.lan.bridge}-${plane.cluster.nodes.indexOf(machine) + 1}`;
}

/** A fault of the link between a machine and the hub. */
function badLink(cause: FindingId, choose: (scale: Scene["scale"]) => [string, object]): Variant {
  return {
    causes: [cause],
    isOnMachine: true,
    effects: (machine) => [...slowMember(machine), ...(cause === "net.rtt" ? ["net.timeouts"] : [])],
    byHand: {
      action:
        cause === "net.mtu"
          ? /\b(set|lower|raise|correct)\b.*\bMTU/i
          : /\b(repair|replace|fix|move)\b.*\b(link|cable|interface|closer)/i,
      undo: (scene) => ip([], `link set dev ${portOf(scene)} master ${scene.plane.cluster.lan.bridge}`),
    },
    async inject(scene) {
      const [description, settings] = choose(scene.scale);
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
      return description;
    },
  };
}

const loss = badLink("net.loss", (scale) => [`${scale(10, 35)} % are lost`, { loss: scale(10, 35) / 100 }]);
const delay = badLink("net.rtt", (scale) => [
  `${scale(60, 400)} ms each way`,
  { rttMillis: 2 * scale(60, 400) },
]);
const mtu: Variant = {
  ...badLink("net.mtu", (scale) => [`at most ${scale(1480, 1200)} bytes`, { mtu: scale(1480, 1200) }]),
  // The cluster works only if a value of more than one packet can be written through each member.
  isBypassed: async () => true,
};

type Request = Pick<Load, "method" | "path" | "body">;

const REPORTS: Request = { method: "put", path: "/apps/reports/{key}", body: "{data}" };

function apply(resource: string, object: object): Request {
  const body = JSON.stringify({ apiVersion: "v1", metadata: { name: "report-{key}" }, ...object });
  return { method: "PATCH", path: `${NAMESPACE}/${resource}/report-{key}?fieldManager=operator`, body };
}

const CONFIGMAPS = apply("configmaps", { kind: "ConfigMap", data: { round: "{n}", text: "{data}" } });
const SECRETS = apply("secrets", { kind: "Secret", data: { release: "{data}" } });
const EVENTS: Request = {
  method: "POST",
  path: `${NAMESPACE}/events`,
  body: JSON.stringify({
    metadata: { name: "job-{n}" },
    involvedObject: { kind: "Pod", namespace: "default", name: "job-{n}" },
    ...{ reason: "BackOff", message: "{data}" },
  }),
};

type Size = { readonly clients: number; readonly bytes: number; readonly keys: number };

function writes(request: Request, names: string, choose: (scale: Scene["scale"]) => Size): Variant {
  const needsApiServer = request.method !== "put";
  return {
    ...{
      causes: request === EVENTS ? [...WRITES, "events.flood" as const] : WRITES,
      effects: () => [...OVERLOAD, ...GROWTH],
      names,
      needsApiServer,
      isHeavy: true,
      byHand: STOP_CLIENT,
    },
    async inject({ plane, machine, scale }) {
      const size = choose(scale);
      await plane.load(machine, { ...request, ...size, perSecond: BYTES_PER_SECOND_MAX / size.bytes });
      return `${size.clients} clients write ${names} of ${size.bytes / 1000} kB`;
    },
  };
}

function lists(fill: Request, names: string, choose: (scale: Scene["scale"]) => Size): Variant {
  const needsApiServer = fill.method !== "put";
  const list: Request = needsApiServer
    ? { method: "GET", path: `/api/v1/${names}` }
    : { method: "range", path: `${names}/` };
  return {
    ...{ causes: READS, effects: () => OVERLOAD, names, needsApiServer, isHeavy: true, byHand: STOP_CLIENT },
    async inject({ plane, machine, scale }) {
      const { clients, bytes, keys } = choose(scale);
      await plane.load(machine, { ...fill, bytes, keys, total: keys });
      await plane.load(machine, { ...list, clients });
      return `${clients} clients list ${keys} ${names} of ${bytes / 1000} kB`;
    },
  };
}

function webhook(state: "refuses" | "is silent" | "is slow"): Variant {
  const timesOf = (scale: Scene["scale"]) => {
    const delayMillis = state === "is slow" ? scale(1000, 8000) : 60_000;
    const timeoutSeconds = state === "is silent" ? scale(2, 10) : 10;
    return { delayMillis, timeoutSeconds, held: Math.min(delayMillis, timeoutSeconds * 1000) };
  };
  return {
    ...{ causes: WEBHOOKS, names: WEBHOOK, needsApiServer: true },
    effects: () => ["request.fails", "request.slow", "api.errors", "api.slow"],
    byHand: {
      action: /\b(delete|remove)\b.*\bwebhook/i,
      undo: ({ plane, machine }) =>
        plane.kubectl(machine, "delete", "validatingwebhookconfiguration", "policy"),
    },
    async isBypassed({ plane, machine, scale }) {
      const start = performance.now();
      const { code } = await plane.kubectl(machine, "create", "configmap", "timed", "--dry-run=server");
      return code === 0 && performance.now() - start < timesOf(scale).held;
    },
    async inject({ plane, scale }) {
      const { directory } = plane.cluster.site;
      writePair(directory, "webhook", issue(plane.ca, WEBHOOK, undefined, [plane.address]));
      const files = { cert: join(directory, "webhook.crt"), key: join(directory, "webhook.key") };
      const { delayMillis, timeoutSeconds, held } = timesOf(scale);
      if (state !== "refuses")
        await plane.hub.start("webhook", { address: `${plane.address}:8443`, ...files, delayMillis });
      // A webhook that refuses connections and fails open does no harm.
      const failurePolicy = state === "is silent" ? "Ignore" : "Fail";
      const all = ["*"];
      const hook = {
        ...{
          name: WEBHOOK,
          failurePolicy,
          timeoutSeconds,
          sideEffects: "None",
          admissionReviewVersions: ["v1"],
        },
        clientConfig: { url: `https://${plane.address}:8443/`, caBundle: btoa(plane.ca.pem) },
        rules: [{ apiGroups: all, apiVersions: all, operations: ["CREATE", "UPDATE"], resources: all }],
      };
      const path = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations";
      await plane.create(path, { metadata: { name: "policy" }, webhooks: [hook] });
      return `${state}${state === "refuses" ? "" : ` for ${held} ms`}, failurePolicy ${failurePolicy}`;
    },
  };
}

export const FAULTS = {
  disk: [disk],
  cpu: [cpuLimit, busyNeighbours],
  loss: [loss],
  delay: [delay],
  mtu: [mtu],
  flood: [
    writes(REPORTS, "/apps/reports", (scale) => ({ clients: scale(200, 2000), bytes: 2000, keys: 5000 })),
    writes(CONFIGMAPS, "configmaps", (scale) => ({ clients: scale(100, 600), bytes: 4000, keys: 1000 })),
    writes(EVENTS, "events", (scale) => ({ clients: scale(100, 600), bytes: 500, keys: 1 })),
    lists(SECRETS, "secrets", (scale) => ({ clients: scale(16, 64), bytes: 60_000, keys: 200 })),
  ],
  webhook: [webhook("refuses"), webhook("is silent"), webhook("is slow")],
  large: [
    writes(REPORTS, "/apps/reports", (scale) => ({ clients: 32, bytes: 1000 * scale(500, 1400), keys: 50 })),
    writes(CONFIGMAPS, "configmaps", (scale) => ({ clients: 32, bytes: 1000 * scale(400, 1000), keys: 50 })),
    lists(REPORTS, "/apps/reports", (scale) => ({ clients: scale(6, 24), bytes: 1_000_000, keys: 40 })),
  ],
  none: [{ causes: [], effects: () => [], inject: async () => "healthy", isBypassed: async () => true }],
} as const satisfies Record<string, readonly Variant[]>;

export type Fault = keyof typeof FAULTS;
