// A Deployment on a rig's nodes that rolls out one version after another. Its progress is read from the nodes' container
// runtimes, because the API may be down, and forgets pods in a restore. It must never delete a pod or restart a
// component to help a rollout along.
import { check } from "../../../test/framework/case.ts";
import { LOCAL_KUBECTL } from "../../../test/framework/nodes/kubeadm.ts";
import type { NodeName } from "../../../test/framework/nodes/layout.ts";
import type { Nodes } from "../../../test/framework/nodes/nodes.ts";
import { tail } from "../../../test/framework/process/command.ts";
import { until } from "../../../test/framework/until.ts";

const REPLICAS = 3;
/** Only a rollout that is stuck reaches this timeout. The kubelet backs off from a crashed controller for five minutes. */
const WAIT_MS = 600_000;
const POLL_MS = 2_000;

type Start = { readonly id: string; readonly seconds: number; readonly version: number };
type Pod = {
  metadata: { name: string; uid: string; annotations?: Record<string, string> };
  spec: { nodeName?: string };
  status: { phase: string; containerStatuses?: { containerID?: string }[] };
};
type Container = { id: string; labels: Record<string, string> };

/** The version is in the container's name, which is all that containerd's log has of a pod's template. */
function deployment(version: number): object {
  const labels = { app: "web" };
  const pod = {
    containers: [{ name: `version-${version}`, image: "registry.k8s.io/pause:3.10.1" }],
    // Each version puts a pod on each usable node, so the rollout cannot avoid a faulty one before it is tainted.
    topologySpreadConstraints: [
      {
        maxSkew: 1,
        topologyKey: "kubernetes.io/hostname",
        whenUnsatisfiable: "DoNotSchedule",
        nodeTaintsPolicy: "Honor",
        labelSelector: { matchLabels: labels },
        matchLabelKeys: ["pod-template-hash"],
      },
    ],
    // By default, a pod on a lost node holds up the rollout for five more minutes.
    tolerations: ["not-ready", "unreachable"].map((taint) => ({
      key: `node.kubernetes.io/${taint}`,
      effect: "NoExecute",
      operator: "Exists",
      tolerationSeconds: 0,
    })),
  };
  return {
    apiVersion: "apps/v1",
    kind: "Deployment",
    metadata: { name: "web" },
    spec: {
      replicas: REPLICAS,
      // One pod at a time, every few seconds.
      strategy: { rollingUpdate: { maxSurge: 1, maxUnavailable: 0 } },
      minReadySeconds: 2,
      selector: { matchLabels: labels },
      template: { metadata: { labels }, spec: pod },
    },
  };
}

/** The first starts of the Deployment's containers in a node's log of containerd. Restarts are left out. */
function startsIn(log: string): Start[] {
  const created = log.matchAll(/\{Name:version-(\d+),Attempt:0,\} returns container id \W+(\w+)/g);
  const versions = new Map([...created].map(([, version, id]) => [id, Number(version)]));
  return [...log.matchAll(/^([\d.]+) .*StartContainer for \W+(\w+)\W+ returns successfully/gm)]
    .filter(([, , id]) => versions.has(id))
    .map(([, seconds, id]) => ({ id: id!, seconds: Number(seconds), version: versions.get(id)! }));
}

/**
 * The rollout makes progress when a node starts a container of the newest version that any node has started. So the old
 * pods that a restore brings back are no progress. A pause is the time from one such start to the next.
 */
function longestPause(starts: readonly Start[]): number {
  let last = starts[0]!;
  let longest = 0;
  for (const start of starts) {
    if (start.version < last.version) continue;
    longest = Math.max(longest, start.seconds - last.seconds);
    last = start;
  }
  return longest;
}

export class Rollout {
  readonly #nodes: Nodes;
  /** The node whose API server receives the new versions. */
  readonly #node: NodeName;
  /** The starts by container id. They are kept here because journald deletes its files when the disk is full. */
  readonly #seen = new Map<string, Start>();
  #version = 0;
  #completed = 0;
  /** No version is rolled out after this one. At 0, the current one is abandoned. */
  #lastVersion = 0;
  #firstVersion = 0;
  #output = "";

  constructor(nodes: Nodes, node: NodeName) {
    this.#nodes = nodes;
    this.#node = node;
  }

