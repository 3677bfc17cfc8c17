// The symptoms of a request before the API server works on it: its kubeconfig, name, connection and credentials.

import {
  connectionError,
  failedConnections,
  failingOnlyKubeconfig,
  failingOwnKubeconfig,
  hopOfOwn,
  isApiReached,
  localResponse,
  SLOW_LOOKUP_MILLIS,
  slowConnectionMillis,
  slowOwnKubeconfig,
} from "../../facts/route-facts.ts";
import { secondsText } from "../../model/evidence.ts";
import type { Observation } from "../../model/observation.ts";
import type { Aspect, Part } from "../../model/symptom.ts";
import { failing, slow, type Trouble } from "./api-time.ts";

export function routeTroubles(observation: Observation): Trouble[] {
  const { lookup } = observation.route ?? {};
  const slowLookup =
    lookup && !lookup.error && lookup.millis >= SLOW_LOOKUP_MILLIS ? lookup.millis : undefined;
  return [
    ...failures(observation).slice(0, 1),
    ...slowHop("kubeconfig", "a request with your kubeconfig takes", slowOwnKubeconfig(observation)?.millis),
    ...slowHop("lookup", `the DNS lookup of ${lookup?.name} takes`, slowLookup),
    ...slowHop("address", "a connection to the API server takes up to", slowConnectionMillis(observation)),
  ];
}

/** In the order of the hops. */
function failures(observation: Observation): Trouble[] {
  const { kubernetes } = observation;
  const [own, only] = [failingOwnKubeconfig(observation), failingOnlyKubeconfig(observation)];
  const lost = failedConnections(observation);
  const local = localResponse(observation);
  const found: Trouble[] = [];
  const add = (summary: string, ...aspects: Aspect[]): void => void found.push(failing(summary, ...aspects));
  if (own !== undefined) add(`a request with ${own.path} fails: ${own.error}`, hopOfOwn(observation)!);
  if (only?.failedAt === "file" || only?.failedAt === "login")
    add(`${only.path} cannot be used`, "kubeconfig");
  if (lost[0] !== undefined) {
    const error = connectionError(lost[0]);
    const some = `${lost.length} of ${kubernetes!.replicas.length} connections`;
    const hop = observation.route?.lookup?.error ? "lookup" : "api-outage";
    if (isApiReached(observation)) add(`${some} to the API server fail: ${error}`, "api-outage");
    else add(`the API server does not respond: ${error}`, hop);
  }
  // An API server that has lost its data knows no roles.
  if (only?.failedAt === "auth")
    add(
      `the API server rejects the request: ${only.error}`,
      "authentication",
      ...(/forbidden/i.test(only.error!) ? (["api-outage"] as const) : []),
    );
  if (kubernetes === undefined && local?.error !== undefined)
    add(`the API server does not respond: ${local.error}`, "api-outage");
  return found;
}

function slowHop(part: Part, what: string, millis: number | undefined): Trouble[] {
  if (millis === undefined) return [];
  const seconds = millis / 1000;
  return [slow(`${what} ${secondsText(seconds)}`, [{ part, seconds }])];
}
