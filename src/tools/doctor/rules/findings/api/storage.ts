// Findings about what the API server stores in etcd and holds in its watch cache.

import { timesText } from "../../../../../base/count-of.ts";
import { sh } from "../../../../../base/shell.ts";
import { culpritOf } from "../../../advice/client-steps.ts";
import {
  apiServerSettings,
  EXAMINE_NODE,
  onControlPlane,
  restartComponentStep,
} from "../../../advice/control-plane-steps.ts";
import { NOT_DECRYPTED } from "../../../advice/premises.ts";
import { serviceStep } from "../../../advice/webhook-steps.ts";
import { bulkyResources } from "../../../facts/api-load.ts";
import {
  growth,
  highestBy,
  kubectl,
  ofMetrics,
  type Replicas,
  showApiMetric,
  showObjectCounts,
} from "../../../facts/api-view.ts";
import { etcdctl } from "../../../facts/cluster-facts.ts";
import { databaseUse } from "../../../facts/eks-facts.ts";
import { type Judgement, judged } from "../../../facts/judge.ts";
import { counted, countedEver, quantile } from "../../../facts/metrics-view.ts";
import { countIn, highestOf } from "../../../facts/observed.ts";
import { bytesText, evidence, percentText, secondsText } from "../../../model/evidence.ts";
import type { Finding, Occurrence, Step } from "../../../model/finding.ts";
import type { MetricsView, Observation } from "../../../model/observation.ts";
import { conversionCause } from "../../errors/failed-calls.ts";
import { STORAGE_TIME } from "../../symptoms/api-time.ts";
import { threshold } from "../../thresholds.ts";

const DATABASE_SIZES = [
  "apiserver_storage_size_bytes",
  "apiserver_storage_db_total_size_in_bytes",
  "etcd_db_total_size_in_bytes",
] as const;
/** The API server does not know the quota. These are etcd's default quota, and the usual larger one, which EKS uses. */
const QUOTAS = [2 * 1024 ** 3, 8 * 1024 ** 3];
/** The sizes that count as near a quota, as shares of it. A much larger file shows that the real quota is higher. */
const NEAR = { from: 0.85, to: 1.05 };
const ERRORS = { countMin: 5, share: 0.05 };
const SLOW_SECONDS = 1;
const NOT_DECODED = /decod|proto: |unmarshal|corrupt object/;
const CACHE_CHECKS = "apiserver_storage_consistency_checks_total";
const DECODE_ERRORS = "apiserver_storage_decode_errors_total";

/** The number of objects above which a resource has too many, and how to limit it. */
const PILES: Readonly<Record<string, readonly [most: number, advice: string]>> = {
  "jobs.batch": [2000, "set ttlSecondsAfterFinished on Jobs, and history limits on CronJobs."],
  "replicasets.apps": [5000, "set revisionHistoryLimit of Deployments to 2 or 3."],
  secrets: [10_000, "limit the releases that Helm keeps, with --history-max."],
  events: [100_000, "find out what reports so many events, and shorten --event-ttl."],
};
/** The resources that are stored under another name (kubernetes/pkg/kubeapiserver/default_storage_factory_builder.go). */
const KEY_FOLDERS: Readonly<Record<string, string>> = {
  replicationcontrollers: "controllers",
  endpoints: "services/endpoints",
  nodes: "minions",
  services: "services/specs",
  ingresses: "ingress",
};
const OTHER_PILE = [50_000, "delete the objects that nobody needs, and limit what creates them."] as const;

