// Starts the tasks of the network rig, each in a sandbox that no packet can leave.
import { type PeerName, peer } from "../../test/framework/peers/go-programs.ts";
import { runTask } from "../../test/framework/process/sandbox.ts";
import type { Tasks } from "./tasks.ts";

const PROGRAMS: Record<keyof Tasks, readonly PeerName[]> = {
  playScenario: ["history"],
  interruptKubernetes: ["certificates", "kube-apiserver"],
  measureDistances: ["kubeload"],
};

/** Throws with the task's output if it fails. */
export async function onNetwork<Name extends keyof Tasks>(
  name: Name,
  argument: Parameters<Tasks[Name]>[0],
): Promise<Awaited<ReturnType<Tasks[Name]>>> {
  for (const program of ["network", "etcdctl", ...PROGRAMS[name]] as const) await peer(program);
  return runTask<Awaited<ReturnType<Tasks[Name]>>>("dist/interop/networks/tasks.js", name, argument, {
    env: { NO_PROXY: "*", no_proxy: "*" },
  });
}
