// The server's entry point: builds a configuration from flags, environment and configuration file, and starts a server
// with it. `etcd gateway` and `etcd grpc-proxy` start a proxy instead.

import { isAbsolute } from "node:path";
import { configureProcess } from "./config/process.ts";
import { readProcessMemory } from "./node/host/memory-limit.ts";
import { unlessRefused } from "./node/host/unless-refused.ts";
import type { NodeLogger } from "./node/logger/logger.ts";
import { openSink } from "./node/logger/sinks.ts";
import { keepMemoryOutOfCores } from "./node/process/core-dumps.ts";
import { memberBufferCollector } from "./node/process/dead-buffers.ts";
import { byteProblem, givenArguments, givenVariable } from "./node/process/given-bytes.ts";
import { writeHeapSnapshot } from "./node/process/heap-snapshot.ts";
import { nameProcess } from "./node/process/process-name.ts";
import { notifySystemd } from "./node/process/sd-notify.ts";
import { handleSignals, handleUncaught } from "./node/process/signals.ts";
import { allowLeavingDeletedDirectory } from "./node/process/thread.ts";
import { reportUnexpected } from "./node/process/unexpected.ts";
import { tuneEngine } from "./node/process/v8-flags.ts";
import type { Server } from "./server/embed/running-server.ts";
import { startServer } from "./server/embed/server.ts";
import { withAdvice } from "./server/embed/start-advice.ts";
import { StartError } from "./server/embed/start-error.ts";
import { isInteractive, welcomeText } from "./server/embed/welcome.ts";

/** The server is bundled as a script, which cannot await at its top level. */
export const started: Promise<void> = main();

async function main(): Promise<void> {
  tuneEngine(readProcessMemory().limitBytes);
  reportUnexpected("etcd");
  const args = [process.argv[1] ?? "etcd", ...process.argv.slice(2)];
  keepMemoryOutOfCores();
  refuseUndecoded(args);
  if (args[1] !== "gateway" && args[1] !== "grpc-proxy") return await serve(args);
  // The proxy code is loaded only for the proxy commands, because a member does not need it.
  const { runProxyCommand } = await import("./server/proxy/command.ts");
  nameProcess(args);
  await runProxyCommand(args.slice(1));
}

/** With replaced bytes, --data-dir would name another directory than it does for etcd, and a new cluster would start there. */
function refuseUndecoded(args: readonly string[]): void {
  const variables = Object.keys(process.env).filter((name) => name.startsWith("ETCD_"));
  const problem = [
    ...givenArguments(args.slice(1)).map((arg, at) => byteProblem(`argument ${at + 1}`, arg)),
    ...variables.map((name) => byteProblem(name, givenVariable(name))),
  ].find((each) => each !== undefined);
  if (problem === undefined) return;
  process.stderr.write(`${problem}\n`);
  process.exit(2);
}

async function serve(args: readonly string[]): Promise<void> {
  const { config, logger } = configureProcess(args);
  nameProcess(args);
  handleUncaught(logger);
  if ([config.dataDir, config.walDir || "/"].every(isAbsolute)) allowLeavingDeletedDirectory();
  // Debug logging is toggled by a signal, not over HTTP, so that a client cannot fill the disk with log lines.
  process.on("SIGUSR2", () => logger.toggleDebug());
  const heapFile = process.env["CAIRN_HEAP_SNAPSHOT_FILE"];
  if (heapFile) process.on("SIGUSR1", () => void writeHeapSnapshot(heapFile, logger));
  try {
    const server = await startServer(config, logger, args, memberBufferCollector(readProcessMemory()));
    handleSignals(logger, () => server.close());
    // As in etcd, a member that was removed from its cluster exits with code 0, so that its supervisor does not
    // restart it.
    void server.removed.then(() => endRemoved(server, logger));
    notifySystemd(logger);
    const surroundings = {
      program: process.argv[1] ?? "",
      isTerminal: process.stdout.isTTY === true,
      npmScript: process.env["npm_lifecycle_event"],
    };
    if (isInteractive(config, surroundings)) {
      await logger.flush();
      // process.stdout would block this thread on a terminal that is stopped with Ctrl-S.
      openSink("stdout", undefined).write(welcomeText(config, unlessRefused(process.cwd) ?? "/"));
    }
  } catch (error) {
    if (!(error instanceof StartError)) throw error;
    logger.fatal(error.message, withAdvice(error.fields, config));
  }
}

async function endRemoved(server: Server, logger: NodeLogger): Promise<void> {
  await server.close();
  await logger.flush();
  process.exit(0);
}
