// The environment for commands in a lab: etcdctl, etcdutl and cairn on the PATH, and the cluster's endpoints.
import { existsSync } from "node:fs";
import type { LabState } from "../../lab-state/layout.ts";
import { defaultDirectory, paths } from "../../lab-state/layout.ts";

/** Set for the commands that `cairn lab run` executes: its process id. */
export const RUN_VARIABLE = "CAIRN_LAB_RUN";

export type Environment = Readonly<Record<string, string>>;

/** The command line that addresses this lab: `cairn lab`, with --dir unless the directory is the default. */
export function labCommand(directory: string): string {
  return directory === defaultDirectory() ? "cairn lab" : `cairn lab --dir ${directory}`;
}

export function labEnvironment(directory: string, { tls, members }: LabState): Environment {
  const { bin, pki, kubeconfig } = paths(directory);
  const scheme = tls ? "https" : "http";
  return {
    PATH: `${bin}:${process.env["PATH"] ?? ""}`,
    ETCDCTL_ENDPOINTS: members
      .map(({ clientProxyPort }) => `${scheme}://127.0.0.1:${clientProxyPort}`)
      .join(","),
    ...(tls
      ? {
          ETCDCTL_CACERT: `${pki}/ca.crt`,
          ETCDCTL_CERT: `${pki}/client.crt`,
          ETCDCTL_KEY: `${pki}/client.key`,
        }
      : {}),
    CAIRN_LAB_COMMAND: labCommand(directory),
    // The doctor looks at both, because this kubeconfig belongs to the same cluster.
    ...(existsSync(kubeconfig) ? { KUBECONFIG: kubeconfig, CAIRN_LAB_KUBECONFIG: kubeconfig } : {}),
  };
}

/** Shell commands that set the environment, for `. FILE`. */
export function environmentText(environment: Environment): string {
  return Object.entries(environment)
    .map(([name, value]) =>
      name === "PATH" ? `export PATH='${value.split(":")[0]}':"$PATH"\n` : `export ${name}='${value}'\n`,
    )
    .join("");
}
