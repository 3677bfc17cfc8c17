// A private network for one cluster, made of Linux network namespaces. Each member has one interface for peers and one
// for clients, so that members can be isolated while clients still reach them. Needs root and iproute2. It does not
// touch the host's own interfaces, and close() removes it.
import { errorText } from "../../src/base/error-text.ts";
import { peer } from "./peers/go-programs.ts";
import { mustRun, runCommand } from "./process/command.ts";

const PEERS = "10.77.1";
const CLIENTS = "10.77.2";

export interface NetworkNamespace {
  /** The command prefix that runs a program in this namespace. */
  readonly exec: readonly string[];
  readonly peerHost: string;
  /** A DNS name of `peerHost`, which is advertised instead of it. */
  readonly peerName?: string;
  readonly clientHost: string;
}

let networks = 0;

export class Network {
  readonly #prefix = `cairn-${process.pid}-${++networks}`;
  readonly #spaces: string[] = [];
  #members = 0;

  /** Creates an empty network: a hub with two bridges. Clients run in the hub. */
  static async create(): Promise<Network> {
    const network = new Network();
    try {
      const hub = await network.#space("hub");
      for (const bridge of ["peers", "clients"]) {
        await mustRun(["ip", "-n", hub, "link", "add", bridge, "type", "bridge"]);
        await mustRun(["ip", "-n", hub, "link", "set", bridge, "up"]);
      }
      await mustRun(["ip", "-n", hub, "addr", "add", `${CLIENTS}.254/24`, "dev", "clients"]);
      await mustRun(["ip", "-n", hub, "link", "set", "lo", "up"]);
    } catch (error) {
      await network.close();
      const why = errorText(error);
      throw new Error(`cannot create a network namespace (this needs root and iproute2): ${why}`);
    }
    return network;
  }

  /** The command prefix that runs a client in the hub. */
  get exec(): readonly string[] {
    return ["ip", "netns", "exec", this.#hub];
  }

  async add(): Promise<NetworkNamespace> {
    const number = ++this.#members;
    const space = await this.#space(`m${number}`);
    await mustRun(["ip", "-n", space, "link", "set", "lo", "up"]);
    for (const [bridge, net, device] of [
      ["peers", PEERS, `p${number}`],
      ["clients", CLIENTS, `c${number}`],
    ] as const) {
      await mustRun([
        "ip",
        "-n",
        this.#hub,
        "link",
        "add",
        device,
        "type",
        "veth",
        "peer",
        "name",
        bridge,
        "netns",
        space,
      ]);
      await mustRun(["ip", "-n", this.#hub, "link", "set", device, "master", bridge, "up"]);
      await mustRun(["ip", "-n", space, "addr", "add", `${net}.${number}/24`, "dev", bridge]);
      await mustRun(["ip", "-n", space, "link", "set", bridge, "up"]);
    }
    return {
      exec: ["ip", "netns", "exec", space],
      peerHost: `${PEERS}.${number}`,
      clientHost: `${CLIENTS}.${number}`,
    };
  }

  /** Isolates a member (counted from 1) from its peers. Packets are dropped silently. */
  async cut(number: number): Promise<void> {
    await mustRun(["ip", "-n", this.#hub, "link", "set", `p${number}`, "nomaster"]);
  }

  async heal(number: number): Promise<void> {
    await mustRun(["ip", "-n", this.#hub, "link", "set", `p${number}`, "master", "peers"]);
  }

  async close(): Promise<void> {
    for (const space of this.#spaces.splice(0)) await runCommand(["ip", "netns", "del", space]);
  }

  get #hub(): string {
    return this.#spaces[0]!;
  }

  async #space(name: string): Promise<string> {
    const space = `${this.#prefix}-${name}`;
    await mustRun(["ip", "netns", "add", space]);
    this.#spaces.push(space);
    return space;
  }
}

/** Returns whether the server responds to a health request from inside its network. */
export async function isHealthy(exec: readonly string[], clientFlags: readonly string[]): Promise<boolean> {
  const argv = [...exec, await peer("etcdctl"), ...clientFlags, "--command-timeout=2s", "endpoint", "health"];
  return (await runCommand(argv, { timeoutMs: 5_000 })).code === 0;
}
