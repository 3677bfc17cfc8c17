// Judges a procedure that must keep the cluster serving. It writes all the time, and at each stop of a member asks the
// other two whether they serve. It never uses the commands' own checks.
import { setTimeout as delay } from "node:timers/promises";
import { utf8FromBytes } from "../../src/base/bytes.ts";
import { ServiceClient } from "../../src/client/services/service-client.ts";
import { check, equal } from "../../test/framework/case.ts";
import type { Site } from "./site.ts";

const PAUSE_MILLIS = 50;

/** Returns a sentence with the figures. */
export async function underLoad(site: Site, body: () => Promise<void>): Promise<string> {
  const client = new ServiceClient({ endpoints: site.nodes.map(({ url }) => url) });
  const prefix = `load/${Date.now()}/`;
  const acknowledged: string[] = [];
  const faults: string[] = [];
  const stopping = new Set<string>();
  let [isOver, stops, longestMillis] = [false, 0, 0];
  site.onStop = async (node) => {
    stops++;
    stopping.add(node.name);
    for (const other of site.nodes.filter((one) => one !== node))
      if (!(await site.serves(other)) || stopping.has(other.name))
        faults.push(`${node.name} was stopped while ${other.name} did not serve`);
    stopping.delete(node.name);
  };
  const write = async (): Promise<void> => {
    for (let [count, last] = [0, performance.now()]; !isOver; await delay(PAUSE_MILLIS)) {
      const key = `${prefix}${count++}`;
      if (!(await client.kv.put(key, "", { timeoutMillis: 2000 }).catch(() => undefined))) continue;
      acknowledged.push(key);
      longestMillis = Math.max(longestMillis, performance.now() - last);
      last = performance.now();
    }
  };
  const writing = write();
  try {
    await body();
  } finally {
    isOver = true;
    await writing;
    client.close();
    site.onStop = async () => {};
  }
  equal(faults, [], "the stops that ended the quorum");
  check(acknowledged.length > 0, "no write was acknowledged");
  for (const node of site.nodes) {
    const { kvs } = await node.client.kv.get(prefix, { prefix: true, keysOnly: true });
    const stored = new Set(kvs.map(({ key }) => utf8FromBytes(key)));
    equal(
      acknowledged.filter((key) => !stored.has(key)),
      [],
      `the writes that ${node.name} has lost`,
    );
  }
  return `${stops} stops, none of ${acknowledged.length} writes lost, longest pause ${(longestMillis / 1000).toFixed(1)} s`;
}
