// A cluster whose members are joined by the packet switch of interop/go/network, and find each other by name. Member N
// is on host N, and the clients and the name server are on host 0. It must only be used in a sandbox, which removes it.
import { spawn } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { Cluster } from "../../test/framework/cluster.ts";
import type { NetworkNamespace } from "../../test/framework/network.ts";
import { peer } from "../../test/framework/peers/go-programs.ts";
import { mustRun } from "../../test/framework/process/command.ts";
import type { ServerCommand } from "../../test/framework/server.ts";
import { until } from "../../test/framework/until.ts";
import { NameServer } from "./name-server.ts";

/** A link without any of these is perfect. */
export type Quality = {
  /** Each direction adds half of it. */
  readonly rttMillis?: number;
  /** Each packet is delayed by up to this much more. */
  readonly jitterMillis?: number;
  /** The share of the packets that are dropped, from 0 to 1. */
  readonly loss?: number;
  /** The bandwidth, per second. */
  readonly megabits?: number;
};

/** One direction between two hosts. */
export type Link = readonly [from: number, to: number];
/** A directory for all files, and the program of each member. */
export type Site = { readonly dir: string; readonly commands: readonly ServerCommand[] };

export type SwitchedNetwork = {
  readonly cluster: Cluster;
  readonly names: NameServer;
  /** All links between members. */
  readonly mesh: readonly Link[];
  /** Returns the number of packets that these links have dropped since they were last set. */
  set(links: readonly Link[], quality: Quality): Promise<number>;
};

export function bothWays(one: number, other: number): Link[] {
  return [
    [one, other],
    [other, one],
  ];
}

/** Resolves when member 1 leads. All links are still perfect. */
export async function startNetwork(
  { dir, commands }: Site,
  { seed = 1, electionMillis = 1000, hasPeerTls = false } = {},
): Promise<SwitchedNetwork> {
  const set = await startSwitch(commands.length + 1, seed);
  const names = new NameServer();
  await names.listen(await configureHost(0, []), dir);
  const hosts: number[] = [];
  const add = async (): Promise<NetworkNamespace> => {
    const host = hosts.push(hosts.length + 1);
    const [namespace, peerName] = [join(dir, `host${host}`), `m${host}.cluster.test`];
    writeFileSync(namespace, "");
    await mustRun(["unshare", `--net=${namespace}`, "ip", "link", "set", "lo", "up"]);
    await mustRun(["ip", "link", "set", `host${host}`, "netns", namespace]);
    const exec = ["nsenter", `--net=${namespace}`];
    const address = await configureHost(host, exec);
    names.addresses.set(peerName, address);
    return { exec, peerName, peerHost: address, clientHost: address };
  };
  const cluster = await Cluster.start(dir, commands, {
    network: { add, exec: [] },
    firstPort: 2379,
    readyTimeoutMs: 120_000,
    logLevel: "info",
    extra: [`--election-timeout=${electionMillis}`, `--heartbeat-interval=${electionMillis / 10}`],
    ...(hasPeerTls ? { peerTls: () => "auto" } : {}),
  });
  await until(async () => {
    const leader = await cluster.leader();
    if (leader.name !== "m1") await cluster.etcdctlAt(leader, ["move-leader", await cluster.idOf("m1")]);
    return leader.name === "m1";
  }, "m1 to lead");
  const mesh = hosts.flatMap((one) => hosts.slice(one).flatMap((other) => bothWays(one, other)));
  return { cluster, names, mesh, set };
}

async function startSwitch(hosts: number, seed: number): Promise<SwitchedNetwork["set"]> {
  // A switch that waits for a CPU would add a delay that nobody has asked for.
  const args = ["-n", "-15", await peer("network"), "switch", `${hosts}`, `${seed}`];
  const child = spawn("nice", args, { stdio: ["pipe", "pipe", "inherit"] });
  const responses = createInterface(child.stdout)[Symbol.asyncIterator]();
  const set: SwitchedNetwork["set"] = async (links, quality) => {
    child.stdin.write(JSON.stringify({ links, quality }));
    const { done, value } = await responses.next();
    if (done) throw new Error("the packet switch has exited");
    return Number(value);
  };
  await set([], {});
  return set;
}

/** Returns the host's address. CUBIC is Linux's default, and is named so that figures do not depend on the machine. */
async function configureHost(host: number, exec: readonly string[]): Promise<string> {
  const address = `10.78.${host}.1`;
  const input = `link set host${host} up txqueuelen 10000
address add ${address}/32 dev host${host}
route add 10.78.0.0/16 dev host${host} congctl cubic
`;
  await mustRun([...exec, "ip", "-batch", "-"], { input });
  return address;
}
