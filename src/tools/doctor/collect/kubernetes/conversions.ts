// Tests the conversion webhooks of custom resources that the API server has failed to decode. That counter has several
// causes, so the metadata of one object is listed in each served version. No object is kept.
import { highestBy } from "../../facts/api-view.ts";
import type { ApiServerView, ConversionView } from "../../observation.ts";
import { Deadline } from "../deadline.ts";
import { ApiConnection, type ApiLogin } from "./api-connection.ts";
import { asFields, asList, fieldsIn, textOf } from "./fields.ts";
import { messageOf } from "./refusal.ts";

const RESOURCES_MAX = 4;
const VERSIONS_MAX = 4;
const REQUEST_MILLIS = 3000;

/** Returns the conversions that fail now. It has a deadline of its own, because it starts when the metrics are read. */
export async function failingConversions(
  login: ApiLogin,
  replicas: readonly ApiServerView[],
): Promise<ConversionView[]> {
  const errors = highestBy(
    replicas.flatMap(({ metrics }) => metrics ?? []),
    "apiserver_storage_decode_errors_total",
    "resource",
  );
  const resources = [...errors.keys()].filter((name) => name.includes(".")).slice(0, RESOURCES_MAX);
  if (resources.length === 0) return [];
  const connection = new ApiConnection(login, new Deadline(2 * REQUEST_MILLIS), RESOURCES_MAX * VERSIONS_MAX);
  const found = await Promise.all(resources.map((resource) => tryConversion(connection, resource)));
  connection.close();
  return found.flatMap((one) => one ?? []);
}

async function tryConversion(
  connection: ApiConnection,
  resource: string,
): Promise<ConversionView | undefined> {
  const path = `/apis/apiextensions.k8s.io/v1/customresourcedefinitions/${encodeURIComponent(resource)}`;
  const answer = await connection.get(path, REQUEST_MILLIS);
  const spec = asFields(answer.ok ? fieldsIn(answer.body)?.["spec"] : undefined);
  const conversion = asFields(spec["conversion"]);
  if (conversion["strategy"] !== "Webhook") return undefined;
  const versions = asList(spec["versions"])
    .map(asFields)
    .filter(({ served }) => served === true);
  const lists = await Promise.all(
    versions.slice(0, VERSIONS_MAX).map(async (each) => {
      const version = textOf(each, "name");
      const plural = textOf(asFields(spec["names"]), "plural");
      const list = await connection.listMetadata(
        `/apis/${textOf(spec, "group")}/${version}/${plural}?limit=1`,
        REQUEST_MILLIS,
      );
      const works = list.ok && list.code === 200;
      return { version, works, isSilent: !list.ok, error: list.ok ? messageOf(list.body) : list.error };
    }),
  );
  // Silence shows a conversion only if another version, which needs none, is served.
  const failed =
    lists.find(({ error }) => error.includes("conversion webhook")) ??
    lists.find(({ isSilent }) => isSilent && lists.some(({ works }) => works));
  const target = asFields(asFields(asFields(conversion["webhook"])["clientConfig"])["service"]);
  const service = "name" in target ? `${textOf(target, "namespace")}/${textOf(target, "name")}` : undefined;
  return failed && { resource, version: failed.version, error: failed.error, service };
}
