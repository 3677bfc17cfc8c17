// A stand-in for the kubelet. Runs the pods of StatefulSets and Jobs from a real API server, with their commands,
// variables, volumes, probes and user, on a read-only root file system. Each start of a pod gets a new address in a
// private network, where a hosts file replaces DNS. It must never change the host's mounts or name resolution.
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import * as fs from "node:fs";
import { connect, createServer, type Server } from "node:net";
import { dirname, join, relative } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { errorText } from "../../../src/base/error-text.ts";
import { check } from "../../../test/framework/case.ts";
import { Network, type NetworkNamespace } from "../../../test/framework/network.ts";
import { projectRoot } from "../../../test/framework/paths.ts";
import type { Kubernetes } from "../../../test/framework/peers/kubernetes.ts";
import { killOnExit } from "../../../test/framework/process/children.ts";
import { type CommandResult, runCommand, tail } from "../../../test/framework/process/command.ts";
import { ownProgram } from "../../../test/framework/process/own-programs.ts";
import { until } from "../../../test/framework/until.ts";

type KeyReference = { name: string; key: string; optional?: boolean };
type Probe = "startupProbe" | "livenessProbe" | "readinessProbe";
type Container = Partial<
  Record<Probe, { httpGet: { path: string; port: string }; exec?: { command: string[] } }>
> & {
  name: string;
  /** "Always" for an init container that is a sidecar. */
  restartPolicy?: string;
  command: string[];
  args?: string[];
  workingDir: string;
  env: {
    name: string;
    value?: string;
    valueFrom?: { configMapKeyRef?: KeyReference; secretKeyRef?: KeyReference };
  }[];
  envFrom?: { secretRef: { name: string } }[];
  ports?: { name: string; containerPort: number }[];
  volumeMounts: { name: string; mountPath: string; readOnly?: boolean }[];
};
type Volume = {
  name: string;
  secret?: { secretName: string; defaultMode: number };
  configMap?: { name: string; defaultMode: number };
  persistentVolumeClaim?: { claimName: string };
};
type PodSpec = {
  subdomain?: string;
  restartPolicy: string;
  securityContext: { runAsUser: number; runAsGroup: number; fsGroup: number };
  initContainers?: Container[];
  containers: [Container];
  volumes: Volume[];
};
export type Workload = {
  metadata: { name: string };
  spec: {
    serviceName?: string;
    template: { spec: PodSpec };
    volumeClaimTemplates?: { metadata: { name: string } }[];
  };
};
type Pod = {
  readonly name: string;
  readonly spec: PodSpec;
  readonly netns: NetworkNamespace;
  /** The host directory of each volume. */
  readonly folders: ReadonlyMap<string, string>;
  isStopped: boolean;
  child?: ChildProcess;
  sidecar?: ChildProcess;
  ended?: Promise<void>;
};

const WAIT_MILLIS = 120_000;
const RESTART_MILLIS = 1000;
/** These directories are mounted individually, because the checkout's root may be inaccessible to other users. */
const PROGRAM_FOLDERS = ["bin", "dist", "node_modules"];
const HUB_ADDRESS = "10.77.2.254";
const ENTER = 'mount --all --fstab "$1"; hostname "$2"; shift 2; exec chroot "$@"';
const GET = 'exec 3<>"/dev/tcp/$1/$2"; printf "GET $3 HTTP/1.0\\r\\n\\r\\n" >&3; cat <&3';
const FORWARD = `const net = require("node:net"), [host, port, path] = process.argv.slice(1);
  net.createServer((a) => require("node:stream").pipeline(a, net.connect(path), a, () => {}))
    .listen(port, host, () => console.log("listening"));`;

/** Returns the Pod that the controller would create from `workload`, after strict validation and admission. */
export async function admitPod(
  api: Kubernetes,
  namespace: string,
  { spec }: Workload,
  name: string,
): Promise<PodSpec> {
  const claims = (spec.volumeClaimTemplates ?? []).map(({ metadata }) => ({
    name: metadata.name,
    persistentVolumeClaim: { claimName: `${metadata.name}-${name}` },
  }));
  const volumes = [...claims, ...spec.template.spec.volumes];
  const pod = { metadata: { name }, spec: { ...spec.template.spec, subdomain: spec.serviceName, volumes } };
  const path = `/api/v1/namespaces/${namespace}/pods?dryRun=All&fieldValidation=Strict`;
  const { status, text } = await api.call("POST", path, pod);
  check(status === 201, `the pod ${name} was rejected: ${text}`);
  return JSON.parse(text).spec;
}

export class Pods {
  readonly #api: Kubernetes;
  readonly #namespace: string;
  readonly #dir: string;
  readonly #network: Network;
  readonly #pods = new Map<string, Pod>();
  readonly #logs = new Set<string>();
  readonly #forwarders: Server[] = [];

