// Lists the resources that the API server has failed to decode or convert. Those counters have several causes and never
// decrease, so only a request shows whether the fault persists, and what it is. Only metadata is read, and no object is
// kept.
import { highestBy } from "../../../facts/api-view.ts";
import { redacted } from "../../../facts/logs/lines.ts";
import type { ApiServerView, TestedList } from "../../../model/observation.ts";
import { Deadline } from "../deadline.ts";
import { ApiConnection, type ApiLogin } from "./api-connection.ts";
import { asFields, asList, type Fields, fieldsIn, textOf, valueAt } from "./fields.ts";
import { messageOf } from "./refusal.ts";

const RESOURCES_MAX = 4;
const VERSIONS_MAX = 4;
const OBJECTS_MAX = 500;
const REQUEST_MILLIS = 3000;

/**
 * Returns the results for the resources that could be tested. It has its own deadline, because it can start only after
 * the metrics are read.
 */
export async function testLists(login: ApiLogin, replicas: readonly ApiServerView[]): Promise<TestedList[]> {
  const metrics = replicas.flatMap((replica) => replica.metrics ?? []);
  const counted = new Set([
    ...replicas.flatMap(({ reasons }) => unsyncedResources(reasons?.["informer-sync"] ?? "")),
    ...highestBy(metrics, "apiserver_storage_decode_errors_total", "resource").keys(),
    ...highestBy(metrics, "apiserver_crd_conversion_webhook_duration_seconds_count", "crd_name", {
      succeeded: "false",
    }).keys(),
  ]);
  const resources = [...counted].slice(0, RESOURCES_MAX);
  if (resources.length === 0) return [];
  const connection = new ApiConnection(login, new Deadline(3 * REQUEST_MILLIS), RESOURCES_MAX * VERSIONS_MAX);
  const found = await Promise.all(resources.map((resource) => testList(connection, resource)));
  connection.close();
  return found.flatMap((one) => one ?? []);
}

/** An informer of the API server never starts if it cannot list its resource, as after the loss of an encryption key. */
function unsyncedResources(reason: string): string[] {
  const kinds = reason.matchAll(/\*v1\.(Secret|ConfigMap|Pod|Service|ServiceAccount|Namespace|Node)\b/g);
  return [...kinds].map(([, kind]) => `${kind!.toLowerCase()}s`);
}

async function testList(connection: ApiConnection, resource: string): Promise<TestedList | undefined> {
  const read = async (path: string): Promise<Fields> => {
    const answer = await connection.get(path, REQUEST_MILLIS);
    return (answer.ok && fieldsIn(answer.body)) || {};
  };
  const [plural, ...labels] = resource.split(".").map(encodeURIComponent);
  const group = labels.join(".");
  const [discovery, definition] = await Promise.all(
    group === ""
      ? []
      : [
          read(`/apis/${group}`),
          read(`/apis/apiextensions.k8s.io/v1/customresourcedefinitions/${plural}.${group}`),
        ],
  );
  // The API group no longer exists, so its fault is gone too.
  if (discovery?.["code"] === 404) return { resource };
  const versions =
    discovery === undefined ? ["v1"] : asList(discovery, "versions").map((one) => textOf(one, "version"));
  const lists = await Promise.all(
    versions.slice(0, VERSIONS_MAX).map(async (version) => {
      const path = `${group === "" ? "/api" : `/apis/${group}`}/${version}/${plural}?limit=${OBJECTS_MAX}`;
      const list = await connection.listMetadata(path, REQUEST_MILLIS);
      return {
        version,
        code: list.ok ? list.code : 0,
        error: list.ok ? redacted(messageOf(list.body)) : list.error,
      };
    }),
  );
  const conversion = valueAt(definition, "spec", "conversion");
  const target = asFields(valueAt(conversion, "webhook", "clientConfig", "service"));
  const webhook = "name" in target ? `${textOf(target, "namespace")}/${textOf(target, "name")}` : "";
  // A list that times out points to the conversion webhook only if another version of the resource can be listed.
  const isHeld = textOf(conversion, "strategy") === "Webhook" && lists.some(({ code }) => code === 200);
  const unconverted = lists.find(
    ({ code, error }) => error.includes("conversion webhook") || (isHeld && code === 0),
  );
  if (unconverted !== undefined)
    return { resource, version: unconverted.version, error: unconverted.error, webhook };
  const failed = lists.find(({ code }) => code === 500);
  // Neither a definition nor a 404 comes back if the user may not read definitions.
  const isCustom = definition?.["kind"] === "CustomResourceDefinition";
  const isKnown = isCustom || definition === undefined || definition["code"] === 404;
  if (failed !== undefined)
    return { resource, version: failed.version, error: failed.error, ...(isKnown && { isCustom }) };
  return lists.length > 0 && lists.every(({ code }) => code === 200 || code === 404)
    ? { resource }
    : undefined;
}
