// Fills more files than the cache holds, and then reads old values in every way that a client can: ranges, previous
// values, compares, puts that keep the value, and snapshots.
import { latin1ToBytes } from "../../base/bytes.ts";
import { sleep } from "../../ports/clock.ts";
import { CompareResult, CompareTarget, encodeSnapshotRequest } from "../../wire/generated/etcdserverpb.ts";
import { compare, op, putRequest, rangeRequest, SimClient } from "../client.ts";
import type { Workload } from "../context.ts";

const KEYS = 40;

export const coldValues: Workload = {
  name: "cold-values",
  run: async (sim, random) => {
    const kv = new SimClient(sim, 300);
    const values = new Map<string, string>();
    const write = (key: string, n: number): Promise<unknown> => {
      const value = `v.${n}`.padEnd(random.between(20, random.pick([500, 5000, 12_000])), "~");
      values.set(key, value);
      return kv.put(putRequest(key, value, { prevKv: true }));
    };
    await Promise.all(Array.from({ length: KEYS }, (_, n) => write(`v/${n}`, n)));
    for (let n = KEYS; sim.running; n++) {
      const key = `v/${random.below(KEYS)}`;
      const roll = random.below(40);
      if (roll < 1) await kv.call("Maintenance/Snapshot", encodeSnapshotRequest({}), () => undefined);
      else if (roll < 3) await kv.range(rangeRequest("v/", "v0"));
      else if (roll < 7) await kv.put(putRequest(key, "", { ignoreValue: true }));
      else if (roll < 15) await write(key, n);
      else if (roll < 25) {
        // An equal operand would be stored in the log, and look like another copy of the value.
        const [result, last] = n % 2 === 0 ? [CompareResult.GREATER, "}"] : [CompareResult.LESS, "\x7f"];
        const expected = {
          case: "value",
          value: latin1ToBytes(values.get(key)!.slice(0, -1) + last),
        } as const;
        await kv.txn({
          compare: [compare(key, CompareTarget.VALUE, result, expected)],
          success: ["t/1", "t/2"].map((each) => op.put(putRequest(each, `${each}.${n};`, { prevKv: true }))),
          failure: [op.range(rangeRequest(key))],
        });
      } else await kv.range(rangeRequest(key, "", { serializable: random.once(2) }));
      await sleep(sim.clock, random.below(100));
    }
  },
};
