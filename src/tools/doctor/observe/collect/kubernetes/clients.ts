// Finds the names of the API server's busiest clients, which its metrics do not have. There are three sources: the
// requests in flight, the field managers of stored objects, and the audit log (audit-log.ts). Each is
// optional, so one that cannot be read is not a gap: the findings say when they cannot name a client.
import { setTimeout as pause } from "node:timers/promises";
import { bulkyResources, writeFloods } from "../../../facts/api-load.ts";
import type { ApiClient, ApiServerView } from "../../../model/observation.ts";
import type { Deadline } from "../deadline.ts";
import { type ApiAnswer, ApiConnection, type ApiLogin } from "./api-connection.ts";
import { type Sighting, tally } from "./audit-log.ts";
import { asList, type Fields, fieldsIn, textOf } from "./fields.ts";

const DUMP = "/debug/api_priority_and_fairness/dump_requests";
const DUMPS = 5;
const CALL_MILLIS = 8000;
const OBJECTS_SAMPLED = 40;

/** API Priority and Fairness lists the waiting and executing requests with their users, even the exempt ones. */
export async function sampleRequestsInFlight(
  login: ApiLogin,
  deadline: Deadline,
  spanMillis: number,
): Promise<{ readonly clients: readonly ApiClient[]; readonly priorityLevel?: string }> {
  const connection = new ApiConnection(login, deadline);
  const end = performance.now() + spanMillis;
  const dumps: Record<string, string>[][] = [];
  do {
    const answer = await connection.get(`${DUMP}?includeRequestDetails=1`, CALL_MILLIS);
    if (!answer.ok || answer.code !== 200) break;
    const [head = [], ...rows] = answer.body
      .split("\n")
      .map((line) => line.split(",").map((cell) => cell.trim()));
    dumps.push(rows.map((row) => Object.fromEntries(head.map((column, at) => [column, row[at] ?? ""]))));
    await pause(deadline.left(spanMillis / DUMPS));
  } while (dumps.length < DUMPS && performance.now() < end);
  connection.close();
  const rows = dumps.flat();
  const seen = rows.map(({ UserName = "", Verb = "", Resource = "" }) => ({
    name: UserName,
    verb: Verb,
    resource: Resource,
  }));
  // The mean number of a client's requests in flight.
  const clients = tally("requests in flight", seen).map((one) => ({
    ...one,
    count: one.count / dumps.length,
  }));
  const priorityLevel = rows.find(({ APIPath }) => APIPath === DUMP)?.["PriorityLevelName"];
  return priorityLevel === undefined ? { clients } : { clients, priorityLevel };
}

/** Samples the field managers of the most written resource and of the largest one, if those stand out from the rest. */
export async function sampleFieldManagers(
  login: ApiLogin,
  deadline: Deadline,
  replicas: readonly ApiServerView[],
): Promise<ApiClient[]> {
  const metrics = replicas.flatMap((replica) => replica.metrics ?? []);
  const suspects = [writeFloods(metrics)[0], bulkyResources(metrics)[0]].flatMap(
    (one) => one?.resource ?? [],
  );
  const connection = new ApiConnection(login, deadline);
  const seen: Sighting[] = [];
  for (const suspect of new Set(suspects)) {
    const [resource = "", ...group] = suspect.split(".");
    const api =
      group.length === 0 ? undefined : bodyOf(await connection.get(`/apis/${group.join(".")}`, CALL_MILLIS));
    const base = api === undefined ? "/api/v1" : `/apis/${textOf(api, "preferredVersion", "groupVersion")}`;
    const list = await connection.listMetadata(`${base}/${resource}?limit=${OBJECTS_SAMPLED}`, CALL_MILLIS);
    for (const item of asList(bodyOf(list), "items")) {
      const entries = asList(item, "metadata", "managedFields");
      const [newest] = entries.toSorted((a, b) => textOf(b, "time").localeCompare(textOf(a, "time")));
      seen.push({ name: textOf(newest, "manager"), verb: "update", resource });
    }
  }
  connection.close();
  return tally("managedFields", seen);
}

function bodyOf(answer: ApiAnswer): Fields {
  return (answer.ok && answer.code === 200 && fieldsIn(answer.body)) || {};
}
