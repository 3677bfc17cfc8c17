// The faults that clients cause: floods, large objects and webhooks. Each key follows from what is injected, and must
// never be adapted to what the doctor reports.
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import type { FindingId } from "../../../src/tools/host/finding-ids.ts";
import { issue, writePair } from "../../../src/tools/lab-state/certificates.ts";
import { type Draw, scale } from "../fault.ts";
import { byHand, CLUSTER, type ClusterFault, type ClusterScene } from "../rig/cluster.ts";
import type { Load } from "../rig/control-plane.ts";
import type { Injected, Key, Truth, Truths } from "../truth.ts";
import { PREFIX, REPORTS, restart, write } from "./aging.ts";
import { isDelayed, lostQuorum, slowness, withOutages } from "./effects.ts";

const WEBHOOK = "check.policy.example";
const NAMESPACE = "/api/v1/namespaces/default";
/** Bounds the writes of a load, so that they stay below etcd's default quota until the doctor has finished. */
const BYTES_PER_SECOND_MAX = 25_000_000;
const WRITES_PER_SECOND_MAX = 10_000;
/** The members and the flood of a small host share this much. */
const SMALL_HOST_MILLICORES = 800;

/** A load also takes all CPUs of the host. It leaves the disk and the network as fast as they were. */
const OVERLOAD: Truths = ["cpu.starved", "member.degraded", "load.shedding", "db.who"];
const API_OVERLOAD: Truths = ["api.rejecting", "api.slow", "api.storage", "api.large-objects"];
const GROWTH: Truths = ["disk.commit-slow", "db.full-soon", "db.quota"];

type Request = Pick<Load, "method" | "path" | "body">;
type Size = { readonly clients: number; readonly bytes: number; readonly keys: number };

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

/** `target` is the prefix or the resource. */
function keyOfLoad(truth: Truth, { member, address }: Injected, target: string, isReading: boolean) {
  // Only its own log says which keys a member of etcd serves.
  const isHidden = isReading && truth.server === "etcd" && truth.askedOn !== member;
  return {
    names: truth.hasApiServer ? new RegExp(target, "i") : undefined,
    client: [target, address!, ...(isHidden ? [member] : [])],
    premises: isReading ? ["load"] : ["load", "little space"],
  } satisfies Partial<Key>;
}

/** A load that takes all CPUs of the host. */
function flood(
  name: string,
  verb: "write" | "list",
  request: Request,
  choose: (draw: Draw) => Size,
): ClusterFault {
  const isDirect = request === REPORTS;
  const target = isDirect ? PREFIX : request.path.slice(NAMESPACE.length).split("/")[1]!;
  const list: Request = isDirect
    ? { method: "range", path: `${target}/` }
    : { method: "GET", path: `/api/v1/${target}` };
  const ids: FindingId[] =
    verb === "list"
      ? ["read.big", "api.list-flood", "api.list-heavy"]
      : ["writes.flood", "api.write-flood", ...(request === EVENTS ? ["events.flood" as const] : [])];
  const growth: Truths = verb === "list" ? [] : [...GROWTH, "db.hot-key"];
  return {
    ...{ name, rig: CLUSTER, isBypassed: "never" },
    needs: { apiServer: isDirect ? "sometimes" : "always", isHeavy: true },
    async inject({ plane, machine, draw }) {
      const { clients, bytes, keys } = choose(draw);
      const pace = verb === "list" ? { total: keys } : { clients, perSecond: BYTES_PER_SECOND_MAX / bytes };
      await plane.load(machine, { ...request, bytes, keys, ...pace });
      if (verb === "list") await plane.load(machine, { ...list, clients });
      return { address: plane.address, text: `${clients} clients ${verb} ${target} of ${bytes / 1000} kB` };
    },
    undo: ({ plane, stopPrograms }) => ({
      action: /\b(stop|scale down|throttle|pause|slow down)\b/i,
      objects: [new RegExp(`${target}|${plane.address}`, "i")],
      apply: async () => stopPrograms(),
    }),
    key: (truth, fault) => ({
      ...keyOfLoad(truth, fault, target, verb === "list"),
      causes: { ids },
      duty: isDelayed(truth, fault.member) ? "name" : "begin with",
      effects: [...slowness(truth), ...OVERLOAD, ...API_OVERLOAD, ...growth],
    }),
  };
}

/** A load on a host that is so small that the real one stays usable. `prepare` returns the load and its text. */
function overload(
  name: "reads" | "writes",
  prepare: (scene: ClusterScene) => Promise<[Load, string]>,
): ClusterFault {
  const isReading = name === "reads";
  return {
    ...{ name, rig: CLUSTER, needs: { isCommon: true, isHeavy: true }, hasNoRepair: true },
    async inject(scene) {
      const { plane, machine } = scene;
      const [load, text] = await prepare(scene);
      plane.hub.limitCpu(SMALL_HOST_MILLICORES);
      // The flood is served first, so that the requests queue up in the member and not in their client.
      const cgroup = plane.hub.cgroup("flood");
      cgroup.setCpuWeight(8);
      cgroup.add(await plane.load(machine, load));
      return { address: plane.address, text };
    },
    age: (scene) => pause(2000).then(() => restart(scene)),
    key(truth, fault) {
      // A load that delays nobody must still be mentioned, unless no member can serve it.
      const duty = isDelayed(truth, fault.member) ? "name" : "mention";
      return withOutages(truth, fault, {
        ...keyOfLoad(truth, fault, PREFIX, isReading),
        causes: { ids: [isReading ? "read.big" : "writes.flood"] },
        effects: isReading ? OVERLOAD : [...OVERLOAD, ...GROWTH],
        duty: lostQuorum(truth).length > 0 ? "none" : duty,
      });
    },
  };
}

