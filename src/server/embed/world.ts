// Implements the member's ports for production: disk, clock, digests, randomness and passwords. Exits on fatal errors.

import { HeldMemory } from "../../base/held-memory.ts";
import type { Config } from "../../config/config.ts";
import { advice, CannotContinueError } from "../../member/membership/advice.ts";
import type { World } from "../../member/world.ts";
import { passwordThread } from "../../node/auth/password-thread.ts";
import { nodeClock } from "../../node/clock.ts";
import { tryLockDatabase } from "../../node/database-lock.ts";
import { nodeDigest } from "../../node/digest.ts";
import { nodeDisk } from "../../node/disk.ts";
import { hashThread } from "../../node/hash-thread.ts";
import { nodeCpu } from "../../node/host/cpu.ts";
import { readProcessMemory } from "../../node/host/memory-limit.ts";
import type { NodeLogger } from "../../node/logger/logger.ts";
import type { MetricsRegistry } from "../../node/metrics/registry.ts";
import { limitReporter } from "../../node/net/limit-reporter.ts";
import { nodeRandom } from "../../node/random.ts";
import type { SignedTokens } from "../../ports/credentials.ts";
import { DiskError } from "../../ports/disk.ts";
import type { Fields } from "../../ports/logger.ts";
import { CorruptionError, diskStep } from "../../storage/log/errors.ts";
import { ShedCounts } from "../metrics/shed.ts";
import { clientLimits } from "./memory-limit.ts";

/** The exit code of a Go panic. */
const PANIC_EXIT_CODE = 2;

export type NodeWorld = World & { readonly clientMemory: HeldMemory; readonly shedCounts: ShedCounts };

/** `signedTokens` is undefined if --auth-token is `simple`. */
export function nodeWorld(
  config: Config,
  logger: NodeLogger,
  metrics: MetricsRegistry,
  signedTokens: SignedTokens | undefined,
): NodeWorld {
  const report = limitReporter(logger.named("node/net/limit-reporter.ts"), metrics);
  const shedCounts = new ShedCounts();
  return {
    disk: nodeDisk({ flushes: !config.unsafeNoFsync }),
    clock: nodeClock(),
    cpu: nodeCpu(),
    digest: { ...nodeDigest(), sha256Stream: hashThread() },
    random: nodeRandom(),
    passwords: passwordThread(),
    signedTokens,
    logger: logger.named("member/member.ts"),
    raftLogger: logger.named("core/raft/raft.ts", "raft"),
    metrics,
    clientMemory: new HeldMemory(
      clientLimits(readProcessMemory().limitBytes, config.member),
      (limit, remoteAddress, shed) => {
        if (shed !== undefined) shedCounts.add(shed);
        report(limit, remoteAddress, shed);
      },
    ),
    shedCounts,
    lockDatabase: async (path) => tryLockDatabase(path, "shared"),
    onFatal: (error) => {
      if (error instanceof CannotContinueError) cannotContinue(logger, error);
      logger.write("fatal", ...fatalLine(error));
      logger.flushSync();
      process.exit(1);
    },
  };
}

/** The message and fields of the last log line. Only a fault of the log may send the operator to the disk. */
export function fatalLine(error: Error): readonly [string, Fields] {
  if (!(error instanceof DiskError || error instanceof CorruptionError))
    return ["this member cannot continue; exiting", { error: error.message, stacktrace: error.stack }];
  const fields = { error: error.message, ...(error instanceof DiskError ? adviceFor(error) : {}) };
  return ["the log can no longer be trusted; exiting", fields];
}

/** A failed write or fsync may or may not have reached the disk, so none of the affected requests was acknowledged. */
function adviceFor(error: DiskError): Fields {
  const why = `${error.path} could not be written or fsynced; none of that data was acknowledged`;
  return advice(why, [diskStep(error), "restart this member: all acknowledged data is on disk"]);
}

/** Exits like etcd's panic: with the same message and exit code 2. */
function cannotContinue(logger: NodeLogger, error: CannotContinueError): never {
  logger.write("fatal", error.message, error.fields);
  logger.flushSync();
  process.exit(PANIC_EXIT_CODE);
}