  private constructor(api: Kubernetes, namespace: string, dir: string, network: Network) {
    this.#api = api;
    this.#namespace = namespace;
    this.#dir = dir;
    this.#network = network;
  }

  /** Runs `body`, then kills all pods. */
  static async run(api: Kubernetes, namespace: string, dir: string, body: (pods: Pods) => Promise<void>) {
    const pods = new Pods(api, namespace, dir, await Network.create());
    try {
      pods.#makeRoot();
      await body(pods);
    } catch (error) {
      const logs = [...pods.#logs].map((name) => `log of ${name}:\n${tail(pods.log(name), 5)}`);
      throw new Error([errorText(error), ...logs].join("\n"));
    } finally {
      await pods.stop([...pods.#pods.keys()], "SIGKILL");
      for (const forwarder of pods.#forwarders) forwarder.close();
      await pods.#network.close();
    }
  }

  /** Starts pods of StatefulSets. Their names do not resolve until `publishNames`. */
  async start(names: readonly string[]): Promise<void> {
    for (const name of names) {
      const path = `/apis/apps/v1/namespaces/${this.#namespace}/statefulsets/${name.replace(/-\d+$/, "")}`;
      await this.#start(JSON.parse((await this.#api.call("GET", path)).text), name);
    }
  }

  /** Resolves when the Job's pod has succeeded. */
  async runJob(job: Workload): Promise<void> {
    await (await this.#start(job, job.metadata.name)).ended;
    check(this.#pods.delete(job.metadata.name), `the Job ${job.metadata.name} was stopped`);
  }

  publishNames(): void {
    const lines = [...this.#pods.values()].map(
      ({ name, spec, netns }) =>
        `${netns.clientHost} ${name}.${spec.subdomain}.${this.#namespace}.svc.cluster.local\n`,
    );
    fs.writeFileSync(join(this.#dir, "root/etc/hosts"), `127.0.0.1 localhost\n${lines.join("")}`);
  }

  /** Deletes the pods, and keeps their PersistentVolumeClaims. */
  async stop(names: readonly string[], signal: "SIGTERM" | "SIGKILL"): Promise<void> {
    const pods = names.map((name) => this.#pods.get(name)!);
    for (const pod of pods) {
      this.#pods.delete(pod.name);
      pod.isStopped = true;
      pod.child?.kill(signal);
    }
    await Promise.all(pods.map(({ ended }) => ended));
    for (const { sidecar } of pods) sidecar?.kill("SIGKILL");
  }

  /** Updates the files of a pod's Secrets, as the kubelet does some time after a change. */
  async refreshSecrets(name: string): Promise<void> {
    const { spec, folders } = this.#pods.get(name)!;
    for (const { name: volume, secret } of spec.volumes)
      for (const [file, text] of Object.entries(
        (secret && (await this.#data("secrets", secret.secretName))) ?? {},
      ))
        fs.writeFileSync(join(folders.get(volume)!, file), text);
  }

  claimFolder(claim: string): string {
    return join(this.#dir, "claims", claim);
  }

  /** The output of all containers of the pod since its last start. */
  log(name: string): string {
    return fs.readFileSync(join(this.#dir, `${name}.log`), "utf8");
  }

  async prints(name: string, pattern: RegExp): Promise<void> {
    await until(() => pattern.test(this.log(name)), `${pattern} in the log of ${name}`, WAIT_MILLIS, 100);
  }

  async passes(name: string, probe: Probe): Promise<boolean> {
    const { spec, netns } = this.#pods.get(name)!;
    const { path, port } = spec.containers[0][probe]!.httpGet;
    const { containerPort } = spec.containers[0].ports!.find((one) => one.name === port)!;
    const argv = [
      ...this.#network.exec,
      "bash",
      "-c",
      GET,
      "get",
      netns.clientHost,
      `${containerPort}`,
      path,
    ];
    return /^HTTP\/1\.. 200/.test((await runCommand(argv, { timeoutMs: 10_000 })).stdout);
  }

  /** Waits until the probes pass. By default, all of the pods' probes are checked. */
  async untilProbed(names: readonly string[], only?: Probe): Promise<void> {
    for (const name of names)
      for (const probe of only ? [only] : (["startupProbe", "livenessProbe", "readinessProbe"] as const))
        if (this.#pods.get(name)!.spec.containers[0][probe] !== undefined)
          await until(() => this.passes(name, probe), `the ${probe} of ${name}`, WAIT_MILLIS, 200);
  }

  /** Like `kubectl exec`. */
  async execArgv(name: string, container: string, command: readonly string[]): Promise<string[]> {
    const pod = this.#pods.get(name)!;
    const { initContainers = [], containers } = pod.spec;
    return this.#argv(
      pod,
      [...initContainers, ...containers].find((one) => one.name === container)!,
      command,
    );
  }

  async exec(name: string, container: string, command: readonly string[]): Promise<CommandResult> {
    return runCommand(await this.execArgv(name, container, command), { timeoutMs: WAIT_MILLIS });
  }

  /** Exposes a port on the host's loopback interface to the pods, and returns the address that they must use. */
  async expose(port: number): Promise<string> {
    const path = join(this.#dir, `${port}.socket`);
    const forwarder = createServer((inner) => {
      const outer = connect(port, "127.0.0.1").on("error", () => inner.destroy());
      inner.on("error", () => outer.destroy());
      inner.pipe(outer).pipe(inner);
    });
    this.#forwarders.push(forwarder.listen(path));
    const [program, ...args] = [
      ...this.#network.exec,
      process.execPath,
      "-e",
      FORWARD,
      HUB_ADDRESS,
      `${port}`,
      path,
    ];
    const child = spawn(program!, args, { stdio: ["ignore", "pipe", "inherit"] });
    killOnExit(child);
    await once(child.stdout, "data");
    return `${HUB_ADDRESS}:${port}`;
  }

  /**
   * Builds a substitute for the container image from the host's /usr, Node and this checkout. The container's UID has
   * no user name.
   */
  #makeRoot(): void {
    const root = join(this.#dir, "root");
    for (const folder of [
      "usr",
      "etc",
      "proc",
      "dev",
      "opt/node",
      ...PROGRAM_FOLDERS.map((one) => `opt/cairn/${one}`),
    ])
      fs.mkdirSync(join(root, folder), { recursive: true });
    for (const folder of ["bin", "sbin", "lib", "lib64"]) fs.symlinkSync(`usr/${folder}`, join(root, folder));
    fs.writeFileSync(join(root, "opt/node/node"), "");
    fs.copyFileSync(join(projectRoot, "package.json"), join(root, "opt/cairn/package.json"));
    fs.writeFileSync(join(root, "etc/nsswitch.conf"), "hosts: files\n");
    this.publishNames();
  }

  async #start(workload: Workload, name: string): Promise<Pod> {
    const spec = await admitPod(this.#api, this.#namespace, workload, name);
    const folders = new Map<string, string>();
    for (const volume of spec.volumes)
      folders.set(volume.name, await this.#makeVolume(volume, spec.securityContext.fsGroup));
    const pod: Pod = { name, spec, folders, netns: await this.#network.add(), isStopped: false };
    this.#pods.set(name, pod);
    this.#logs.add(name);
    fs.writeFileSync(join(this.#dir, `${name}.log`), "");
    pod.ended = this.#keepRunning(pod).catch((error: unknown) => {
      fs.appendFileSync(join(this.#dir, `${name}.log`), `${errorText(error)}\n`);
      this.#pods.delete(name);
    });
    return pod;
  }

  /** Creates a volume as the kubelet does: owned by root, and accessible only to the fsGroup. */
  async #makeVolume({ secret, configMap, persistentVolumeClaim }: Volume, group: number): Promise<string> {
    const folder = persistentVolumeClaim
      ? this.claimFolder(persistentVolumeClaim.claimName)
      : fs.mkdtempSync(join(this.#dir, "volume-"));
    fs.mkdirSync(persistentVolumeClaim ? join(folder, "lost+found") : folder, {
      recursive: true,
      mode: 0o700,
    });
    fs.chownSync(folder, 0, group);
    fs.chmodSync(folder, 0o2770);
    const source = secret ?? configMap;
    if (source === undefined) return folder;
    const files = secret
      ? await this.#data("secrets", secret.secretName)
      : await this.#data("configmaps", configMap!.name);
    check(files !== undefined, `${JSON.stringify(source)} does not exist`);
    for (const [file, text] of Object.entries(files!))
      fs.writeFileSync(join(folder, file), text, { mode: source.defaultMode });
    return folder;
  }

  async #data(kind: "secrets" | "configmaps", name: string): Promise<Record<string, string> | undefined> {
    const { status, text } = await this.#api.call(
      "GET",
      `/api/v1/namespaces/${this.#namespace}/${kind}/${name}`,
    );
    if (status === 404) return undefined;
    const { data } = JSON.parse(text) as { data: Record<string, string> };
    if (kind === "configmaps") return data;
    return Object.fromEntries(Object.entries(data).map(([key, value]) => [key, atob(value)]));
  }

  async #keepRunning(pod: Pod): Promise<void> {
    const { initContainers = [], containers, restartPolicy } = pod.spec;
    for (const container of [...initContainers, ...containers]) {
      if (container.restartPolicy === "Always") {
        await this.#startSidecar(pod, container);
        continue;
      }
      const mayEnd = container !== containers[0] || restartPolicy !== "Always";
      for (;;) {
        const [program, ...args] = await this.#argv(pod, container);
        if (pod.isStopped) return;
        const log = fs.openSync(join(this.#dir, `${pod.name}.log`), "a");
        pod.child = spawn(program!, args, { stdio: ["ignore", log, log] });
        fs.closeSync(log);
        killOnExit(pod.child);
        const [code] = await once(pod.child, "exit");
        if (pod.isStopped) return;
        if (code === 0 && mayEnd) break;
        await delay(RESTART_MILLIS);
      }
    }
  }

  /** Resolves once its startup probe has passed. Its command must be a single process, or `stop` leaves the others. */
  async #startSidecar(pod: Pod, container: Container): Promise<void> {
    const [program, ...args] = await this.#argv(pod, container);
    const log = fs.openSync(join(this.#dir, `${pod.name}.log`), "a");
    pod.sidecar = spawn(program!, args, { stdio: ["ignore", log, log] });
    fs.closeSync(log);
    killOnExit(pod.sidecar);
    const probe = await this.#argv(pod, container, container.startupProbe!.exec!.command);
    await until(
      async () => (await runCommand(probe)).code === 0,
      `the sidecar of ${pod.name}`,
      WAIT_MILLIS,
      200,
    );
  }

  /** Resolves the environment variables at each start of a container, as the kubelet does. */
  async #variables(pod: Pod, { env, envFrom = [] }: Container): Promise<Record<string, string>> {
    const programs = relative(projectRoot, dirname(ownProgram("etcd")));
    const values: Record<string, string> = { PATH: `/opt/cairn/${programs}:/opt/node:/usr/bin`, HOME: "/" };
    for (const { secretRef } of envFrom) Object.assign(values, await this.#data("secrets", secretRef.name));
    for (const { name, value = "", valueFrom } of env) {
      const reference = valueFrom?.secretKeyRef ?? valueFrom?.configMapKeyRef;
      if (reference === undefined) {
        // The only field reference that the chart uses is the pod's name.
        values[name] = valueFrom === undefined ? expand(value, values) : pod.name;
        continue;
      }
      const found = (await this.#data(valueFrom?.secretKeyRef ? "secrets" : "configmaps", reference.name))?.[
        reference.key
      ];
      if (found !== undefined) values[name] = found;
      else check(reference.optional === true, `${reference.name} has no ${reference.key}`);
    }
    return values;
  }

  async #argv(pod: Pod, container: Container, command?: readonly string[]): Promise<string[]> {
    const root = join(this.#dir, "root");
    const mounts = [
      [root, "", "bind,ro"],
      ["/usr", "/usr", "bind,ro"],
      ["/proc", "/proc", "rbind"],
      ["/dev", "/dev", "rbind"],
      [process.execPath, "/opt/node/node", "bind,ro"],
      ...PROGRAM_FOLDERS.map((one) => [join(projectRoot, one), `/opt/cairn/${one}`, "bind,ro"]),
    ];
    for (const { name, mountPath, readOnly } of container.volumeMounts) {
      fs.mkdirSync(root + mountPath, { recursive: true });
      mounts.push([pod.folders.get(name)!, mountPath, readOnly ? "bind,ro" : "bind"]);
    }
    const table = join(fs.mkdtempSync(join(this.#dir, "mounts-")), "fstab");
    fs.writeFileSync(table, mounts.map(([from, to, how]) => `${from} ${root}${to} none ${how}\n`).join(""));
    const values = await this.#variables(pod, container);
    const { runAsUser, runAsGroup, fsGroup } = pod.spec.securityContext;
    return [
      ...[
        ...pod.netns.exec,
        "unshare",
        "--mount",
        "--uts",
        "sh",
        "-ec",
        ENTER,
        "enter",
        table,
        pod.name,
        root,
      ],
      ...[
        "setpriv",
        `--reuid=${runAsUser}`,
        `--regid=${runAsGroup}`,
        `--groups=${fsGroup}`,
        "--no-new-privs",
      ],
      ...[
        "env",
        "-i",
        `--chdir=${container.workingDir}`,
        ...Object.entries(values).map((pair) => pair.join("=")),
      ],
      ...(command ?? [...container.command, ...(container.args ?? [])].map((arg) => expand(arg, values))),
    ];
  }
}

function expand(text: string, values: Readonly<Record<string, string>>): string {
  return text.replace(/\$\((\w+)\)/g, (whole, name: string) => values[name] ?? whole);
}
