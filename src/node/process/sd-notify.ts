// Notifies systemd that the server is ready (Type=notify). The protocol is a datagram to the unix socket in
// NOTIFY_SOCKET. Node cannot send such datagrams, so systemd-notify is run. The message then comes from a child
// process, so a unit of an unprivileged user needs NotifyAccess=all (or exec).

import type { Logger } from "../../ports/logger.ts";
import { spawn } from "../programs.ts";

/** Timeout of systemd-notify. */
const TOOL_MILLIS_MAX = 5000;

/** If NOTIFY_SOCKET is not set, nothing is sent, and success is logged as in etcd. */
export function notifySystemd(logger: Logger, environment: NodeJS.ProcessEnv = process.env): void {
  logger.info("notifying init daemon");
  const socket = environment["NOTIFY_SOCKET"];
  if (socket === undefined || socket === "") {
    logger.info("successfully notified init daemon");
    return;
  }
  const failed = (error: string): void => logger.error("failed to notify systemd for readiness", { error });
  try {
    spawn("systemd-notify", ["--ready"], { env: environment, stdio: "ignore", timeout: TOOL_MILLIS_MAX })
      .on("error", (error) => failed(error.message))
      .on("exit", (code, signal) => {
        if (code === 0) logger.info("successfully notified init daemon");
        else failed(`systemd-notify: ${signal ?? `exit code ${code}`}`);
      })
      .unref();
  } catch (error) {
    // Node throws some errors of a spawn, such as a sandbox's EPERM, and emits the others.
    failed((error as Error).message);
  }
}
