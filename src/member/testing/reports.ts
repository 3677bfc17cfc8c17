// Members, figures and reports for the tests of the health policy. Member 1 is the one under test.
import { type MemberId, memberId } from "../../base/brand.ts";
import type { MemoryUse, ProcessMemory } from "../../core/apply/memory-quota.ts";
import type { ClusterMember } from "../../core/cluster/membership.ts";
import type { Action } from "../health/actions.ts";
import type { Report } from "../network/peer-reports.ts";
import type { CairnTraits, Slowness } from "../network/transport.ts";

export const MIB = 2 ** 20;
/** The memory quota of the first is 16 MiB, and that of the second 900 MiB. */
export const SMALL: ProcessMemory = { limitBytes: 128 * MIB, heapLimitBytes: 4096 * MIB };
export const LARGE: ProcessMemory = { limitBytes: 2096 * MIB, heapLimitBytes: 4096 * MIB };

export const FAST: Slowness = { diskMillis: 1, cpuWait: 0, waitShare: 0, usedCores: 0.1, cores: 2 };
export const SLOW_DISK: Slowness = { ...FAST, diskMillis: 200 };
export const STARVED: Slowness = { ...FAST, cpuWait: 5, waitShare: 0.5 };

export function idOf(number: number): MemberId {
  return memberId(BigInt(number));
}

export function voter(number: number): ClusterMember {
  const urls = { peerUrls: [`peer ${number}`], clientUrls: [`client ${number}`] };
  return { id: idOf(number), name: `m${number}`, isLearner: false, ...urls };
}

export function etcd(number: number): Report {
  return { ...voter(number), server: "3.6.0", cluster: "3.6.0" };
}

export function cairn(number: number, traits: Partial<CairnTraits> = {}): Report {
  return { ...etcd(number), cairn: { version: "0.0.0", copyFormat: 1, conditions: [], ...traits } };
}

/** Data that takes this share of the small memory quota. */
export function data(share: number): MemoryUse {
  return { indexBytes: share * 16 * MIB, heapBytes: 0 };
}

/** A member with the large memory limit, whose data would take `share` of the small quota. */
export function large(number: number, share = 1, traits: Partial<CairnTraits> = {}): Report {
  return cairn(number, { memory: { ...LARGE, ...data(share) }, ...traits });
}

export function small(number: number, share = 1, traits: Partial<CairnTraits> = {}): Report {
  return cairn(number, { memory: { ...SMALL, ...data(share) }, ...traits });
}

/** One short line for each action, so that a row of a table can list them. */
export function outline(actions: readonly Action[]): string[] {
  return actions.map((action) => {
    switch (action.kind) {
      case "set":
        return `${action.to === false ? "clear" : "set"} ${action.condition}`;
      case "hand over":
        return `hand over to [${action.candidates.map(({ id }) => id).join(", ")}]`;
      case "refuse writes":
        return action.isRefusing ? "refuse writes" : "accept writes";
      case "announce alarm":
        return action.isRaised ? "raise alarm" : "clear alarm";
      default:
        return action.kind;
    }
  });
}
