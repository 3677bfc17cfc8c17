// The context of a request handler, and its rate-limited key reads.
import type { Client } from "../../../client/client.ts";
import type { GetOptions } from "../../../client/services/kv.ts";
import type { ServiceClient } from "../../../client/services/service-client.ts";
import type { RangeResponse } from "../../../wire/generated/etcdserverpb.ts";
import { ignoring } from "./failure.ts";
import type { Pacer } from "./pacer.ts";
import type { Query } from "./query.ts";

export type Context = {
  /** A client with exactly the permissions of the browser's user. */
  readonly client: Client;
  /** Opens a connection of its own with the same permissions, which the caller must close. */
  readonly openServices: () => ServiceClient;
  readonly user: string;
  readonly query: Query;
  readonly pacer: Pacer;
  /** If true, no response may depend on the content of a Secret. */
  readonly forbidsSecrets: boolean;
  /** Aborted when the browser stops waiting. */
  readonly signal: AbortSignal;
};

/** After this time, an operation whose cost grows with the data returns its partial result and a continuation point. */
export const STEP_MILLIS = 400;
/** Like STEP_MILLIS, but applies while a single page of keys, folders or versions is being read. */
export const PAGE_MILLIS = 8000;

export function read(
  { client, pacer, signal }: Context,
  key: Uint8Array,
  options: GetOptions,
): Promise<RangeResponse> {
  return pacer.run(signal, async () => {
    // A read at a fixed revision can be served locally, unless this member has not reached that revision yet.
    const local = options.revision
      ? await client.kv.get(key, { ...options, signal, serializable: true }).catch(ignoring("compacted"))
      : undefined;
    return local ?? client.kv.get(key, { ...options, signal });
  });
}
