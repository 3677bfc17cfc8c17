// Finds the static pods that start a member, and where their volumes lie on the host.

import { basename, dirname, join, resolve } from "node:path";
import { sh } from "../../../base/shell.ts";
import { isOnRemoteMount } from "../../../node/host/mounts.ts";
import { flagsIn, flagsOfVariables, hostPathOf, type Launch, serverArgs } from "./flags.ts";
import { KUBEADM_PKI, keyFileDefects } from "./key-files.ts";
import type { MachineFiles } from "./machine-files.ts";
import type { Defect, Flags, MemberFlags } from "./member-settings.ts";
import { describeProbe, misdirectedAtApiServer, type ProbedContainer, probesOf } from "./probes.ts";
import { shellWordsIn } from "./shell-script.ts";

export const KUBEADM_MANIFEST = "/etc/kubernetes/manifests/etcd.yaml";
/** A static pod is stopped by moving its manifest away, usually one directory up. */
export const KUBEADM_ASIDE = "/etc/kubernetes/etcd.yaml";
const RKE2_MANIFEST = "/var/lib/rancher/rke2/agent/pod-manifests/etcd.yaml";
const OPENSHIFT_MANIFEST = "/etc/kubernetes/manifests/etcd-pod.yaml";
const DIRECTORIES = [dirname(KUBEADM_MANIFEST), dirname(RKE2_MANIFEST)];
/** Locations to which guides and scripts move a manifest. */
const ASIDE = [KUBEADM_ASIDE, "/etc/kubernetes/etcd-pod.yaml", "/var/lib/etcd-backup/etcd-pod.yaml"];

type Container = ProbedContainer & {
  readonly name?: string;
  readonly image?: string;
  readonly resources?: { limits?: { memory?: string } };
  readonly command?: readonly string[];
  readonly args?: readonly string[];
  readonly env?: readonly { name: string; value?: string; valueFrom?: unknown }[];
  readonly volumeMounts?: readonly {
    name: string;
    mountPath: string;
    subPath?: string;
    subPathExpr?: string;
  }[];
  readonly workingDir?: string;
};
type Volume = { readonly name: string; readonly hostPath?: { path: string; type?: string } };
type Pod = {
  readonly metadata?: { name?: string };
  readonly spec: { containers: readonly Container[]; volumes?: readonly Volume[] | undefined };
};
type PodLaunch = Launch & { readonly podName?: string | undefined };

export async function podLaunches(files: MachineFiles): Promise<Launch[]> {
  // kubelet reads every file whose name does not begin with a dot, including etcd.yaml.bak.
  const paths = DIRECTORIES.flatMap((folder) =>
    files
      .names(folder)
      .filter((name) => /^(?!\.).*etcd/.test(name))
      .map((name) => join(folder, name)),
  ).sort((a, b) => a.length - b.length);
  const active = (await Promise.all(paths.map((path) => launchesIn(path, files)))).flat();
  if (active.length === 0) {
    // A place for backups may be a dead mount, which must not hold every command.
    const places = ASIDE.filter((path) => path.startsWith("/etc/") || !isOnRemoteMount(files.root + path));
    return (await Promise.all(places.map((path) => launchesIn(path, files)))).flat().slice(0, 1);
  }
  return [...new Set(active.map(({ podName = "etcd" }) => podName))].map((name) => {
    const [first, ...copies] = active.filter(({ podName = "etcd" }) => podName === name);
    const { origin } = first!;
    const twice = copies.map((copy) => duplicate(copy.origin.source, origin.source));
    return { ...first!, origin: { ...origin, defects: [...(origin.defects ?? []), ...twice] } };
  });
}

/** The flags of this machine's kube-apiserver, if it is a static pod. */
export async function apiServerFlags(files: MachineFiles): Promise<Flags | undefined> {
  return (await readStaticPod("kube-apiserver", files))?.flags;
}

export type StaticPod = {
  readonly manifest: string;
  /** Absent if the manifest cannot be parsed. */
  readonly flags?: MemberFlags;
  /** As the manifest writes it: "512Mi". */
  readonly memoryLimit?: string | undefined;
  readonly defects: readonly Defect[];
};

/** Reads the static pod NAME.yaml. Undefined if there is none. */
export async function readStaticPod(name: string, files: MachineFiles): Promise<StaticPod | undefined> {
  const folder = DIRECTORIES.find((each) => files.names(each).includes(`${name}.yaml`));
  if (folder === undefined) return undefined;
  const manifest = `${folder}/${name}.yaml`;
  const read = await files.yaml(manifest, (pod: Pod | null) => {
    const { containers, volumes = [] } = specOf(pod);
    const container = containers.find((one) => one.name === name) ?? containers[0] ?? {};
    const flags = flagsIn([...(container.command ?? []), ...(container.args ?? [])].map(wordOf));
    const defects = volumeDefects(manifest, { container, volumes, flags }, files);
    // kubeadm mounts this directory at the same path.
    for (const [flag, path] of Object.entries(flags))
      if (path.startsWith(KUBEADM_PKI) && /\.(crt|key|pub)\w*$/.test(path) && !path.includes(","))
        defects.push(...keyFileDefects(path, `--${flag} in ${manifest}`, files));
    if (name === "kube-apiserver" && containers.length === 1)
      defects.push(...probeDefects(manifest, container, flags));
    return { flags, defects, memoryLimit: container.resources?.limits?.memory };
  });
  const problem = files.syntaxProblem(manifest);
  const invalid: Defect[] = problem === undefined ? [] : [{ reason: "manifest-invalid", text: problem }];
  const copies = files
    .names(folder)
    .filter((other) => other !== `${name}.yaml` && other.startsWith(`${name}.`))
    .map((other) => duplicate(join(folder, other), manifest));
  return { manifest, ...read, defects: [...invalid, ...(read?.defects ?? []), ...copies] };
}