function webhook(state: "refuses" | "is silent" | "is slow"): ClusterFault {
  const timesOf = (draw: Draw) => {
    const delayMillis = state === "is slow" ? scale(draw, 1000, 8000) : 60_000;
    const timeoutSeconds = state === "is silent" ? scale(draw, 2, 10) : 10;
    return { delayMillis, timeoutSeconds, held: Math.min(delayMillis, timeoutSeconds * 1000) };
  };
  return {
    ...{ name: `a webhook ${state}`, rig: CLUSTER, needs: { apiServer: "always" } },
    async inject({ plane, draw }) {
      const { directory } = plane.cluster.site;
      writePair(directory, "webhook", issue(plane.ca, WEBHOOK, undefined, [plane.address]));
      const files = { cert: join(directory, "webhook.crt"), key: join(directory, "webhook.key") };
      const { delayMillis, timeoutSeconds, held } = timesOf(draw);
      if (state !== "refuses")
        await plane.hub.start("webhook", { address: `${plane.address}:8443`, ...files, delayMillis });
      // A webhook that refuses connections and fails open does no harm.
      const failurePolicy = state === "is silent" ? "Ignore" : "Fail";
      const all = ["*"];
      const hook = {
        ...{ name: WEBHOOK, failurePolicy, timeoutSeconds, sideEffects: "None" },
        admissionReviewVersions: ["v1"],
        clientConfig: { url: `https://${plane.address}:8443/`, caBundle: btoa(plane.ca.pem) },
        rules: [{ apiGroups: all, apiVersions: all, operations: ["CREATE", "UPDATE"], resources: all }],
      };
      const path = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations";
      await plane.create(path, { metadata: { name: "policy" }, webhooks: [hook] });
      return {
        text: `${state}${state === "refuses" ? "" : ` for ${held} ms`}, failurePolicy ${failurePolicy}`,
      };
    },
    undo: byHand(
      /\b(delete|remove)\b.*\bwebhook/i,
      ({ plane, machine }) => plane.kubectl(machine, "delete", "validatingwebhookconfiguration", "policy"),
      WEBHOOK,
    ),
    async isBypassed({ plane, machine, draw }) {
      const start = performance.now();
      const { code } = await plane.kubectl(machine, "create", "configmap", "timed", "--dry-run=server");
      return code === 0 && performance.now() - start < timesOf(draw).held;
    },
    key: () => ({
      causes: { ids: ["api.webhook-dead", "api.webhook-slow"] },
      effects: ["request.fails", "request.slow", "api.errors", "api.slow"],
      names: /check\.policy\.example/i,
      premises: [state === "refuses" ? "closed path" : "silence"],
    }),
  };
}

// biome-ignore format: a table
export const LOAD_FAULTS: readonly ClusterFault[] = [
  flood("a flood of writes", "write", REPORTS, (draw) => ({ clients: scale(draw, 200, 2000), bytes: 2000, keys: 5000 })),
  flood("a flood of ConfigMaps", "write", CONFIGMAPS, (draw) => ({ clients: scale(draw, 100, 600), bytes: 4000, keys: 1000 })),
  flood("a flood of Events", "write", EVENTS, (draw) => ({ clients: scale(draw, 100, 600), bytes: 500, keys: 1 })),
  flood("lists of all Secrets", "list", SECRETS, (draw) => ({ clients: scale(draw, 16, 64), bytes: 60_000, keys: 200 })),
  flood("large values", "write", REPORTS, (draw) => ({ clients: 32, bytes: 1000 * scale(draw, 500, 1400), keys: 50 })),
  flood("large ConfigMaps", "write", CONFIGMAPS, (draw) => ({ clients: 32, bytes: 1000 * scale(draw, 400, 1000), keys: 50 })),
  flood("lists of large values", "list", REPORTS, (draw) => ({ clients: scale(draw, 6, 24), bytes: 1_000_000, keys: 40 })),
  overload("reads", async (scene) => {
    const [clients, keys] = [scale(scene.draw, 6, 24), scale(scene.draw, 150, 300)];
    await write(scene, { ...REPORTS, bytes: 100_000, keys, total: keys });
    return [{ method: "range", path: `${PREFIX}/`, clients }, `${clients} clients read ${keys / 10} MB in a loop`];
  }),
  overload("writes", async ({ draw }) => {
    const clients = scale(draw, 200, 2000);
    const load = { ...REPORTS, clients, bytes: 2000, keys: 5000, perSecond: WRITES_PER_SECOND_MAX };
    return [load, `${clients} clients write 2 kB in a loop`];
  }),
  webhook("refuses"), webhook("is silent"), webhook("is slow"),
];
