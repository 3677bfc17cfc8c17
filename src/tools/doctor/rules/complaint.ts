// What is wrong with the user's request: that it fails, with which error, or that it is slow.

import { failingOnlyKubeconfig } from "../facts/route-facts.ts";
import type { Attempt } from "../model/attempt.ts";
import { secondsText } from "../model/evidence.ts";
import type { Observation } from "../model/observation.ts";
import { type KnownError, knownErrorOf } from "./errors/table.ts";

export type Complaint = {
  readonly attempt: Attempt;
  /** Without the error: "`kubectl get nodes` fails". */
  readonly summary: string;
  readonly known: KnownError | undefined;
};

/** kubectl may need a second or two for its credential plugin and for discovery. */
const SLOW_MILLIS = { kubectl: 3000, etcdctl: 1000 };
/**
 * Matches the users that are not tenants: the administrators of kubeadm and k3s, and a client whose credentials were
 * not received.
 */
const NO_TENANT = /User \\?"(kubernetes-admin|kubernetes-super-admin|system:admin|system:anonymous)\\?"/;

/** False for the request that the doctor tries if the user names none. */
export function isChosen({ source }: Attempt): boolean {
  return source === "given" || source === "pasted";
}

export function requestText({ source, command }: Attempt): string {
  if (command === undefined) return "the request";
  return `${source === "sent" ? "the request of " : ""}\`${command}\``;
}

/**
 * Undefined if the request works in time or was not run, and if a tenant is denied the default request, which lists
 * nodes.
 */
export function complaintOf(observation: Observation): Complaint | undefined {
  const { attempt } = observation;
  if (attempt === undefined || attempt.outcome === "not run") return undefined;
  const { outcome, program = "kubectl", millis = 0, error = "" } = attempt;
  if (outcome === "works" && millis < SLOW_MILLIS[program]) return undefined;
  const isTenant = !NO_TENANT.test(error) && failingOnlyKubeconfig(observation) === undefined;
  if (!isChosen(attempt) && isTenant && error.includes("cannot list resource")) return undefined;
  const result = { works: `takes ${secondsText(millis / 1000)}`, fails: "fails", timeout: "times out" };
  const known = outcome === "works" ? undefined : knownErrorOf(attempt);
  return { attempt, summary: `${requestText(attempt)} ${result[outcome]}`, known };
}
