// The effects that the error of the user's request shows. The patterns match the errors of other programs, never a
// sentence of the doctor.

import type { Effect, Occurrence } from "../model/finding.ts";
import type { Complaint } from "../rules/complaint.ts";

const UNANSWERED =
  /no leader|leader changed|time.{0,2}out(?!=)|deadline|refused|unavailable|unable to handle|EOF|reset by|no route|unreachable|server stopped|not ready/i;
const PATTERNS: Readonly<Partial<Record<Effect, RegExp>>> = {
  "etcd outage": UNANSWERED,
  "no leader": /no leader/,
  full: /space exceeded|no space left|disk is full/,
  "missing objects": /forbidden|not found|NotFound|Unauthorized/i,
  certificate: /x509|tls: |handshake failed/,
  corruption: /corrupt/,
  "future revision": /future revision|Too large resource version/,
  "change refused": /not enough started|unhealthy cluster/,
  learner: /learner/,
  queue: /too many requests/,
};

/** True if the error shows this effect of the occurrence. */
export function isShownBy(
  { attempt, known }: Complaint,
  effect: Effect,
  { subject = "" }: Occurrence,
): boolean {
  const error = `${attempt.error ?? ""}${attempt.outcome === "timeout" ? " timeout" : ""}`;
  const isOfApi = attempt.program !== "etcdctl";
  const hop = isOfApi ? known?.row.hop : undefined;
  if (effect === "API outage") return isOfApi && UNANSWERED.test(error) && !error.includes("webhook");
  if (effect === "webhook") return error.includes("failed calling") && error.includes(subject);
  if (effect !== "unreadable objects") return effect === hop || (PATTERNS[effect]?.test(error) ?? false);
  const resource = subject.split(".")[0]!.replace(/s$/, "");
  return (
    (hop === "storage" || error.includes("conversion webhook") || UNANSWERED.test(error)) &&
    `${attempt.command} ${error}`.toLowerCase().includes(resource)
  );
}
