// The symptoms of the Kubernetes API server: its requests that fail or are slow. Where the doctor sees no member of
// etcd, as on EKS, the first symptom also says whether the cluster's users or its control plane have to act.
import { listFloods, writeFloods } from "../../facts/api-load.ts";
import { apiMetrics } from "../../facts/api-view.ts";
import type { KubernetesView, Observation } from "../../model/observation.ts";
import { type Symptom, totalSeconds } from "../../model/symptom.ts";
import { apiTroubles, failedEtcdChecks, failing, type Trouble } from "./api-time.ts";
import { routeTroubles } from "./route-symptoms.ts";

export const API_SERVER = "the API server";

export function apiSymptoms(observation: Observation): Symptom[] {
  const { kubernetes, members, processes } = observation;
  const troubles = [...routeTroubles(observation), ...apiTroubles(observation), ...unlisted(kubernetes)];
  const hasFailed = troubles.some(({ kind }) => kind === "failed");
  return [...(hasFailed || kubernetes === undefined ? [] : unhealthy(kubernetes)), ...troubles].map(
    ({ isRefusal: _, ...trouble }: Trouble, at) => {
      const owner =
        at === 0 && members.length === 0 && processes === undefined ? ownerOf(trouble, observation) : "";
      return { ...trouble, subject: API_SERVER, summary: trouble.summary + owner };
    },
  );
}

function unlisted(api: KubernetesView | undefined): Trouble[] {
  const list = api?.testedLists?.find(({ error }) => error !== undefined);
  return list === undefined ? [] : [failing(`a list of ${list.resource} fails: ${list.error}`, "objects")];
}

/** What the health pages show, which can often be read without credentials. */
function unhealthy(api: KubernetesView): Trouble[] {
  const { requests = [] } = api;
  // The check allows etcd 2 s. If requests succeed all the same, they are slow and do not fail.
  if (requests.length > 0 || failedEtcdChecks(api).length === 0) return [];
  return [failing("the API server reports that it cannot reach etcd", "etcd", "outage")];
}

function ownerOf({ aspects, portions }: Trouble, observation: Observation): string {
  const [longest] = portions.toSorted(
    (a, b) => totalSeconds(portions, b.part) - totalSeconds(portions, a.part),
  );
  const where = aspects[0] ?? longest?.part;
  const metrics = apiMetrics(observation);
  const [flood] = [...listFloods(metrics, observation.kubernetes?.clients), ...writeFloods(metrics)];
  const isEks = observation.target.kind === "eks";
  const users = (cause: string): string =>
    ` (the cause is ${isEks ? "yours, not AWS's" : "a user of the cluster"}: ${cause})`;
  if (["kubeconfig", "lookup", "address", "authentication", "objects"].includes(where ?? "")) return "";
  if (where === "admission") return users("an admission webhook");
  if (where === "space") return users("the stored objects fill the database");
  if (flood !== undefined) return users(`a client floods it with requests for ${flood.resource}`);
  if (where === "queue") return users("clients send more requests than their priority level allows");
  // The network on the way may be at fault, and without metrics a flood cannot be ruled out.
  if (where === "api-outage" || (where !== "etcd" && metrics.length === 0)) return "";
  const cause =
    where !== "etcd"
      ? "the API server itself"
      : aspects.includes("space")
        ? "etcd, unless its database is full"
        : "etcd";
  return ` (the cause is ${isEks ? "AWS's" : "in the control plane"}: ${cause})`;
}
