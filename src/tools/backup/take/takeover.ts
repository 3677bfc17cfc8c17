// Decides whether a cluster with another id may continue a backup store. Retention then deletes the old cluster's
// backup over time, and that cluster is no longer backed up. A restored test copy must never do this unasked.

import { systemClock } from "../../../client/clock.ts";
import type { ClusterMember } from "../../../core/cluster/membership.ts";
import { BoltFile } from "../../../storage/bbolt/reader.ts";
import { readTables } from "../../../storage/etcdfile/backend.ts";
import { clusterCopy } from "../../host/copies/cluster.ts";
import type { Comparison } from "../../host/copies/compare.ts";
import { fullLines } from "../../host/copies/lost-keys.ts";
import { readAndCompare } from "../../host/copies/sources.ts";
import type { Catalog } from "../catalog.ts";
import { backupCopy } from "../copy.ts";
import { newestPoint } from "../newest-point.ts";
import type { Point } from "../rebuild.ts";
import type { Source } from "./source.ts";

/** A comparison costs as much as a test restore, so a running backup repeats a refusal for this long. */
const REFUSAL_MILLIS = 300_000;

export type EndComparison = Comparison & {
  readonly point: Point;
  /** The members of the cluster that was backed up. */
  readonly members: readonly ClusterMember[];
};

/** Compares the newest restore point with the cluster. Returns undefined if the store has none that can be read. */
export async function compareEnd(
  catalog: Catalog,
  source: Source,
  signal: AbortSignal,
): Promise<EndComparison | undefined> {
  const point = await newestPoint(catalog);
  if (point === undefined) return undefined;
  let members: readonly ClusterMember[] = [];
  const stored = backupCopy(catalog, point, { signal, progress: () => {} }, (rebuilt) => {
    members = readTables(new BoltFile(rebuilt.snapshot)).members;
  });
  const comparison = await readAndCompare(stored, clusterCopy(source.member, { signal }));
  return { ...comparison, point, members };
}

export class Takeover {
  readonly #source: Source;
  readonly #print: (line: string) => void;
  /** The cluster whose missing keys were listed, so that a backup which keeps retrying does not fill its log. */
  #listed: string | undefined;
  #refused: { readonly about: string; readonly at: number; readonly loss: string } | undefined;

  constructor(source: Source, print: (line: string) => void) {
    this.#print = print;
    this.#source = source;
  }

  /** Returns what is or may be lost if the cluster takes over the store; undefined if it may do so unasked. */
  async loss(catalog: Catalog, clusterId: string, signal: AbortSignal): Promise<string | undefined> {
    const about = `${clusterId} ${catalog.nextNumber("restores")}`;
    if (this.#refused?.about === about && systemClock.now() - this.#refused.at < REFUSAL_MILLIS)
      return this.#refused.loss;
    const loss = await this.#findLoss(catalog, clusterId, signal);
    this.#refused = loss === undefined ? undefined : { about, at: systemClock.now(), loss };
    return loss;
  }

  #list(clusterId: string, keys: readonly string[]): void {
    if (keys.length === 0 || clusterId === this.#listed) return;
    this.#listed = clusterId;
    this.#print("the backup has changes to these keys that the cluster may lack:");
    for (const line of fullLines(keys)) this.#print(line);
  }

  async #findLoss(catalog: Catalog, clusterId: string, signal: AbortSignal): Promise<string | undefined> {
    const comparison = await compareEnd(catalog, this.#source, signal);
    if (comparison === undefined)
      return "The backup has no readable restore point to compare with the cluster.";
    const { isContained, text, point, members, lostKeys = [] } = comparison;
    const isAccepted = catalog.records.restores.some(
      ({ clusterId: id, end }) =>
        id === clusterId && end?.timeline === point.full.timeline && end.revision === point.revision,
    );
    if (!isContained && !isAccepted) {
      this.#list(clusterId, lostKeys);
      return text;
    }
    // The store cannot show writes that the original has made since its last backup. Its address shows that it is gone.
    const oldUrls = members.flatMap(({ peerUrls }) => peerUrls);
    const listed = await this.#source.member.cluster.memberList({ signal });
    if (listed.members.some(({ peerUrls }) => peerUrls.some((url) => oldUrls.includes(url))))
      return undefined;
    return `${text} The cluster has none of the original's peer URLs, so the original may still be running, and would no longer be backed up.`;
  }
}
