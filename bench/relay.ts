// Puts a distance between members on loopback, with the relay of interop/go/network. Their clients are not delayed.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { createInterface } from "node:readline";
import { peer } from "../test/framework/peers/go-programs.ts";
import { freePort } from "../test/framework/ports.ts";
import { killOnExit } from "../test/framework/process/children.ts";
import { median } from "../test/framework/statistics.ts";

const ECHOES = 21;

export interface Relay {
  /** Listens on `port`, and returns the port to which it forwards. */
  readonly forward: (port: number) => Promise<number>;
  stop(): void;
}

export async function startRelay(roundTripMs: number): Promise<Relay> {
  // A relay that waits for a CPU adds to the delay. Without root, nice warns and keeps the usual priority.
  const args = ["-n", "-15", await peer("network"), "relay", `${roundTripMs}`];
  const child = spawn("nice", args, { stdio: ["pipe", "pipe", "inherit"] });
  killOnExit(child);
  const responses = createInterface(child.stdout)[Symbol.asyncIterator]();
  const forward = async (port: number): Promise<number> => {
    const target = await freePort();
    child.stdin.write(`${port} ${target}\n`);
    if ((await responses.next()).done) throw new Error("the relay has exited");
    return target;
  };
  return { forward, stop: () => child.kill() };
}

/** The median time of an echo through the relay, in ms. */
export async function measureRoundTrip({ forward }: Relay): Promise<number> {
  const port = await freePort();
  const echo = createServer({ noDelay: true }, (socket) => socket.pipe(socket));
  await once(echo.listen(await forward(port), "127.0.0.1"), "listening");
  const socket = connect({ port, host: "127.0.0.1", noDelay: true });
  const times: number[] = [];
  try {
    while (times.length < ECHOES) {
      const began = performance.now();
      socket.write("x");
      await once(socket, "data", { signal: AbortSignal.timeout(10_000) });
      times.push(performance.now() - began);
    }
    return median(times);
  } finally {
    socket.destroy();
    echo.close();
  }
}
