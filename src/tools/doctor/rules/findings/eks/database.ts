// Findings about the etcd that AWS runs for an EKS cluster. Its users cannot compact or defragment it, so only fewer
// objects or a larger tier give it more space.
import { countOf } from "../../../../../base/count-of.ts";
import { sh } from "../../../../../base/shell.ts";
import { eventTtlStep, waitStep, withSupportCase } from "../../../advice/eks-advice.ts";
import { kubectl, showObjectCounts, sum } from "../../../facts/api-view.ts";
import { contentOf } from "../../../facts/content-facts.ts";
import {
  type DatabaseUse,
  databaseUse,
  type EksCluster,
  judgeEks,
  showCluster,
} from "../../../facts/eks-facts.ts";
import { grade, type Judgement } from "../../../facts/judge.ts";
import { bytesText, evidence, percentText } from "../../../model/evidence.ts";
import type { Finding, Step } from "../../../model/finding.ts";
import type { Observation } from "../../../model/observation.ts";

const LIMITS = { warning: 0.65, critical: 0.8 };
/** The limits for a database that will be full within a day. */
const LIMITS_IF_GROWING = { warning: 0, critical: 0.5 };
const FULL_SOON_HOURS = 24;
/** A shorter interval says nothing about the growth of a day. */
const TREND_SECONDS_MIN = 3600;
const FULL = /database space exceeded/;
/** Clients that resume an old watch cause this error on every healthy cluster. */
const USUAL_ERROR = /required revision/;
/** A leader change, as at each update, causes some errors. */
const ERRORS_MIN = 10;

export const eksDatabaseFindings: readonly Finding[] = [
  {
    id: "eks.db-size",
    title: "The cluster's database is nearly full",
    symptom: "Nothing yet.",
    cause: "Objects pile up: events, finished jobs, reports of operators, large ConfigMaps.",
    check: judgeUse((use, observation) => {
      const hours = hoursUntilFull(use);
      const isGrowing = hours <= FULL_SOON_HOURS;
      const severity = grade(use.share, isGrowing ? LIMITS_IF_GROWING : LIMITS);
      if (severity === undefined) return undefined;
      const soon = isGrowing ? `, and is full in ${countOf(Math.ceil(hours), "hour")}` : "";
      return {
        severity,
        summary: `the database has ${bytesText(use.bytes)} of at most ${bytesText(use.limit)}${soon}`,
        evidence: [
          evidence("used of the limit", percentText(use.share), "below 65 %", "last minute in CloudWatch"),
        ],
        fix: spaceSteps(observation),
        verify: showCluster(observation, "health"),
      };
    }),
  },
  {
    id: "eks.db-read-only",
    title: "The cluster is read-only, because its database is full",
    symptom: "Every change fails with `etcdserver: mvcc: database space exceeded`; reading works.",
    cause: "Objects have filled the database up to the limit of the tier.",
    check: judgeEks("DescribeCluster", readOnly),
  },
  {
    id: "eks.db-objects",
    title: "These objects fill the database",
    symptom: "The database grows; lists of one resource take long.",
    cause: "A client creates objects faster than they are deleted.",
    check: judgeUse(({ share }, observation) => {
      if (share < LIMITS.warning) return undefined;
      const objects = observation.kubernetes?.objects;
      if (objects === undefined) return "no counts of objects from the API server";
      const most = Object.entries(objects).sort(([, a], [, b]) => b - a);
      if (most.length === 0) return undefined;
      const [resource, count] = most[0]!;
      return {
        severity: "warning",
        summary: `${resource} has the most objects: ${count}`,
        evidence: most.slice(0, 3).map(([name, total]) => evidence(name, `${countOf(total, "object")}`)),
        fix: spaceSteps(observation, resource),
        verify: showObjectCounts(observation),
      };
    }),
  },
  {
    id: "eks.log-storage",
    title: "The API server's log reports errors of etcd",
    symptom: "Changes fail with `etcdserver: …`, at times or always.",
    cause: "The storage of the control plane is slow, is being replaced, or is full.",
    check: judgeEks("GetQueryResults", ({ storage, minutes }, observation) => {
      const errors = storage.filter(({ text }) => !USUAL_ERROR.test(text));
      const count = sum(errors.map(({ times }) => times));
      const isFull = errors.some(({ text }) => FULL.test(text));
      if (count < ERRORS_MIN && !isFull) return undefined;
      const found = {
        summary: `etcd rejected or lost ${countOf(count, "request")} of the API server: ${errors[0]!.text}`,
        evidence: errors.map(({ text, times }) =>
          evidence(text, countOf(times, "time"), undefined, `over ${minutes} minutes`),
        ),
        verify: sh`cairn doctor --logs`,
      };
      if (isFull) return { ...found, severity: "critical", fix: spaceSteps(observation) };
      const fix = [waitStep("AWS replaces a broken member of etcd by itself")];
      return withSupportCase(observation, { ...found, severity: "warning", fix });
    }),
  },
];

function judgeUse(judge: (use: DatabaseUse, observation: Observation) => Judgement): Finding["check"] {
  return judgeEks("GetMetricData", (_, observation) => {
    const use = databaseUse(observation);
    return typeof use === "string" ? use : judge(use, observation);
  });
}

function hoursUntilFull({ series, limit, bytes }: DatabaseUse): number {
  const [start, size] = series[0]!;
  const seconds = series.at(-1)![0] - start;
  if (seconds < TREND_SECONDS_MIN || bytes <= size) return Number.POSITIVE_INFINITY;
  return Math.max(0, ((limit - bytes) / (bytes - size)) * (seconds / 3600));
}

/** The API server's estimate of the bytes is preferred, because the most numerous objects may be small. */
function spaceSteps(observation: Observation, resource = contentOf(observation)[0]?.name): Step[] {
  // The largest resource may be at rest, and the API server does not say what has grown.
  const text = "run this twice, a minute apart, and stop the writer of the resource whose count grows";
  return [
    { text, command: showObjectCounts(observation) },
    { text: `delete the ${resource ?? "objects"} that nobody needs, with \`kubectl delete\`` },
    ...(/^events\b/.test(resource ?? "events") ? [eventTtlStep(observation)] : []),
  ];
}

function readOnly({ health }: EksCluster, observation: Observation): Judgement {
  const use = databaseUse(observation);
  const texts = [
    ...(observation.kubernetes?.replicas ?? []).flatMap(({ http, error = "" }) => [
      error,
      ...Object.values(http).map(({ body }) => body),
    ]),
    ...(health?.issues ?? []).map(({ message = "" }) => message),
  ];
  const error = texts.flatMap((text) => text.split("\n")).find((line) => FULL.test(line));
  if (error === undefined && typeof use === "string") return use;
  const size = typeof use === "string" ? undefined : use;
  if (error === undefined && (size!.isUpperBound || size!.share < 1)) return undefined;
  return withSupportCase(observation, {
    severity: "critical",
    summary: "the database is full, and the API server rejects every write",
    evidence: [
      ...(error === undefined ? [] : [evidence("error", error)]),
      ...(size === undefined
        ? []
        : [evidence("size of the database", bytesText(size.bytes), `below ${bytesText(size.limit)}`)]),
    ],
    fix: spaceSteps(observation),
    // A dry run would succeed even now, because it never writes to etcd.
    verify: sh`${[kubectl(observation, sh`create configmap doctor-check`)]} && ${[kubectl(observation, sh`delete configmap doctor-check`)]}`,
  });
}
