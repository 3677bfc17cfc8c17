// Measures the calls of kube-apiserver on three members that are far apart. A failed call fails the measurement.
import { equal } from "../../test/framework/case.ts";
import { peer } from "../../test/framework/peers/go-programs.ts";
import { mustRun } from "../../test/framework/process/command.ts";
import { bothWays, type Site, startNetwork } from "./switched-network.ts";

type Workload = {
  readonly name: string;
  readonly call: "update" | "get";
  readonly host: number;
  /** With several callers the figure is calls per second. Otherwise it is the median latency in milliseconds. */
  readonly callers?: number;
  readonly bytes?: number;
  /** The client is as far from its member as the members are from each other. */
  readonly isRemote?: boolean;
};

const [LEADER, FOLLOWER] = [1, 2];
const LARGE = { call: "update", host: LEADER, bytes: 256 * 1024 } as const;
/** TCP's congestion window can take 50 round trips to hold a large value. A shorter run would measure its growth. */
const LARGE_ROUND_TRIPS = 70;

export const RTTS_MILLIS = [2, 20, 100];
export const WORKLOADS: readonly Workload[] = [
  { name: "update through the leader, ms", call: "update", host: LEADER },
  { name: "update through a follower, ms", call: "update", host: FOLLOWER },
  { name: "read through the leader, ms", call: "get", host: LEADER },
  { name: "read through a follower, ms", call: "get", host: FOLLOWER },
  { name: "64 writers on a follower, updates per second", call: "update", host: FOLLOWER, callers: 64 },
  { name: "update of 256 KiB through the leader, ms", ...LARGE },
  { name: "… from a client at the same distance, ms", ...LARGE, isRemote: true },
];

/** Returns a figure for each round-trip time and workload, indexed in that order. */
export async function measureDistances(site: Site): Promise<number[][]> {
  const { cluster, mesh, set } = await startNetwork(site);
  const measure = async (
    { call, host, callers = 1, bytes = 1024 }: Omit<Workload, "name">,
    millis: number,
  ) => {
    const { endpoint } = cluster.member(`m${host}`).server;
    const flags = [
      `--only=${call}`,
      `--callers=${callers}`,
      `--value-bytes=${bytes}`,
      `--duration=${millis}ms`,
    ];
    const output = await mustRun([await peer("kubeload"), `--endpoint=${endpoint}`, ...flags]);
    return JSON.parse(output)[callers > 1 ? "rate" : "p50"] as number;
  };
  // A member that has just started has not optimized its code yet.
  for (const call of ["update", "get"] as const) await measure({ call, host: FOLLOWER, callers: 16 }, 800);
  const figures: number[][] = [];
  for (const rttMillis of RTTS_MILLIS) {
    await set(mesh, { rttMillis });
    const row: number[] = [];
    for (const workload of WORKLOADS) {
      await set(bothWays(0, workload.host), workload.isRemote ? { rttMillis } : {});
      const roundTrips = workload.bytes === undefined ? 8 : LARGE_ROUND_TRIPS;
      row.push(await measure(workload, Math.max(300, roundTrips * rttMillis)));
    }
    figures.push(row);
  }
  equal((await cluster.leader()).name, `m${LEADER}`, "the leader after the measurements");
  return figures;
}
