// Checks the rig of kubeadm nodes itself: each fault really happens, and a killed runner leaves nothing on the host.
import { spawn } from "node:child_process";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { type Case, check, equal, match, type Suite } from "../../../test/framework/case.ts";
import { NODES } from "../../../test/framework/needs.ts";
import { nodeCase } from "../../../test/framework/nodes/node-case.ts";
import { Nodes } from "../../../test/framework/nodes/nodes.ts";
import { makeRunDir, projectRoot } from "../../../test/framework/paths.ts";
import { killOnExit } from "../../../test/framework/process/children.ts";
import { mustRun } from "../../../test/framework/process/command.ts";
import { linuxReleaseDir } from "../../../test/framework/process/release.ts";
import { until } from "../../../test/framework/until.ts";

/** The settings that the kubelet, systemd and the nodes' network would change if they could. */
const SYSCTLS = [
  ...["vm/overcommit_memory", "kernel/panic", "kernel/panic_on_oops", "kernel/keys/root_maxkeys"],
  ...["kernel/hostname", "kernel/core_pattern", "fs/file-max", "fs/nr_open", "net/ipv4/ip_forward"],
];

async function faults(nodes: Nodes): Promise<void> {
  await nodes.on(
    "cp2",
    "systemd-run --quiet --unit=probe etcd --listen-metrics-urls=http://0.0.0.0:2381 --data-dir=/var/lib/probe",
  );
  const reach = (): string => `curl -fsS --max-time 3 http://${nodes.address("cp2")}:2381/livez`;
  await nodes.until("cp1", reach());
  await nodes.partition("cp2");
  check((await nodes.try("cp1", reach())).code !== 0, "a partitioned node was reached");
  await nodes.heal("cp2");
  await nodes.until("cp1", reach());

  const write = "head -c 65536 /dev/zero > /var/lib/file";
  await nodes.fillDisk("cp1");
  match((await nodes.try("cp1", write)).stderr, /No space left/, "a write to a full disk");
  await nodes.freeDisk("cp1");
  await nodes.on("cp1", write);

  await nodes.changeAddress("cp2", "10.77.0.12");
  equal(await nodes.on("cp2", "hostname -I | cut -d ' ' -f 1"), "10.77.0.12", "the new address");
  check((await nodes.try("cp2", "pgrep -x etcd")).code !== 0, "a process survived the reboot");
  await nodes.on("cp2", "test -d /var/lib/probe/member; crictl pull registry.k8s.io/pause:3.10.1");
}

async function hostState(): Promise<unknown> {
  const files = ["/proc/self/mounts", "/proc/cgroups", ...SYSCTLS.map((name) => `/proc/sys/${name}`)];
  const [mounts, cgroups, ...sysctls] = files.map((file) => readFileSync(file, "utf8"));
  // Only the first two columns: a controller, and the hierarchy that it is attached to.
  const hierarchies = cgroups!.split("\n").map((line) => line.split("\t", 2));
  return { mounts, hierarchies, sysctls, links: readdirSync("/sys/class/net") };
}

async function killRunner(): Promise<void> {
  const dir = join(makeRunDir("killed"), "rig");
  const before = await hostState();
  const args = ["up", dir, "--nodes=1", `--release=${await linuxReleaseDir()}`];
  const runner = spawn(process.execPath, [join(projectRoot, "dist/test/framework/nodes/main.js"), ...args]);
  killOnExit(runner);
  let output = "";
  for (const stream of [runner.stdout, runner.stderr]) stream.on("data", (chunk) => (output += chunk));
  await until(() => output.includes("up after"), { what: "a cluster", logs: () => output }, 900_000, 500);
  await new Nodes(dir).on("cp1", "kubectl get node cp1");
  equal(await hostState(), before, "the host while a node runs");

  const cgroups = readFileSync(join(dir, "cp1/cgroups"), "utf8").trim().split("\n");
  const hub = `/proc/${readFileSync(join(dir, "pid"), "utf8").trim()}`;
  const hasLoopDevice = async (): Promise<boolean> =>
    (await mustRun(["losetup", "--list"])).includes("/rig/cp1/disk");
  check(await hasLoopDevice(), "the node has no loop device");
  runner.kill("SIGKILL");
  await until(() => !existsSync(dir), "the removal of the rig's directory", 300_000);
  equal(cgroups.filter(existsSync), [], "what is left of the cgroups");
  // The hub removes the directory, so it exits later.
  await until(() => !existsSync(hub), "the exit of the hub");
  await until(async () => !(await hasLoopDevice()), "the release of the loop device", 120_000, 200);
  equal(await hostState(), before, "the host after the rig");
}

export const suite: Suite = { schedule: "weekly/kubeadm", covers: ["test/framework/nodes/"] };
export const cases: readonly Case[] = [
  nodeCase({
    name: "the rig partitions a node, fills its disk, and changes its address",
    count: 2,
    run: faults,
  }),
  {
    name: "nodes: the rig leaves the host unchanged, also when its runner is killed",
    limitMs: 1_800_000,
    alone: true,
    longOnly: true,
    needs: NODES,
    run: killRunner,
  },
];
