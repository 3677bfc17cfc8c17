// Free ports on loopback, chosen once per lab and remembered in its state.
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { createServer, type Server } from "node:net";

/**
 * Below the ephemeral ports of Linux, macOS and Windows. The kernel could give one of those to any other socket before
 * the member binds it, or while the member is stopped.
 */
const [PORT_MIN, PORT_END] = [11_000, 20_000];
const ATTEMPTS_MAX = 100;

async function holdFreePort(probe: Server): Promise<number> {
  for (let attempt = 1; ; attempt++) {
    const port = randomInt(PORT_MIN, PORT_END);
    try {
      await once(probe.listen(port, "127.0.0.1"), "listening");
      return port;
    } catch (error) {
      if (attempt === ATTEMPTS_MAX) throw error;
    }
  }
}

/**
 * Returns `count` different free ports. All are held open until the last one is found, so that none is
 * returned twice.
 */
export async function freePorts(count: number): Promise<number[]> {
  const probes = Array.from({ length: count }, () => createServer());
  try {
    return await Promise.all(probes.map(holdFreePort));
  } finally {
    await Promise.all(probes.map((probe) => new Promise((resolve) => probe.close(resolve))));
  }
}