export const apiStorageFindings: readonly Finding[] = [
  {
    id: "api.storage",
    title: "What the API server shows of etcd",
    symptom: "Nothing, or kubectl reports errors that begin with `etcdserver:`.",
    cause: "Objects pile up in the database, or etcd fails requests.",
    check: judged(ofMetrics(hiddenEtcd)),
  },
  {
    id: "api.large-objects",
    title: "One resource takes much of the database",
    symptom: "The database grows, and lists of this resource are slow.",
    cause: "A client stores large data in objects, such as Helm releases or reports, or never deletes them.",
    check: judged(
      ofMetrics((replicas, observation) =>
        bulkyResources(replicas).map(({ resource, count, bytes }): Occurrence => {
          const { who, evidence: clients } = culpritOf(observation, "write", resource);
          return {
            severity: "info",
            subject: resource,
            summary: `${count} ${resource} take ${bytesText(bytes)}, and were written by ${who}`,
            evidence: [evidence("estimated mean size of an object", bytesText(bytes / count)), ...clients],
            fix: [{ text: (PILES[resource] ?? OTHER_PILE)[1] }],
            verify: showObjectCounts(observation),
          };
        }),
      ),
    ),
  },
  {
    id: "api.decode",
    title: "Objects in etcd cannot be read",
    symptom: "Lists fail with an error, and a namespace cannot be deleted.",
    cause:
      "A stored object is damaged, the key for encryption at rest is lost or its KMS is down, or a version of a CRD was removed.",
    check: judged(ofMetrics(undecodable)),
  },
  {
    id: "api.conversion",
    title: "A conversion webhook fails",
    symptom: "Lists of one custom resource hang, or fail with `conversion webhook for … failed`.",
    cause:
      "No pod runs behind the webhook's service, the network to it is cut, or its certificate is not valid.",
    check: judged(
      ofMetrics((_, observation) =>
        (observation.kubernetes?.testedLists ?? [])
          .filter(({ webhook }) => webhook !== undefined)
          .map(({ resource, version, error = "", webhook }) => ({
            severity: "critical",
            subject: resource,
            summary: `${resource} cannot be listed as ${version}, because its conversion webhook fails`,
            evidence: [evidence("error of a list", error)],
            fix: [
              ...(conversionCause({ error }, observation)?.fix ?? [
                serviceStep(observation, webhook || undefined),
              ]),
              {
                text: `only if the webhook is gone for good, remove it from the CRD ${resource}: set spec.conversion to {strategy: None}.`,
                caution:
                  "Objects are then not converted, and a write drops the fields that its version lacks.",
              },
            ],
            verify: kubectl(observation, sh`get ${resource} -A`),
          })),
      ),
    ),
  },
  threshold({
    id: "api.cache-wrong",
    title: "The API server's cache differs from etcd",
    symptom: "kubectl shows objects that were deleted, or does not show new ones.",
    cause: "The API server missed changes, or the members of etcd hold different data.",
    what: "failed consistency checks",
    // An API server rebuilds a cache that has failed the check, so only a new failure is a present fault.
    measure: ofMetrics((replicas) => ({
      value: countIn(highestBy(replicas, CACHE_CHECKS, "status"), "failure"),
      span: "since the API server started",
      ...(isCounting(replicas, growth(replicas, CACHE_CHECKS, { status: "failure" }))
        ? {}
        : { limits: { info: 1 } }),
    })),
    limits: { critical: 1 },
    summary: (_, count) => `an API server found ${timesText(Number(count))} that its cache differs from etcd`,
    fix: (_, observation) => [
      restartComponentStep(
        observation,
        "restart that API server; if you do not know which it is, restart one after the other.",
        "kube-apiserver",
      ),
      {
        text: "if it happens again, compare the members of etcd: their data may differ.",
        command: sh`cairn doctor`,
      },
    ],
    verify: (_, observation) => showApiMetric(observation, sh`${CACHE_CHECKS}`),
  }),
];

/** True if a counter has grown, or if the page was saved: a saved page has only totals, and its server cannot be asked. */
function isCounting(replicas: Replicas, grown: number): boolean {
  return grown > 0 || replicas.some(({ isSaved }) => isSaved);
}

/**
 * Reports the resources whose test list has failed. The counter of decode errors is sufficient evidence only if no list
 * could be sent.
 */
function undecodable(replicas: Replicas, observation: Observation): Occurrence[] {
  const tested = observation.kubernetes!.testedLists ?? [];
  const counts = highestBy(replicas, DECODE_ERRORS, "resource");
  return [...new Set([...counts.keys(), ...tested.map(({ resource }) => resource)])].flatMap((resource) => {
    const count = countIn(counts, resource);
    const list = tested.find((one) => one.resource === resource);
    if (list === undefined ? count === 0 : list.error === undefined || list.webhook !== undefined) return [];
    // Without the counter, a list may also have failed because etcd is down.
    if (count === 0 && !NOT_DECRYPTED.test(list!.error!) && !NOT_DECODED.test(list!.error!)) return [];
    const isPresent =
      list !== undefined || isCounting(replicas, growth(replicas, DECODE_ERRORS, { resource }));
    return {
      severity: isPresent ? "critical" : "info",
      isPast: !isPresent,
      subject: resource,
      summary: list
        ? `${resource} cannot be listed: ${list.error}`
        : `objects of ${resource} could not be decoded, ${timesText(count)}`,
      evidence: [
        count === 0
          ? evidence("error of a list", list!.error!)
          : evidence("decoding errors", `${count}`, "0", "since the API server started"),
      ],
      fix: decodingSteps(observation, resource, list?.error),
      verify: kubectl(observation, sh`get ${resource} -A`),
    };
  });
}

