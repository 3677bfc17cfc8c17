// Finds the kubeconfig that the user's own kubectl would read on a control-plane node.
import { existsSync, realpathSync } from "node:fs";
import { basename, delimiter, join } from "node:path";
import { unlessRefused } from "../../../../../node/host/unless-refused.ts";
import { type Environment, programsNamed } from "../../../../../node/programs.ts";
import { readText } from "../../../../../node/read-text.ts";
import type { Gap } from "../../../model/observation.ts";
import type { KubeSource } from "./kubeconfig.ts";

export type OwnKubeconfig = {
  /** Absent if kubectl would use the administrator's kubeconfig, or would find none. */
  readonly source?: KubeSource;
  /** kubectl is installed, and would find no kubeconfig. */
  readonly isMissing?: boolean;
  /** The kubeconfig belongs to the user who has called sudo. */
  readonly isAnotherUsers?: boolean;
  readonly gap?: Gap;
};

export function ownKubeconfig(adminPath: string, environment: Environment = process.env): OwnKubeconfig {
  const at = (paths: readonly string[], foundBy: string): OwnKubeconfig =>
    paths.length === 1 && realPath(paths[0]!) === realPath(adminPath)
      ? {}
      : { source: { paths, foundBy, context: "", kubectlFlag: "" } };
  const listed = (environment["KUBECONFIG"] ?? "").split(delimiter).filter((path) => path !== "");
  if (listed.length > 0) return at(listed, "KUBECONFIG");
  const [kubectl] = programsNamed("kubectl", environment);
  // The kubectl of k3s reads the administrator's kubeconfig, even if the user has one.
  if (kubectl !== undefined && basename(realPath(kubectl)) === "k3s") return {};
  const caller = environment["SUDO_USER"];
  const path = [sudoCaller(environment)?.home, environment["HOME"]]
    .flatMap((home) => (home ? join(home, ".kube/config") : []))
    .find(existsSync);
  if (path !== undefined)
    return { ...at([path], path), isAnotherUsers: !path.startsWith(`${environment["HOME"]}/`) };
  if (kubectl === undefined) return {};
  if (caller === undefined) return { isMissing: true };
  const advice = "if kubectl fails for you, run the doctor with sudo --preserve-env=KUBECONFIG";
  return { gap: { what: `the kubeconfig of ${caller}`, why: "sudo has not passed KUBECONFIG on", advice } };
}

type User = { readonly name: string; readonly uid: number; readonly gid: number; readonly home: string };

export function sudoCaller({
  SUDO_USER: name,
  SUDO_UID,
  SUDO_GID,
  SUDO_HOME,
}: Environment): User | undefined {
  const entry = readText("/etc/passwd")
    .split("\n")
    .find((line) => line.startsWith(`${name}:`));
  // A user from a directory service, such as LDAP, has no entry in /etc/passwd.
  const [, , uid = SUDO_UID, gid = SUDO_GID, , home = SUDO_HOME ?? `/home/${name}`] = entry?.split(":") ?? [];
  return name && uid && gid ? { name, uid: Number(uid), gid: Number(gid), home } : undefined;
}

function realPath(path: string): string {
  return unlessRefused(() => realpathSync(path)) ?? path; // Reading the file reports what is wrong.
}
