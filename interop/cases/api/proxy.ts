// Runs `etcd gateway start` or `etcd grpc-proxy start` in front of a cluster, and stops it after the test.
import { spawn } from "node:child_process";
import { errorText } from "../../../src/base/error-text.ts";
import { freePort } from "../../../test/framework/ports.ts";
import { killOnExit } from "../../../test/framework/process/children.ts";
import { tail } from "../../../test/framework/process/command.ts";
import type { ServerCommand } from "../../../test/framework/server.ts";

export type ProxyKind = "gateway" | "grpc-proxy";

/** The log line after which a proxy accepts clients. */
const READY: Readonly<Record<ProxyKind, string>> = {
  gateway: "successfully notified init daemon",
  "grpc-proxy": "started gRPC proxy",
};
const READY_MILLIS_MAX = 60_000;

export type ProxyOptions = {
  readonly kind: ProxyKind;
  readonly endpoints: string;
  /** ADDRESS stands for the proxy's own address. */
  readonly flags?: readonly string[];
};

/** Runs `body` with the address of a new proxy. */
export async function withProxy(
  command: ServerCommand,
  { kind, endpoints, flags = [] }: ProxyOptions,
  body: (address: string) => Promise<void>,
): Promise<void> {
  const address = `127.0.0.1:${await freePort()}`;
  const args = [kind, "start", "--listen-addr", address, "--endpoints", endpoints];
  args.push(...flags.map((flag) => flag.replace("ADDRESS", address)));
  const child = spawn(command.argv[0]!, [...command.argv.slice(1), ...args], {
    stdio: ["ignore", "pipe", "pipe"],
  });
  killOnExit(child);
  let log = "";
  const ready = new Promise<void>((resolve, reject) => {
    const timer = setTimeout(() => reject(new Error("the proxy is not ready")), READY_MILLIS_MAX);
    const collect = (chunk: Buffer): void => {
      log += chunk.toString("utf8");
      if (!log.includes(READY[kind])) return;
      clearTimeout(timer);
      resolve();
    };
    child.stdout.on("data", collect);
    child.stderr.on("data", collect);
    child.once("exit", (code) => reject(new Error(`the proxy exited with code ${code}`)));
  });
  try {
    await ready;
    await body(address);
  } catch (error) {
    throw new Error(`${errorText(error)}\nlog of the proxy:\n${tail(log)}`);
  } finally {
    const ended = new Promise((resolve) => child.once("exit", resolve));
    if (child.exitCode === null && child.signalCode === null && child.kill()) await ended;
  }
}
