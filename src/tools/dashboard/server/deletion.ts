// Finds the revision at which a key was last deleted. Only a watch reveals that, and it makes the member read the history
// of all keys, so the page first asks about the newest revisions only.
import { setTimeout as delay } from "node:timers/promises";
import type { ServiceClient } from "../../../client/services/service-client.ts";
import { FilterType } from "../../../wire/generated/etcdserverpb.ts";
import type { Responses } from "../page/api.ts";
import { type Context, PAGE_MILLIS, read } from "./context.ts";
import { Failure } from "./failure.ts";

/** A member answers a request for progress only once the watch has caught up. */
const PROGRESS_MILLIS = 100;

/** Searches the last `span` revisions. */
export async function deletion(context: Context): Promise<Responses["deletion"]> {
  const { query, pacer, signal } = context;
  const key = query.bytes("key");
  const now = (await read(context, key, { keysOnly: true })).header!.revision;
  const since = Math.max(1, now - query.count("span"));
  return await pacer.run(signal, async () => {
    const client = context.openServices();
    const stop = new AbortController();
    const waiting = AbortSignal.any([stop.signal, signal]);
    try {
      return await Promise.race([lastDeletion(client, key, since, now), requestProgress(client, waiting)]);
    } finally {
      stop.abort();
      await client.close();
    }
  });
}

async function lastDeletion(
  client: ServiceClient,
  key: Buffer,
  since: number,
  now: number,
): Promise<Responses["deletion"]> {
  const watcher = client.watch(key, { revision: since, filters: [FilterType.NOPUT] });
  let revision: number | null = null;
  for await (const { events, header, compactRevision, canceled } of watcher) {
    if (compactRevision > since)
      return { ...(await lastDeletion(client, key, compactRevision, now)), end: "compacted" };
    if (canceled) break;
    revision = events.at(-1)?.kv?.modRevision ?? revision;
    if (events.length === 0 && header!.revision >= now)
      return { revision, since, end: since > 1 ? "more" : "start" };
  }
  throw watcher.error ?? new Failure("unavailable", "The search was interrupted. Try again.");
}

/** Ends only by rejecting. */
async function requestProgress(client: ServiceClient, signal: AbortSignal): Promise<never> {
  for (let waited = 0; waited < PAGE_MILLIS; waited += PROGRESS_MILLIS) {
    await delay(PROGRESS_MILLIS, undefined, { signal });
    client.requestProgress();
  }
  throw new Failure(
    "invalid",
    'The history is too long to search. Enter an earlier revision under "At revision".',
  );
}
