// The real member processes that the fuzzer talks to: one or three, whose data survives their restarts. Every
// check throws an error with the reason.

import { decodeHashKVResponse, decodeRangeResponse } from "../../../src/wire/generated/etcdserverpb.ts";
import { Cluster } from "../../../test/framework/cluster.ts";
import { callOnce } from "../../../test/framework/load/closed-loop.ts";
import { numberField } from "../../../test/framework/load/protobuf.ts";
import { paths, range } from "../../../test/framework/load/requests.ts";
import { makeRunDir, removeRunDir } from "../../../test/framework/paths.ts";
import { memoryMb } from "../../../test/framework/process/process-usage.ts";
import type { Server, ServerCommand } from "../../../test/framework/server.ts";

/**
 * The peak memory that a member may need, whatever clients send. It normally needs about 100 MiB, and up to
 * 180 during fuzzing.
 */
export const MEMORY_MIB_MAX = 512;
/** Generous, so that a busy host does not fail the run. */
const START_MILLIS_MAX = 120_000;
const HASH_KV = "/etcdserverpb.Maintenance/HashKV";

export class Members {
  readonly #directory: string;
  readonly #cluster: Cluster;

  private constructor(directory: string, cluster: Cluster) {
    this.#directory = directory;
    this.#cluster = cluster;
  }

  static async start(command: ServerCommand, count: number): Promise<Members> {
    const directory = makeRunDir("fuzz");
    const commands = Array<ServerCommand>(count).fill(command);
    return new Members(directory, await Cluster.start(directory, commands, { logLevel: "error" }));
  }

  get servers(): readonly Server[] {
    return this.#cluster.members.map(({ server }) => server);
  }

  async remove(): Promise<void> {
    await Promise.all(this.servers.map((server) => server.kill()));
    removeRunDir(this.#directory);
  }

  /** The highest peak memory of any member since its start. */
  get peakMib(): number {
    return Math.max(...this.servers.map(({ pid }) => memoryMb(pid, "VmHWM")));
  }

  /** Checks that all members run, respond, and have stayed within the memory limit. */
  async check(): Promise<void> {
    for (const server of this.servers) {
      if (!server.running) throw new Error(`a member exited\n${lastLines(server)}`);
      if (!(await responses(server))) throw new Error(`a member does not respond\n${lastLines(server)}`);
    }
    const peak = this.peakMib;
    if (peak > MEMORY_MIB_MAX) throw new Error(`a member used ${peak.toFixed(0)} MiB`);
  }

  /** Kills all members and restarts them with their data. Each must serve the same data as before. */
  async restart(): Promise<void> {
    const revision = await revisionOf(this.servers[0]!);
    const before = await this.#hashes(revision);
    await Promise.all(this.servers.map((server) => server.kill()));
    for (const server of this.servers) server.spawn();
    for (const server of this.servers) await server.waitReady(START_MILLIS_MAX);
    const after = await this.#hashes(revision);
    if (new Set([...before, ...after]).size !== 1)
      throw new Error(
        `HashKV at revision ${revision}: ${before.join(", ")}, after the restart ${after.join(", ")}`,
      );
  }

  async #hashes(revision: number): Promise<string[]> {
    const hashes: string[] = [];
    for (const server of this.servers) {
      // A linearizable read: after it, this member has applied what the others have.
      await revisionOf(server);
      const response = decodeHashKVResponse(await call(server, HASH_KV, numberField(1, revision)));
      hashes.push(`${response.hash.toString(16)} from ${response.compactRevision}`);
    }
    return hashes;
  }
}

function call(server: Server, path: string, request: Buffer): Promise<Buffer> {
  return callOnce({ host: "127.0.0.1", port: server.clientPort }, path, request);
}

async function revisionOf(server: Server): Promise<number> {
  const response = decodeRangeResponse(await call(server, paths.range, range(Buffer.from("bystander"))));
  return response.header?.revision ?? 0;
}

/** Tries several times, because the member may still be busy with the last client's requests. */
async function responses(server: Server): Promise<boolean> {
  for (let tries = 0; tries < 6; tries++) if ((await server.httpStatus("/health")) === 200) return true;
  return false;
}

function lastLines(server: Server): string {
  return server.log().trimEnd().split("\n").slice(-4).join("\n").slice(-4000);
}
