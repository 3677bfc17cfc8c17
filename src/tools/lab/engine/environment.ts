// The environment of commands on a member's node. It never refers to another member. On an isolated node, it inherits
// nothing from the host and does not reveal to the doctor that this is a lab.
import { sh } from "../../../base/shell.ts";
import {
  defaultDirectory,
  endpointOf,
  type LabState,
  memberPaths,
  NODE_PATHS,
} from "../../lab-state/layout.ts";
import { wakeScript } from "./idle.ts";
import { SYSTEM_PATH } from "./namespaces.ts";

export type Environment = Readonly<Record<string, string | undefined>>;

/** The command line that addresses this lab: `cairn lab`, with --dir unless the directory is the default. */
export function labCommand(directory: string): string {
  return directory === defaultDirectory() ? "cairn lab" : sh`cairn lab --dir ${directory}`;
}

export function nodeEnvironment(directory: string, state: LabState, name: string): Environment {
  const files = state.isIsolated ? NODE_PATHS : memberPaths(directory, name);
  const { bin, pki, home, kubeconfig } = files;
  const common = {
    HOME: home,
    TERM: process.env["TERM"],
    PS1: `${name}# `,
    // An interactive bash expands this before each command.
    PS0: `$( ${wakeScript(files)})`,
    // The doctor checks both etcd and Kubernetes, because this kubeconfig belongs to the same cluster.
    ...(state.apiServer === "" ? {} : { KUBECONFIG: kubeconfig, CAIRN_LAB_KUBECONFIG: kubeconfig }),
  };
  if (state.isIsolated) return { ...common, PATH: `${bin}:${SYSTEM_PATH}` };
  const tls = {
    ETCDCTL_CACERT: `${pki}/ca.crt`,
    ETCDCTL_CERT: `${pki}/client.crt`,
    ETCDCTL_KEY: `${pki}/client.key`,
  };
  return {
    ...common,
    ...(state.tls ? tls : {}),
    PATH: `${bin}:${process.env["PATH"] ?? ""}`,
    TMPDIR: process.env["TMPDIR"],
    ETCDCTL_ENDPOINTS: endpointOf(state, name),
    CAIRN_LAB_COMMAND: labCommand(directory),
    CAIRN_LAB_MEMBER: name,
    CAIRN_LAB_SETTINGS: memberPaths(directory, name).flags,
  };
}
