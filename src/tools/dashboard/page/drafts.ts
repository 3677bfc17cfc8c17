// The texts that the user has typed and not yet written. They outlive their dialog and the session, but are only kept in
// memory, because they may be Secrets. Another user never gets them.
import type { Responses } from "./api.ts";

export type Change = {
  action: "create" | "edit" | "restore" | "delete";
  key: string;
  reveal?: boolean;
  /** The version to restore. */
  source?: { revision: number; seenAt: number; lease: string };
  /** The state of the key that the change replaces. It is absent until it has been read. */
  base?: Responses["current"];
  /** The typed value, once the user has changed it. */
  text?: string;
  /** Somebody else has changed the key since the user began. */
  wasRebased?: boolean;
};

type Drafts = { changes: Set<Change>; open?: Change | undefined };

const byCluster = new Map<string, Drafts>();

export function draftsOf(cluster: string): Drafts {
  if (!byCluster.has(cluster)) byCluster.set(cluster, { changes: new Set() });
  return byCluster.get(cluster)!;
}

export function hasDrafts(cluster?: string): boolean {
  return [...byCluster].some(([name, { changes }]) => (cluster ?? name) === name && changes.size > 0);
}

/** Call it with "" when the user signs out. */
export function setDraftsUser(cluster: string, user: string): void {
  const key = `user:${cluster}`;
  if ((sessionStorage.getItem(key) || user) !== user || user === "") byCluster.delete(cluster);
  sessionStorage.setItem(key, user);
}
