// Finds the resources that load the API server and etcd: those that are listed or written in a loop, and those that
// fill the database. The limits count work and not time, because a slow etcd makes a few small requests take long too.
import type { ApiClient } from "../model/observation.ts";
import { growthBy, highestBy, type Replicas, secondsOf } from "./api-view.ts";

export const WRITES = /^(POST|PUT|PATCH|APPLY|DELETE)$/;

const MIB = 1024 ** 2;
export const LIST_LIMITS = { perSecond: 100, bytesPerSecond: 10 * MIB, objectsPerSecond: 20_000 };
/** During a flood, few lists may finish between the readings, but many large ones are in flight. */
const LARGE_LISTS = { inFlight: 4, bytes: MIB };
/** A single informer that starts also sends a large list, so fewer lists are not a flood. */
const LISTS_MIN = 4;
export const WRITE_LIMITS = { perSecond: 50, bytesPerSecond: MIB };
/** Every node renews its Lease every 10 s. */
const LEASES = "leases.coordination.k8s.io";
export const BULK_LIMITS = { bytes: 256 * MIB, objectBytes: 100 * 1024, bytesOfLargeObjects: 32 * MIB };

export type Load = {
  readonly resource: string;
  readonly perSecond: number;
  readonly bytesPerSecond: number;
  /** The mean number of such requests that the API server works on. */
  readonly inFlight: number;
};

/** Lists from the watch cache count as well: they spare etcd, but not the API server's CPU. Heaviest first. */
export function listFloods(replicas: Replicas, clients: readonly ApiClient[] = []): Load[] {
  const lists = { verb: "LIST" };
  const seconds = secondsOf(replicas);
  const counts = growthBy(replicas, "apiserver_request_duration_seconds_count", "resource", lists);
  const times = growthBy(replicas, "apiserver_request_duration_seconds_sum", "resource", lists);
  const sent = growthBy(replicas, "apiserver_response_sizes_sum", "resource", lists);
  const everSent = highestBy(replicas, "apiserver_response_sizes_sum", "resource", lists);
  const everListed = highestBy(replicas, "apiserver_response_sizes_count", "resource", lists);
  const cached = growthBy(replicas, "apiserver_cache_list_fetched_objects_total", "resource");
  const stored = growthBy(replicas, "apiserver_storage_list_fetched_objects_total", "resource");
  const floods = [...counts].flatMap(([resource, count]) => {
    const of = (values: Map<string, number>): number => values.get(resource) ?? 0;
    const bytes = count > 0 ? of(sent) / count : of(everSent) / (of(everListed) || 1);
    const seen = clientsOf(clients, "list", resource).find(({ source }) => source === "requests in flight");
    const inFlight = seen?.count ?? of(times) / seconds;
    const load = { resource, perSecond: count / seconds, bytesPerSecond: of(sent) / seconds, inFlight };
    const isHeavy =
      load.perSecond >= LIST_LIMITS.perSecond ||
      load.bytesPerSecond >= LIST_LIMITS.bytesPerSecond ||
      (of(cached) + of(stored)) / seconds >= LIST_LIMITS.objectsPerSecond;
    const isCrowded = inFlight >= LARGE_LISTS.inFlight && bytes >= LARGE_LISTS.bytes;
    return (isHeavy && count >= LISTS_MIN) || isCrowded ? [load] : [];
  });
  return floods.sort((a, b) => b.inFlight - a.inFlight);
}

/** Most written first. */
export function writeFloods(replicas: Replicas): Load[] {
  const writes = { verb: WRITES };
  const seconds = secondsOf(replicas);
  const times = growthBy(replicas, "apiserver_request_duration_seconds_sum", "resource", writes);
  const received = growthBy(replicas, "apiserver_request_body_size_bytes_sum", "resource");
  const nodes = objectCounts(replicas).get("nodes") ?? 0;
  return [...growthBy(replicas, "apiserver_request_duration_seconds_count", "resource", writes)]
    .map(([resource, count]) => ({
      resource,
      perSecond: count / seconds,
      bytesPerSecond: (received.get(resource) ?? 0) / seconds,
      inFlight: (times.get(resource) ?? 0) / seconds,
    }))
    .filter(
      ({ resource, perSecond, bytesPerSecond }) =>
        // Reviews of tokens and permissions are POSTs that store nothing.
        !/reviews\.auth\w{1,20}\.k8s\.io$/.test(resource) &&
        (perSecond - (resource === LEASES ? nodes / 10 : 0) >= WRITE_LIMITS.perSecond ||
          bytesPerSecond >= WRITE_LIMITS.bytesPerSecond),
    );
}

export type Stored = { readonly resource: string; readonly count: number; readonly bytes: number };

/** The API server's estimates, which exist since Kubernetes 1.34. Largest first. */
export function storedResources(replicas: Replicas): Stored[] {
  const sizes = highestBy(replicas, "apiserver_resource_size_estimate_bytes", "resource");
  return [...objectCounts(replicas)]
    .map(([resource, count]) => ({ resource, count, bytes: sizes.get(resource) ?? 0 }))
    .filter(({ count, bytes }) => count > 0 && bytes > 0)
    .sort((a, b) => b.bytes - a.bytes);
}

/** The resources that take much of the database, or whose objects are large. */
export function bulkyResources(replicas: Replicas): Stored[] {
  const { bytes: most, objectBytes, bytesOfLargeObjects } = BULK_LIMITS;
  return storedResources(replicas).filter(
    ({ count, bytes }) => bytes >= (bytes / count >= objectBytes ? bytesOfLargeObjects : most),
  );
}

/** All replicas count the same objects. -1 means that a replica could not count them. */
export function objectCounts(replicas: Replicas): Map<string, number> {
  const counts = [
    ...highestBy(replicas, "apiserver_storage_objects", "resource"),
    ...highestBy(replicas, "apiserver_resource_objects", "resource"),
  ];
  return new Map(counts.filter(([, count]) => count >= 0));
}

/** The busiest client of a resource in each source. */
export function clientsOf(
  clients: readonly ApiClient[],
  action: ApiClient["action"],
  resource: string,
): ApiClient[] {
  return clients
    .filter((one) => one.action === action && one.resource === resource.split(".")[0])
    .filter((one, at, all) => all.findIndex(({ source }) => source === one.source) === at);
}
