// Keeps a rig of kubeadm nodes running for work by hand, and operates on it from other shells. See USAGE.
import { spawnSync } from "node:child_process";
import { existsSync, mkdirSync, realpathSync } from "node:fs";
import { join, resolve } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { errorText } from "../../../src/base/error-text.ts";
import { readCommandLine } from "../command-line.ts";
import { NODES, requireNeeds } from "../needs.ts";
import { projectRoot } from "../paths.ts";
import { linuxReleaseDir } from "../process/release.ts";
import { runProgram } from "../process/run-program.ts";
import { until } from "../until.ts";
import { INSTALLATIONS, install } from "./installations.ts";
import {
  checkCluster,
  describeNodes,
  formCluster,
  installAddons,
  SERVERS,
  type ServerName,
} from "./kubeadm.ts";
import { NODE_NAMES, type NodeName } from "./layout.ts";
import { Nodes } from "./nodes.ts";
import { CAIRN_REPOSITORY, CAIRN_TAG } from "./software.ts";

const USAGE = `node dist/test/framework/nodes/main.js COMMAND DIR ...

  up DIR                    boots the nodes cp1, cp2 and cp3 in a new directory, forms a cluster, and keeps running
    --server NAME           ${Object.keys(SERVERS).join(", ")}, or none to only boot the nodes (cairn)
    --installation NAME     instead of --server, behind HAProxy and keepalived: ${INSTALLATIONS.join(", ")}
    --nodes N               the number of nodes, up to ${NODE_NAMES.length} (3)
    --release DIR           uses the files of an earlier \`npm run release\` instead of building them
    --minutes N             removes the rig after this time (120)
  down DIR                  removes the rig, as does any end of \`up\`

  on DIR NODE SCRIPT        runs a bash script on the node, as root
  check DIR                 checks that Kubernetes works through every running node
  status DIR                shows the containers and the last log lines of every running node
  addons DIR                installs kube-proxy and CoreDNS

  link DIR                  makes cairn, etcdctl and etcdutl on the nodes run this checkout's current build
  release DIR               builds this checkout's executable and image, and installs them. A member runs the new
                            image after its next restart

  off|boot DIR NODE         powers a node off, or on again
  partition|heal DIR NODE   disconnects a node from the network, or connects it again
  fill|free DIR NODE        fills a node's disk, or frees it again
  address DIR NODE ADDRESS  reboots a node with another address of 10.77.0.0/24`;

const { values, positionals } = readCommandLine(USAGE, {
  allowPositionals: true,
  options: {
    server: { type: "string", default: "cairn" },
    installation: { type: "string" },
    nodes: { type: "string", default: "3" },
    release: { type: "string" },
    minutes: { type: "string", default: "120" },
  },
});
const [command = "", path, name, argument] = positionals;
/** `down` creates this file, because only the process of `up` can end the rig. */
const STOP_FILE = "stop";

async function up(dir: string): Promise<void> {
  const { server } = values;
  if (server !== "none" && !(server in SERVERS)) throw new Error(`there is no server ${server}`);
  const installation = INSTALLATIONS.find((name) => name === values.installation);
  if (installation !== values.installation)
    throw new Error(`there is no installation ${values.installation}`);
  await requireNeeds(NODES);
  const release = resolve(values.release ?? (await linuxReleaseDir()));
  mkdirSync(dir);
  await Nodes.run({ dir, count: Number(values.nodes), release }, async (nodes) => {
    console.log(`booted ${nodes.names.join(", ")} after ${process.uptime().toFixed(0)} s`);
    // The nodes of a cluster that failed to form are kept for inspection.
    const forming =
      installation !== undefined
        ? install(nodes, installation)
        : server === "none"
          ? undefined
          : formCluster(nodes, server as ServerName);
    await forming?.catch((error) => console.error(errorText(error)));
    console.log(`up after ${process.uptime().toFixed(0)} s`);
    while (!existsSync(join(dir, STOP_FILE)) && process.uptime() < Number(values.minutes) * 60)
      await delay(500);
  });
}

async function link(nodes: Nodes): Promise<void> {
  // A node sees the host's root file system at /host.
  const [node, checkout] = [process.execPath, projectRoot].map((file) => `/host${realpathSync(file)}`);
  const input = `#!/bin/sh\nexec '${node}' '${checkout}/bin/'"\${0##*/}" "$@"\n`;
  for (const name of nodes.running)
    await nodes.on(name, "cat | install -m 755 /dev/stdin /opt/cairn/bin/cairn; cairn --version", { input });
}

async function release(nodes: Nodes): Promise<void> {
  await nodes.installRelease(await linuxReleaseDir());
  for (const node of nodes.running) await nodes.on(node, `crictl pull ${CAIRN_REPOSITORY}/etcd:${CAIRN_TAG}`);
}

function on(nodes: Nodes, node: NodeName, script: string): void {
  const [program, ...args] = nodes.argv(node, script, Number(values.minutes) * 60);
  process.exitCode = spawnSync(program!, args, { stdio: "inherit" }).status ?? 1;
}

async function operate(nodes: Nodes): Promise<unknown> {
  if (!existsSync(join(nodes.dir, "pid"))) throw new Error(`no rig is running in ${nodes.dir}`);
  const node = (): NodeName => {
    if (nodes.names.includes(name as NodeName)) return name as NodeName;
    throw new Error(`name one of the nodes ${nodes.names.join(", ")}`);
  };
  const last = (): string => {
    if (argument !== undefined && positionals.length === 4) return argument;
    throw new Error(`${command} takes exactly one argument after the node`);
  };
  const commands: Record<string, () => unknown> = {
    down: async () => {
      mkdirSync(join(nodes.dir, STOP_FILE), { recursive: true });
      await until(() => !existsSync(nodes.dir), "the removal of the rig", 600_000, 200);
    },
    on: () => on(nodes, node(), last()),
    check: async () => console.log(`${await checkCluster(nodes)} is listed on ${nodes.running.join(", ")}`),
    status: async () => console.log(await describeNodes(nodes)),
    addons: () => installAddons(nodes, "cp1"),
    link: () => link(nodes),
    release: () => release(nodes),
    off: () => nodes.off(node()),
    boot: () => nodes.boot(node()),
    partition: () => nodes.partition(node()),
    heal: () => nodes.heal(node()),
    fill: () => nodes.fillDisk(node()),
    free: () => nodes.freeDisk(node()),
    address: () => nodes.changeAddress(node(), last()),
  };
  if (!(command in commands)) throw new Error(`unknown command ${command}\n\n${USAGE}`);
  return await commands[command]!();
}

await runProgram(async () => {
  try {
    if (path === undefined) console.log(USAGE);
    else if (command === "up") await up(resolve(path));
    else await operate(new Nodes(resolve(path)));
  } catch (error) {
    console.error(errorText(error));
    process.exitCode = 1;
  }
});
