// Counts the clients in the audit log of this machine's API server. Only users, user agents, verbs and resources are
// kept, never the objects that an audit event may contain.
import { join } from "node:path";
import { unlessRefused } from "../../../../../node/host/unless-refused.ts";
import type { ApiClient, Observation } from "../../../model/observation.ts";
import { tail } from "../process-logs.ts";
import { fieldsIn, textOf } from "./fields.ts";

const CLIENTS_MAX = 30;
/** Older entries of the audit log say nothing about the present load. */
const AUDIT_MILLIS = 120_000;

export type Sighting = { readonly name: string; readonly verb: string; readonly resource: string };

/** Adds the clients at the end of the audit log, if this machine's API server writes one. */
export async function withAuditLog(observation: Observation, root = "/"): Promise<Observation> {
  const { kubernetes, node, takenAt } = observation;
  const path = node?.apiServerFlags?.["audit-log-path"];
  if (kubernetes === undefined || path === undefined) return observation;
  const seen = (unlessRefused(() => tail(join(root, path))) ?? []).flatMap((line): Sighting[] => {
    const event = fieldsIn(line) ?? {};
    const age = Date.parse(takenAt) - Date.parse(textOf(event, "stageTimestamp"));
    if (event["stage"] !== "ResponseComplete" || !(age < AUDIT_MILLIS)) return [];
    const name = `${textOf(event, "user", "username")} (${textOf(event, "userAgent").split(" ")[0]})`;
    return [{ name, verb: textOf(event, "verb"), resource: textOf(event, "objectRef", "resource") }];
  });
  const clients = [...tally("audit log", seen), ...(kubernetes.clients ?? [])];
  return { ...observation, kubernetes: { ...kubernetes, clients } };
}

/** Counts lists and writes by client and resource, most frequent first. */
export function tally(source: ApiClient["source"], seen: readonly Sighting[]): ApiClient[] {
  const clients = new Map<string, ApiClient>();
  for (const { name, verb, resource } of seen) {
    if (name === "" || resource === "" || verb === "get" || verb === "watch") continue;
    const action = verb === "list" ? "list" : "write";
    const key = `${action} ${resource} ${name}`;
    clients.set(key, { source, name, action, resource, count: (clients.get(key)?.count ?? 0) + 1 });
  }
  return [...clients.values()].sort((a, b) => b.count - a.count).slice(0, CLIENTS_MAX);
}
