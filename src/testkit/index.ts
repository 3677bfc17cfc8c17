// The entry `cairnd/testing`: a cluster inside a test, with time that the test advances and faults that it injects.
/**
 * A cluster inside a test. Start with {@link startCairn}.
 * @module cairnd/testing
 */

import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Clients } from "./clients.ts";
import { Cluster } from "./cluster.ts";
import { faultsOf } from "./faults.ts";
import { checkMemberCount, checkOptions, planHosts } from "./plan.ts";
import type { Cairn, CairnOptions } from "./types.ts";

export type { Cairn, CairnMember, CairnOptions, Faults, RefuseWritesOptions } from "./types.ts";

/**
 * Starts a cluster in this process, on free loopback ports, and resolves when it accepts writes. Rejects if
 * an option or a flag is invalid, or if `dataDir` cannot be used; nothing is left open then.
 * @example
 * ```ts
 * import assert from "node:assert/strict";
 * import { startCairn } from "cairnd/testing";
 *
 * const cairn = await startCairn();
 * const client = cairn.client();
 * await client.put("greeting", "hello");
 * assert.equal(await client.get("greeting").text(), "hello");
 * await cairn.close();
 * ```
 */
export async function startCairn(options: CairnOptions = {}): Promise<Cairn> {
  checkOptions(options);
  const { storage, dataDir, time } = options;
  if (dataDir !== undefined) await checkMemberCount(dataDir, options.members);
  const temporary =
    storage === "disk" && dataDir === undefined ? await mkdtemp(join(tmpdir(), "cairn-test-")) : undefined;
  const cluster = new Cluster(planHosts(options, dataDir ?? temporary), time !== "manual");
  const release = async (): Promise<void> => {
    await cluster.close();
    if (temporary !== undefined) await rm(temporary, { recursive: true, force: true });
  };
  try {
    await cluster.start();
  } catch (error) {
    await release();
    throw error;
  }
  return publicCluster(cluster, release);
}

function publicCluster(cluster: Cluster, release: () => Promise<void>): Cairn {
  const clients = new Clients(cluster);
  const faults = faultsOf(cluster, clients);
  const endpoints = cluster.members.map(({ endpoint }) => endpoint);
  const closeAll = async (): Promise<void> => {
    faults.heal();
    await clients.close();
    await release();
    if (cluster.failure !== undefined) throw cluster.failure;
  };
  let closing: Promise<void> | undefined;
  const close = (): Promise<void> => {
    closing ??= closeAll();
    return closing;
  };
  return {
    endpoints,
    endpoint: endpoints[0]!,
    members: cluster.members,
    faults,
    clock: clients.clock,
    client: (options) => clients.create(options),
    leader: () => cluster.leader(),
    advance: (millis) => cluster.advance(millis),
    simulate: (millis) => cluster.simulate(millis),
    close,
    [Symbol.asyncDispose]: close,
  };
}