/** Each cause has its premise. `error` is absent if no list could be sent. */
function decodingSteps(observation: Observation, resource: string, error: string | undefined): Step[] {
  const text = `put back the earlier key, as the last one in the encryption configuration of each API server, or start its KMS plugin. Keep the new key too. This shows the file.`;
  const keys = [
    onControlPlane(text, sh`grep encryption ${apiServerSettings(observation)}`),
    restartComponentStep(observation, "let the API server read the keys.", "kube-apiserver"),
  ].map((step): Step => ({ ...step, premises: [{ of: "encryption", error }] }));
  if (NOT_DECRYPTED.test(error ?? "")) return keys;
  const versions: Step = {
    text: "if the definition no longer serves one of these stored versions, serve it again.",
    command: kubectl(observation, sh`get crd ${resource} -o jsonpath='{.status.storedVersions}'`),
    premises: [{ of: "custom resource", resource }],
  };
  return [...keys, versions, ...damagedObjectSteps(observation, resource, error !== undefined)];
}

/** The error of a list names no key, but a request for one object fails only if that is the damaged one. */
function damagedObjectSteps(observation: Observation, resource: string, isListed: boolean): Step[] {
  if (!observation.members.some(({ reachable }) => reachable)) return [EXAMINE_NODE];
  const [plural = "", ...labels] = resource.split(".");
  const isCustom = observation.kubernetes!.testedLists?.some(
    (one) => one.resource === resource && one.isCustom,
  );
  const root = observation.node?.apiServerFlags?.["etcd-prefix"]?.replace(/\/$/, "") ?? "/registry";
  const folder = isCustom ? `${labels.join(".")}/${plural}` : (KEY_FOLDERS[plural] ?? plural);
  const list = etcdctl(observation, sh`get --prefix --keys-only -- ${`${root}/${folder}/`}`);
  const get = kubectl(
    observation,
    sh`get -n "$(basename "$(dirname "$key")")" -- ${resource} "$(basename "$key")"`,
  );
  const find = {
    text: "find the keys of the objects that cannot be read.",
    command: sh`for key in $(${[list]}); do ${[get]} >/dev/null || echo "$key"; done`,
  };
  const text =
    "if only a few are damaged, save a snapshot, delete those keys with `etcdctl del`, and create the objects again from their manifests, or from a backup with `cairn restore-keys`.";
  return isListed ? [find, { text }] : [find];
}

/** The size, latency and errors of an etcd that the doctor cannot reach. */
function hiddenEtcd(replicas: Replicas, observation: Observation): Judgement {
  if (observation.members.some(({ reachable }) => reachable)) return undefined;
  const size = Math.max(
    0,
    ...DATABASE_SIZES.flatMap((name) => [...highestBy(replicas, name, undefined).values()]),
  );
  const seconds = highestOf(...replicas.map((metrics) => quantile(metrics, STORAGE_TIME, 0.99)?.value));
  const failed = Math.max(...replicas.map(failedShare));
  // eks.db-size knows the real limit.
  const isJudged = observation.eks !== undefined && typeof databaseUse(observation) !== "string";
  const quotas = isJudged ? [] : QUOTAS.slice(observation.kubernetes!.server.includes(".eks.") ? 1 : 0);
  const quota = quotas.find((bytes) => size >= NEAR.from * bytes && size <= NEAR.to * bytes);
  const near = quota === undefined ? "" : `, near the usual quota of ${bytesText(quota)}`;
  const facts = [
    ...(size > 0 ? [evidence("database size", bytesText(size) + near)] : []),
    ...(seconds > 0 ? [evidence("latency (p99)", secondsText(seconds))] : []),
    ...(failed > 0 ? [evidence("failed requests", percentText(failed))] : []),
  ];
  if (facts.length === 0) return "the API server's metrics say nothing about etcd";
  // api.storage-slow needs two readings, so slowness on a saved page is reported here.
  const isSlow = seconds > SLOW_SECONDS && replicas.some(({ isSaved }) => isSaved);
  return {
    severity: quota !== undefined || failed > ERRORS.share || isSlow ? "warning" : "info",
    summary: `the API server shows of etcd: ${facts.map(({ what, value }) => `${what} ${value}`).join("; ")}`,
    evidence: facts,
    fix: [
      { text: "see which resources have the most objects.", command: showObjectCounts(observation) },
      EXAMINE_NODE,
    ],
    verify: showApiMetric(observation, sh`-e apiserver_storage_size_bytes -e etcd_request_errors_total`),
  };
}

function failedShare(metrics: MetricsView): number {
  const count = metrics.isSaved ? countedEver : counted;
  const errors = count(metrics, "etcd_request_errors_total");
  const all = count(metrics, "etcd_requests_total");
  return errors < ERRORS.countMin || all === 0 ? 0 : errors / all;
}