  /**
   * Keeps rolling out from before `incident` until a version that began after it is complete. Returns the longest pause
   * in seconds.
   */
  async during(incident: () => Promise<void>): Promise<number> {
    this.#firstVersion = this.#version + 1;
    this.#lastVersion = Number.POSITIVE_INFINITY;
    const watch = async (): Promise<void> => {
      try {
        await this.#requireVersion(this.#firstVersion, "before the incident");
        await incident();
        this.#lastVersion = this.#version + 1;
        await this.#requireVersion(this.#lastVersion, "after the repair");
      } finally {
        this.#lastVersion = 0;
      }
    };
    await Promise.all([this.#rollOut(), watch()]);
    return longestPause(await this.#starts());
  }

  /** Waits for the whole rollout of a version that does not exist yet, so no earlier write can count as progress. */
  requireProgress(): Promise<void> {
    return this.#requireVersion(this.#version + 1, "during the incident");
  }

  async #requireVersion(version: number, when: string): Promise<void> {
    const expected = { what: `the rollout of version ${version}, ${when}`, logs: () => this.#output };
    await until(() => this.#completed >= version, expected, WAIT_MS);
    const { length } = (await this.#starts()).filter((start) => start.version === version);
    check(length >= REPLICAS, `version ${version} is complete, but only ${length} containers were started`);
  }

  async #rollOut(): Promise<void> {
    while (this.#version < this.#lastVersion) {
      const version = ++this.#version;
      await this.#kubectl("apply --server-side -f -", JSON.stringify(deployment(version)));
      await this.#kubectl("rollout status deployment/web --timeout=60s");
      this.#completed = version;
    }
  }

  /** Repeats the command through any outage, as a delivery pipeline would. #requireVersion has the timeout. */
  async #kubectl(command: string, input = ""): Promise<void> {
    const succeeds = async (): Promise<boolean> => {
      const { code, stdout } = await this.#nodes.try(this.#node, `${LOCAL_KUBECTL} ${command} 2>&1`, {
        input,
      });
      this.#output = tail(stdout);
      return code === 0;
    };
    await until(() => this.#lastVersion === 0 || succeeds(), command, Number.POSITIVE_INFINITY, POLL_MS);
  }

  /** The starts since `during` began, oldest first. The nodes share a clock. */
  async #starts(): Promise<Start[]> {
    for (const node of this.#nodes.running)
      for (const start of startsIn(await this.#nodes.on(node, "journalctl -u containerd -o short-unix")))
        this.#seen.set(start.id, start);
    return [...this.#seen.values()]
      .filter(({ version }) => version >= this.#firstVersion)
      .sort((a, b) => a.seconds - b.seconds);
  }
}

/** A line for each container that should run according to the cache of the node's API server. */
async function listedContainers(nodes: Nodes, node: NodeName): Promise<string[]> {
  const list = await nodes.until(node, `${LOCAL_KUBECTL} get --raw '/api/v1/pods?resourceVersion=0'`);
  return (
    (JSON.parse(list).items as Pod[])
      // A pod that the kubelet has evicted from a full disk stays in the list, and its container must not run.
      .filter(({ status }) => !["Failed", "Succeeded"].includes(status.phase))
      .flatMap(({ metadata, spec, status }) => {
        // The API has only a mirror of a static pod, with another UID.
        const uid = metadata.annotations?.["kubernetes.io/config.mirror"] ?? metadata.uid;
        return (status.containerStatuses ?? [{}]).map(
          ({ containerID = "no container" }) => `${spec.nodeName} ${metadata.name} ${uid} ${containerID}`,
        );
      })
  );
}

async function runningContainers(nodes: Nodes, node: NodeName): Promise<string[]> {
  const { containers } = JSON.parse(await nodes.on(node, "crictl ps -o json")) as { containers: Container[] };
  return containers.map(
    ({ id, labels }) =>
      `${node} ${labels["io.kubernetes.pod.name"]} ${labels["io.kubernetes.pod.uid"]} containerd://${id}`,
  );
}

/**
 * Waits until every API server lists exactly the containers that run on the nodes, those of the control plane included,
 * and until only the Deployment's replicas are left of its pods. Returns the number of containers.
 */
export async function requireListedPodsRun(nodes: Nodes): Promise<number> {
  let differences: string[] = [];
  const agree = async (): Promise<number | false> => {
    const running = (await Promise.all(nodes.running.map((node) => runningContainers(nodes, node)))).flat();
    const replicas = running.filter((line) => line.includes(" web-")).length;
    differences = replicas === REPLICAS ? [] : [`${replicas} containers of the Deployment run`];
    for (const node of nodes.running) {
      const listed = await listedContainers(nodes, node);
      for (const line of listed)
        if (!running.includes(line)) differences.push(`${node} lists what does not run: ${line}`);
      for (const line of running)
        if (!listed.includes(line)) differences.push(`${node} does not list what runs: ${line}`);
    }
    return differences.length === 0 && running.length;
  };
  const expected = { what: "the listed pods to be those that run", logs: () => differences.join("\n") };
  return await until(agree, expected, WAIT_MS, POLL_MS);
}
