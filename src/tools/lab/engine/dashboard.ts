// Runs `cairn dashboard` for a lab. The command runs in the lab's network, where the members have their addresses, and
// serves a socket that was opened on the host's loopback. Nothing else connects the two networks.

import { once } from "node:events";
import { createServer } from "node:net";
import { ownCommand } from "../../../node/process/own-files.ts";
import { isRunning } from "../../../node/process/process-mark.ts";
import { spawn } from "../../../node/programs.ts";
import { MEMBER_NAMES, paths } from "../../lab-state/layout.ts";
import { IDLE_MILLIS, markUsed } from "./idle.ts";
import type { Lab } from "./lab.ts";
import { onRouter, SYSTEM_PATH } from "./namespaces.ts";

const LAB_POLL_MILLIS = 1000;
/** A dashboard keeps the lab's clients running for this long. After that it has probably been forgotten. */
const WATCHED_MILLIS = 3_600_000;

/** Resolves with the exit code when the command is interrupted or the lab stops. */
export async function serveDashboard(lab: Lab): Promise<number> {
  const { isIsolated, tls, processes } = lab.state;
  const supervisor = processes[0]!;
  const { pki } = paths(lab.directory);
  const [command, ...args] = [
    ...(isIsolated ? onRouter(supervisor.pid) : []),
    ...[...ownCommand("cairn"), "dashboard", "--listen=parent"],
    `--cluster=lab=${MEMBER_NAMES.map((name) => lab.endpoint(name))}`,
    ...(tls ? [`--cacert=${pki}/ca.crt`, `--cert=${pki}/client.crt`, `--key=${pki}/client.key`] : []),
  ];
  const listener = createServer().listen(0, "127.0.0.1").unref();
  await once(listener, "listening");
  // The host's ETCDCTL_* variables and proxies are meant for other clusters.
  const child = spawn(command!, args, {
    env: { PATH: SYSTEM_PATH },
    stdio: ["ignore", "inherit", "inherit", "ipc"],
  });
  child.send("listener", listener, () => listener.close());
  const stop = (): void => void (child.connected && child.disconnect());
  process.on("SIGINT", stop).on("SIGTERM", stop);
  setInterval(() => isRunning(supervisor) || stop(), LAB_POLL_MILLIS).unref();
  const end = performance.now() + WATCHED_MILLIS;
  const keepAwake = (): void =>
    void (performance.now() < end && isRunning(supervisor) && markUsed(lab.directory));
  setInterval(keepAwake, IDLE_MILLIS / 4).unref();
  const [code] = await once(child, "exit");
  return code ?? 1;
}
