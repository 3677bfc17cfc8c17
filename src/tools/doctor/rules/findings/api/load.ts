// Findings about clients that load the API server and etcd. They name the resource and, if a source shows it, the client.
import { sh } from "../../../../../base/shell.ts";
import { culpritOf } from "../../../advice/client-steps.ts";
import { eventTtlStep } from "../../../advice/eks-advice.ts";
import { type Load, listFloods, WRITES, writeFloods } from "../../../facts/api-load.ts";
import {
  apiMetrics,
  apiSpan,
  growth,
  growthBy,
  kubectl,
  ofRates,
  perSecondText,
  secondsOf,
  showApiMetric,
  sum,
} from "../../../facts/api-view.ts";
import { writesSpan } from "../../../facts/content-facts.ts";
import { judged } from "../../../facts/judge.ts";
import { fullest } from "../../../facts/space-facts.ts";
import { bytesText, evidence, percentText } from "../../../model/evidence.ts";
import type { Finding, Occurrence } from "../../../model/finding.ts";
import type { Observation } from "../../../model/observation.ts";
import { apiTroubles, REQUEST_TIME } from "../../symptoms/api-time.ts";
import { threshold } from "../../thresholds.ts";

/** With this many requests in flight, a load keeps the CPUs of a usual control-plane node busy. */
const HARMFUL_IN_FLIGHT = 4;
const FETCHED = "apiserver_storage_list_fetched_objects_total";
/** Below this rate the load is negligible, whatever the ratio. */
const FETCHED_PER_SECOND_MIN = 1000;
const EVENTS = { writesMin: 50, share: 0.5 };
const SEPARATE_EVENTS = {
  text: "shorten --event-ttl, or store Events in a separate etcd (--etcd-servers-overrides=/events#URL).",
};
const USE_A_WATCH = {
  text: "make the client watch with an informer, or list with a namespace, a selector or a limit.",
};

export const apiLoadFindings: readonly Finding[] = [
  {
    id: "api.list-flood",
    title: "A client floods the API server with lists",
    symptom: "All requests are slow, and the API server uses much CPU and memory.",
    cause: "A controller or script lists all objects of a resource in a loop, instead of watching them.",
    check: judged(
      ofRates((replicas, observation) =>
        listFloods(replicas, observation.kubernetes?.clients).map((load) => flood(observation, "list", load)),
      ),
    ),
  },
  {
    id: "api.write-flood",
    title: "A client floods the API server with writes",
    symptom: "Writes are slow, and the database grows quickly.",
    cause:
      "A controller updates objects in a loop, two controllers undo each other's changes, or objects are large.",
    check: judged(
      ofRates((replicas, observation) =>
        writeFloods(replicas).map((load) => flood(observation, "write", load)),
      ),
    ),
  },
  threshold({
    id: "api.list-heavy",
    title: "Lists read far more objects than they return",
    symptom: "The API server uses much memory and CPU, and etcd serves large reads.",
    cause: "A client polls with selectors that have no index, instead of watching.",
    what: "objects read for each one returned",
    measure: ofRates((replicas, observation) =>
      [...growthBy(replicas, FETCHED, "resource")]
        .filter(([, fetched]) => fetched / secondsOf(replicas) >= FETCHED_PER_SECOND_MIN)
        .map(([resource, fetched]) => ({
          ...culpritOf(observation, "list", resource),
          value:
            fetched /
            Math.max(1, growth(replicas, "apiserver_storage_list_returned_objects_total", { resource })),
          subject: resource,
          rate: perSecondText(fetched / secondsOf(replicas)),
          span: apiSpan(replicas),
        })),
    ),
    limits: { warning: 10 },
    summary: ({ subject, who, rate }, ratio) =>
      `lists of ${subject} by ${who} read ${ratio} objects from etcd for each one that they return, ${rate}`,
    fix: ({ steps }) => [...steps, USE_A_WATCH],
    verify: (_, observation) => showApiMetric(observation, sh`${FETCHED}`),
  }),
  {
    id: "events.flood",
    title: "Most writes are Events",
    symptom: "Everything is slow while great numbers of pods start and exit.",
    cause: "Pods crash in a loop, or batch jobs run very many short pods.",
    check: judged((observation) => [eventsFlood(observation)]),
  },
];

/** A large cluster may have such a load all day. It is a fault if requests suffer, or if it occupies the API server. */
function flood(observation: Observation, action: "list" | "write", load: Load): Occurrence {
  const { resource, perSecond, bytesPerSecond, inFlight } = load;
  const { who, steps, evidence: clients } = culpritOf(observation, action, resource);
  const span = apiSpan(apiMetrics(observation));
  const isHarmful = inFlight >= HARMFUL_IN_FLIGHT || apiTroubles(observation).length > 0;
  const amount = `${perSecondText(perSecond)}, ${bytesText(bytesPerSecond)}/s`;
  return {
    severity: isHarmful ? "warning" : "info",
    subject: resource,
    summary: `${who} ${action}s ${resource} in a loop: ${amount}`,
    evidence: [
      evidence(`${action}s of ${resource}`, amount, undefined, span),
      evidence("in flight at a time", inFlight.toFixed(1), `below ${HARMFUL_IN_FLIGHT}`, span),
      ...clients,
    ],
    fix: [
      ...steps,
      action === "list"
        ? USE_A_WATCH
        : { text: "make the client write only when something has changed, and keep large data elsewhere." },
    ],
    verify: showApiMetric(observation, sh`'^${REQUEST_TIME}_count.*resource="${resource.split(".")[0]}"'`),
  };
}

function eventsFlood(observation: Observation): Occurrence | string | undefined {
  const { keys, kubernetes } = observation;
  const replicas = apiMetrics(observation);
  if (keys === undefined && replicas.length === 0)
    return "no metrics of an API server, and no writes by key (--count-keys)";
  // Kubernetes stores Events below /registry/events/, and serves them in two API groups.
  const writes = keys?.prefixes.map(({ prefix, writes: count }) => [prefix, count] as const) ?? [
    ...growthBy(replicas, `${REQUEST_TIME}_count`, "resource", { verb: WRITES }),
  ];
  const all = sum(writes.map(([, count]) => count));
  const events = sum(
    writes.map(([name, count]) => (/\/events\/$|^events(\.events\.k8s\.io)?$/.test(name) ? count : 0)),
  );
  if (all < EVENTS.writesMin || events <= EVENTS.share * all) return undefined;
  // Writes that are counted by key include all since the last compaction, so they matter only if space is short.
  const isHarmful = kubernetes !== undefined || (fullest(observation)?.share ?? 1) > EVENTS.share;
  const span = keys === undefined ? apiSpan(replicas) : writesSpan(keys.sinceRevision);
  const columns = "custom-columns=REASON:.reason,KIND:.involvedObject.kind,NAME:.involvedObject.name";
  return {
    severity: isHarmful ? "warning" : "info",
    summary: `${percentText(events / all)} of all writes are Events`,
    evidence: [evidence("writes of Events", `${events} of ${all}`, "below 50 %", span)],
    fix: [
      {
        text: "stop or repair the workload that causes most events. This counts them by reason and object.",
        command: kubectl(
          observation,
          sh`get events -A -o ${columns} --no-headers | sort | uniq -c | sort -rn | head`,
        ),
      },
      observation.eks === undefined ? SEPARATE_EVENTS : eventTtlStep(observation),
    ],
    verify: kubectl(observation, sh`get events -A --no-headers | wc -l`),
  };
}