/** A readiness probe that fails does not stop the pod. */
function probeDefects(manifest: string, container: Container, flags: Flags): Defect[] {
  const probes = probesOf(container).filter(({ kind }) => kind !== "readiness");
  return misdirectedAtApiServer(probes, flags)
    .slice(0, 1)
    .map((probe) => ({
      reason: "probe",
      text: describeProbe(probe, "kube-apiserver"),
      remedy: `correct the host, port and scheme of the probes in ${manifest}, or --bind-address and --secure-port.`,
    }));
}

function duplicate(copy: string, manifest: string): Defect {
  return {
    reason: "manifest-twice",
    text: `${copy} defines the same pod as ${manifest}`,
    command: sh`mv -n '${copy}' ${dirname(dirname(copy))}/`,
  };
}

function specOf(pod: Pod | null): Pod["spec"] {
  if (!Array.isArray(pod?.spec?.containers)) throw new Error("spec.containers is not a list");
  return pod.spec;
}

function wordOf(word: unknown): string {
  if (typeof word !== "string") throw new Error(`${JSON.stringify(word)} in the command is not a string`);
  return word;
}

async function launchesIn(source: string, files: MachineFiles): Promise<PodLaunch[]> {
  const launches = await files.yaml(source, (pod: Pod | null) => {
    const { containers, volumes } = specOf(pod);
    return containers
      .flatMap((container) => launchOf(source, container, { containers, volumes }, files) ?? [])
      .map((launch) => ({ ...launch, podName: pod?.metadata?.name }));
  });
  const problem = files.syntaxProblem(source);
  if (problem === undefined || !/\/etcd(-pod)?\.yaml$/.test(source)) return launches ?? [];
  // Even a broken manifest has flags that identify the data directory and the peers.
  const args = files.text(source)?.match(/--[a-z][^\s"']*/g) ?? [];
  const launch = launchOf(
    source,
    { command: ["etcd", "--data-dir=/var/lib/etcd", ...args] },
    { containers: [] },
    files,
  )!;
  return [
    {
      ...launch,
      origin: { ...launch.origin, isAssumed: true, defects: [{ reason: "manifest-invalid", text: problem }] },
    },
  ];
}

/**
 * OpenShift's script exports variables, and ends with `exec nice … etcd …`. Returns etcd's arguments, and adds the
 * exported variables to `variables`.
 */
function scriptArgs(script: string, variables: Record<string, string>): string[] {
  const text = script.replaceAll("\\\n", " ");
  for (const [, name, value] of text.matchAll(/^[ \t]*export (\w+)=(\S+)/gm))
    variables[name!] = shellWordsIn(`: ${value}`, variables)[1] ?? "";
  return shellWordsIn(text.split("\n").map(etcdCommand).find(Boolean) ?? "", variables);
}

/** The command that runs etcd, if it begins the line or follows `exec`. */
function etcdCommand(line: string): string | undefined {
  const afterExec = /\bexec (.*)/.exec(line)?.[1] ?? "";
  return /^\s*(\S*\betcd\s+-[^|&;]*)/.exec(line)?.[1] ?? /(?<!\S)\S*\betcd\s+-[^|&;]*/.exec(afterExec)?.[0];
}

/** Kubernetes replaces `$(NAME)` if the variable is defined, and `$$` with `$`. */
function withReferences(text: string, variables: Flags): string {
  return text.replace(/\$(?:\$|\(([\w.-]+)\))/g, (all, name?: string) =>
    name === undefined ? "$" : Object.hasOwn(variables, name) ? variables[name]! : all,
  );
}

function launchOf(
  source: string,
  container: Container,
  { containers, volumes = [] }: Pod["spec"],
  files: MachineFiles,
): Launch | undefined {
  const variables: Record<string, string> = {};
  // The kubelet fills in a variable with `valueFrom`, so a reference to it stays as it is written.
  for (const { name, value, valueFrom } of container.env ?? [])
    if (valueFrom === undefined) variables[name] = withReferences(String(value ?? ""), variables);
  const typed = [...(container.command ?? [container.name ?? "etcd"]), ...(container.args ?? [])].map(
    (word) => withReferences(wordOf(word), variables),
  );
  const args = serverArgs(/^-\w*c$/.test(typed[1] ?? "") ? scriptArgs(typed[2] ?? "", variables) : typed);
  if (args === undefined) return undefined;
  const mounts = (container.volumeMounts ?? []).flatMap(({ name, mountPath, subPath, subPathExpr }) => {
    const host = volumes.find((volume) => volume.name === name)?.hostPath?.path;
    const below = subPath ?? withReferences(subPathExpr ?? "", variables);
    return host === undefined ? [] : [{ inside: mountPath, host: join(host, below) }];
  });
  const hostPath = hostPathOf(container.workingDir ?? "/", mounts);
  const defects = volumeDefects(source, { container, volumes, flags: flagsIn(args) }, files);
  const isAside = ASIDE.includes(source);
  const manifest = isAside ? join(DIRECTORIES[0]!, basename(source)) : source;
  const aside = isAside ? source : join(source, "../..", basename(source));
  if (isAside) defects.push({ reason: "manifest-aside", text: `it is at ${source}` });
  const distribution =
    manifest === OPENSHIFT_MANIFEST ? "openshift" : source.includes("/rke2/") ? "rke2" : "kubeadm";
  const origin: Launch["origin"] = {
    kind: "static-pod",
    source,
    log: { kind: "static-pod" },
    distribution,
    unit: distribution === "rke2" ? "rke2-server.service" : "kubelet.service",
    pod: { manifest, aside, probes: probesOf(container), hasSidecars: containers.length > 1 },
    image: container.image,
    memoryLimitBytes: quantityBytes(String(container.resources?.limits?.memory)),
    file: { path: source, form: "manifest" },
    definitions: [source],
    defects,
  };
  const flags = { ...flagsOfVariables(variables), ...flagsIn(args) };
  const unknown = ["data-dir", "wal-dir", "config-file"].find((flag) =>
    /\$\(|`/.test(hostPath(flags[flag] ?? "/")),
  );
  if (unknown !== undefined) {
    const lines = files.text(source)!.split("\n");
    const reference = /\$\([^)]*|`/.exec(hostPath(flags[unknown]!))![0];
    files.refuse(
      `${source}:${lines.findIndex((line) => line.includes(reference)) + 1}: the path of --${unknown} is known only when the pod starts`,
    );
    return undefined;
  }
  return { origin, args, variables, hostPath };
}

/** Reads a quantity of Kubernetes, such as "512Mi", "1.5G" or "1e9". */
function quantityBytes(text: string): number | undefined {
  const [, number, unit, isBinary] = /^([\d.e+]+)(?:([kKMGT])(i)?)?$/.exec(text) ?? [];
  const power = unit === undefined ? 0 : "KMGT".indexOf(unit.toUpperCase()) + 1;
  return Number(number) * (isBinary ? 1024 : 1000) ** power || undefined;
}

type Mounted = {
  readonly container: Container;
  readonly volumes: readonly Volume[];
  readonly flags: MemberFlags;
};

function volumeDefects(
  source: string,
  { container, volumes, flags }: Mounted,
  files: MachineFiles,
): Defect[] {
  const defects: Defect[] = [];
  for (const { name } of container.volumeMounts ?? [])
    if (!volumes.some((volume) => volume.name === name))
      defects.push({
        reason: "manifest-invalid",
        text: `${source} mounts the volume ${name}, but does not define it`,
      });
  for (const { hostPath: host } of volumes)
    if (/^(File|Directory)$/.test(host?.type ?? "") && !files.exists(host!.path))
      defects.push({ reason: "file", text: `${host!.path}, a volume in ${source}, does not exist` });
  for (const [flag, path] of Object.entries(flags)) {
    const isMounted = container.volumeMounts?.some(({ mountPath }) =>
      `${path}/`.startsWith(`${resolve("/", mountPath)}/`),
    );
    if (/-(dir|file|config)$/.test(flag) && path.startsWith("/") && isMounted === false)
      defects.push({
        reason: "volume",
        flag,
        text: `--${flag}=${path} is not in any volume of ${source}`,
        remedy: `mount ${path} into the pod, with a hostPath volume and a volumeMount in ${source}, or correct --${flag} there.`,
        ...(flag === "data-dir" &&
          files.exists(`${path}/member`) &&
          remount(source, { container, volumes, flags })),
      });
  }
  return defects;
}

/** The command that points kubeadm's data volume at --data-dir. Nothing if a path has characters that sed would read. */
function remount(source: string, { container, volumes, flags }: Mounted): Pick<Defect, "command"> {
  const mounted = container.volumeMounts?.find(({ name }) => name === "etcd-data")?.mountPath;
  const host = volumes.find(({ name }) => name === "etcd-data")?.hostPath?.path;
  const wanted = flags["data-dir"];
  if (![source, mounted, host, wanted].every((path) => /^\/[\w/.-]+$/.test(path ?? ""))) return {};
  // If the volume already leads elsewhere, that may be the directory that was meant.
  if (host !== mounted && host !== wanted) return {};
  return { command: sh`sed -i -E 's,(mountPath|path): ${mounted}$,\\1: ${wanted},' ${source}` };
}
