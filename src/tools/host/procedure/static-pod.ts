// Stops and starts a static pod by moving its manifest, and removes what would make the kubelet wait.
import { existsSync } from "node:fs";
import { basename, dirname } from "node:path";
import { fileCall } from "../../../cli/exit.ts";
import { renameSync } from "../../../node/guarded/files.ts";
import { nodeProcesses } from "../../../node/host/processes.ts";
import { fsyncDirectoryBlocking } from "../../../node/sync-directory.ts";
import { isAt } from "../settings/client-access.ts";
import { MachineFiles } from "../settings/machine-files.ts";
import type { MemberFlags, MemberSettings } from "../settings/member-settings.ts";
import { apiServerFlags } from "../settings/static-pods.ts";
import { type Print, waitUntil } from "./plan.ts";
import { signal, tryProgram } from "./programs.ts";

export type Pod = NonNullable<MemberSettings["pod"]>;

/** A kubelet that is not held up acts on a manifest within this time. */
const KUBELET_MILLIS = 8000;
/** The kubelet gives a pod this long to exit. */
const GRACE_MILLIS = 30_000;
const STOP_SECONDS = 120;
const START_SECONDS = 300;

/** Resolves when the pod's sandbox is gone, because the kubelet restarts a crashed container until then. */
export async function stopPod(
  { manifest, aside }: Pod,
  isRunning: () => Promise<boolean>,
  report: Print,
): Promise<void> {
  if (existsSync(manifest)) {
    if (existsSync(aside)) move(aside, unusedName(aside));
    move(manifest, aside);
    report(`Moved the manifest to ${aside}.`);
  }
  await waitUntil(
    async (waited) => {
      const sandboxes = await readySandboxes();
      if (sandboxes === undefined)
        return waited > KUBELET_MILLIS ? undefined : "the kubelet may not have seen the change";
      if (sandboxes.length === 0) return undefined;
      // The kubelet may be stopped, or wait for an API server at an address that is gone. Only a member that runs
      // needs time to exit.
      if (waited > GRACE_MILLIS || (waited > KUBELET_MILLIS && !(await isRunning())))
        await tryProgram(["crictl", "stopp", ...sandboxes]);
      return "the kubelet has not stopped the pod";
    },
    STOP_SECONDS,
    report,
  );
}

/** `flags` are the member's. Resolves when `isRunning` is true. */
export async function startPod(
  { manifest, aside }: Pod,
  flags: MemberFlags,
  isRunning: () => Promise<boolean>,
  report: Print,
): Promise<void> {
  // An API server whose only member is down accepts requests and never responds. The kubelet would wait for it for half
  // a minute or more before it starts the pod, but it does not wait for one that refuses connections.
  const servers = (await apiServerFlags(new MachineFiles("")))?.["etcd-servers"]?.split(",");
  if (!(await isRunning()) && servers?.every((url) => isAt(flags, [url]))) await killApiServer(report);
  if (!existsSync(manifest)) move(aside, manifest);
  let hasRestarted = false;
  await waitUntil(
    async (waited) => {
      if (await isRunning()) return undefined;
      if (waited > KUBELET_MILLIS && !hasRestarted) {
        hasRestarted = true;
        await restartKubelet(report);
      }
      return "the kubelet has not started the pod, or its container exits at once";
    },
    START_SECONDS,
    report,
  );
}

/** It has no state to save, and after SIGTERM it would serve stale lists for half a minute. The kubelet restarts it. */
export async function killApiServer(report: Print): Promise<void> {
  const running = (): number[] =>
    nodeProcesses(
      (words) =>
        basename(words[0]!) === "kube-apiserver" && words.some((word) => word.includes("=/etc/kubernetes/")),
    );
  const old = running();
  for (const pid of old) signal(pid, "SIGKILL");
  const left = async (): Promise<string | undefined> =>
    running().some((pid) => old.includes(pid)) ? "the API server has not exited" : undefined;
  await waitUntil(left, STOP_SECONDS, report);
  if (old.length > 0) report("Stopped this node's API server. The kubelet starts it again.");
}

/** The kubelet backs off from a crashing container for up to five minutes. A new one does not remember the crashes. */
export async function restartKubelet(report: Print): Promise<void> {
  const outcome = await tryProgram(["systemctl", "restart", "kubelet.service"]);
  report(
    outcome.ok
      ? "Restarted the kubelet, to end its back-off. Running containers are not affected."
      : outcome.problem,
  );
}

/** The ids of the sandboxes of etcd's static pod. Undefined if crictl cannot tell. */
async function readySandboxes(): Promise<string[] | undefined> {
  const labels = ["--label=component=etcd", "--label=tier=control-plane", "--namespace=^kube-system$"];
  const outcome = await tryProgram(["crictl", "pods", "--quiet", "--state=ready", ...labels]);
  return outcome.ok ? outcome.output.split("\n").filter(Boolean) : undefined;
}

function move(from: string, to: string): void {
  fileCall("rename", from, () => renameSync(from, to));
  // Otherwise a power loss could bring the manifest back, and the kubelet would start a member that must stay stopped.
  for (const path of [dirname(to), dirname(from)])
    fileCall("fsync", path, () => fsyncDirectoryBlocking(path));
}

/** Returns `path` with the first numbered suffix that does not exist. */
export function unusedName(path: string): string {
  for (let n = 1; ; n++) if (!existsSync(`${path}.~${n}~`)) return `${path}.~${n}~`;
}
