// Free ports on loopback, chosen once per lab and remembered in its state.
import { createServer } from "node:net";

/**
 * Returns `count` different free ports. All are held open until the last one is found, so that none is
 * returned twice.
 */
export async function freePorts(count: number): Promise<number[]> {
  const probes = Array.from({ length: count }, () => createServer());
  try {
    return await Promise.all(
      probes.map(
        (probe) =>
          new Promise<number>((resolve, reject) => {
            probe.once("error", reject);
            probe.listen(0, "127.0.0.1", () => {
              const address = probe.address();
              if (address !== null && typeof address === "object") resolve(address.port);
            });
          }),
      ),
    );
  } finally {
    await Promise.all(probes.map((probe) => new Promise((resolve) => probe.close(resolve))));
  }
}
