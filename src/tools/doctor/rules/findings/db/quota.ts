// Findings about the database's quota: the NOSPACE alarm, growth that will cause it, and what fills the database.

import { countOf } from "../../../../../base/count-of.ts";
import { type Shell, sh } from "../../../../../base/shell.ts";
import { memoryForQuota, memoryQuotaBytes } from "../../../../../core/apply/memory-quota.ts";
import { showMetric } from "../../../advice/member-commands.ts";
import { cluster, etcdctl, nameOf } from "../../../facts/cluster-facts.ts";
import {
  contentEvidence,
  contentOf,
  growthText,
  reduceStep,
  writesSpan,
} from "../../../facts/content-facts.ts";
import { eachMember, isCairn, type Judgement, judged } from "../../../facts/judge.ts";
import {
  countedEver,
  gauge,
  gaugeBefore,
  historySeries,
  valuesOfLabel,
} from "../../../facts/metrics-view.ts";
import { exceeds, isEtcd, isUnknown, type Observed } from "../../../facts/observed.ts";
import {
  COMPACTION_HELD,
  compactSteps,
  defragSteps,
  fullest,
  hasOldRevisions,
  historyOf,
  isAllCairn,
  isFull,
  isFullDevice,
  isOutOfMemory,
  liveBytesOf,
  MEMORY_NEEDED,
  MEMORY_QUOTA_USED,
  quotaOf,
  spaceOf,
} from "../../../facts/space-facts.ts";
import { bytesText, evidence, percentText, secondsText } from "../../../model/evidence.ts";
import type { Finding, Step } from "../../../model/finding.ts";
import type { MemberView, Observation } from "../../../model/observation.ts";
import { threshold } from "../../thresholds.ts";

const SIZE = "etcd_mvcc_db_total_size_in_bytes";
const PREFIX_USED = "cairn_prefix_quota_used_bytes";
const MEMORY_LIMIT = "cairn_memory_limit_bytes";
/** A database of at least this size shows how much memory its kind of data needs. */
const REPRESENTATIVE_BYTES = 16 * 1024 ** 2;
const GIB = 1024 ** 3;
const HOUR = 3600;
const NO_ALARMS = "no member reported its alarms";
const NO_SIZE = "no member reported its database's size and quota";
const NO_KEYS = "keys by prefix: they are counted when the database has a problem, or with --count-keys";
const STATUS = sh`endpoint status --cluster -w table`;
const RESTART = "on each member, and run `cairn member restart --apply` there.";
const AFTER_DELETION = { text: "after a deletion, run `cairn doctor` again for the next compaction." };

export const quotaFindings: readonly Finding[] = [
  {
    id: "db.nospace",
    title: "The database is full",
    symptom:
      "Creating and updating fail with `mvcc: database space exceeded`; reading works, and so does deleting, except of pods, namespaces and objects with finalizers. `/health` says false. Cairn still accepts the writes of prefixes that write little, while its reserve lasts.",
    cause:
      "The database has reached its quota (--quota-backend-bytes), so a member raised the NOSPACE alarm.",
    check: judged((observation) => {
      const names = nospaceMembers(observation);
      if (names === undefined) return NO_ALARMS;
      const space = fullest(observation);
      const isStale = hasRoom(observation);
      if (names.length === 0 || isStale === true) return undefined;
      const history = historyOf(observation);
      const up = observation.members.filter(({ reachable }) => reachable).map(nameOf);
      const clearsItself = isAllCairn(observation) && names.every((name) => up.includes(name));
      // Cairn keeps a reserve for small updates, and for the prefixes that have not filled the database.
      const refused = isAllCairn(observation) ? "the writes that fill it" : "writes";
      const clears = {
        text: "the alarm clears itself once space is freed and the rejected write fits into 95 % of the quota; there is nothing to defragment.",
        command: etcdctl(observation, sh`alarm list`),
      };
      return {
        severity: "critical",
        // Each step is a write, so a lost quorum has to be repaired first.
        role: cluster(observation).spare < 0 ? { stage: "etcd" } : undefined,
        ...(isUnknown(isStale)
          ? {
              title: "The cluster refuses writes",
              basis: "guess",
              summary: `the alarm NOSPACE blocks writes, and it is unknown whether the database is still full: ${isStale.unknown}`,
            }
          : {
              summary: `the database is full and the cluster refuses ${refused}: ${bytesText(space!.used)} of ${bytesText(space!.quota)} are used${causeText(observation)}`,
            }),
        evidence: [
          evidence("alarm NOSPACE", `raised by ${names.join(", ")}`, "none"),
          ...(space
            ? [evidence(`used of the quota on ${nameOf(space.member)}`, percentText(space.share), "< 80 %")]
            : []),
          ...(history ? [evidence("revisions since the last compaction", String(history.kept))] : []),
          ...contentEvidence(observation, 2),
        ],
        fix: freeingSteps(observation, clearsItself ? clears : disarmStep(observation)),
        verify: etcdctl(observation, sh`alarm list`),
      };
    }),
  },
  {
    id: "db.alarm-stale",
    title: "Writes are still blocked though the database has space",
    symptom: "`mvcc: database space exceeded`, after somebody has already freed space.",
    cause: "etcd keeps the NOSPACE alarm until somebody disarms it.",
    check: judged((observation) => {
      const names = nospaceMembers(observation);
      if (names === undefined) return NO_ALARMS;
      if (names.length === 0) return undefined;
      const isStale = hasRoom(observation);
      if (isStale !== true) return isStale === false ? undefined : isStale.unknown;
      const space = fullest(observation)!;
      return {
        severity: isAllCairn(observation) ? "warning" : "critical",
        summary: `the NOSPACE alarm blocks writes, but only ${bytesText(space.used)} of ${bytesText(space.quota)} are used`,
        evidence: [
          evidence("alarm NOSPACE", "raised", "none"),
          evidence("used of the quota, fullest member", percentText(space.share), "< 90 %"),
        ],
        fix: [disarmStep(observation)],
        verify: etcdctl(observation, sh`alarm list`),
      };
    }),
  },
  threshold({
    id: "db.quota",
    title: "The database is nearly full",
    symptom: "Nothing yet.",
    cause: "The database grows, or its file was never defragmented after a compaction.",
    what: "used of the quota",
    measure: (observation) => {
      const space = fullest(observation);
      if (space === undefined) return [NO_SIZE];
      const filler = causeText(observation);
      const title = space.share < 1 ? undefined : "The database has reached its quota";
      return [{ ...space, value: space.share, title, filler, evidence: contentEvidence(observation, 2) }];
    },
    limits: { info: 0.65, warning: 0.75, critical: 0.85 },
    unit: percentText,
    summary: ({ member, used, quota, filler }) =>
      `the database of ${nameOf(member)} has ${bytesText(used)} of at most ${bytesText(quota)}${filler}`,
    fix: (_, observation) => freeingSteps(observation),
    verify: (_, observation) => etcdctl(observation, STATUS),
  }),
  threshold({
    id: "db.prefix-quota",
    title: "A prefix is at or near its own quota",
    symptom: "`mvcc: database space exceeded` for some keys, without an alarm.",
    cause: "The keys of a prefix and their history fill its quota in --prefix-quota-bytes.",
    what: "used of the prefix's quota",
    measure: fullestPrefixes,
    limits: { warning: 0.8, critical: 0.99 },
    unit: percentText,
    summary: ({ prefix }, shown) => `${prefix} uses ${shown} of its own quota, beyond which its writes fail`,
    fix: ({ prefix }, observation) => [
      ...compactSteps(observation),
      { text: `if it stays full, raise --prefix-quota-bytes ${RESTART} Or take the next steps.` },
      reduceStep(observation, prefix),
      AFTER_DELETION,
    ],
    verify: ({ member }, observation) => showMetric(observation, member, PREFIX_USED),
  }),
  {
    id: "db.full-soon",
    title: "The database will be full soon",
    symptom: "Nothing yet.",
    cause: "Something writes much more than before.",
    check: judged((observation) => {
      const space = fullest(observation);
      const growth = space && growthOf(observation, space.member);
      if (space === undefined || growth === undefined) return "two sizes of the database at different times";
      const isShort = growth.seconds < HOUR;
      const left = space.quota - space.used;
      const seconds = left / growth.bytesPerSecond;
      // The growth of a few seconds says little about the next hours, so it only counts in a half-full database.
      if (left <= 0 || seconds <= 0 || seconds > 24 * HOUR || (isShort && space.share < 0.5))
        return undefined;
      const span = `over ${secondsText(growth.seconds)}`;
      return {
        severity: seconds < 4 * HOUR && !isShort ? "critical" : "warning",
        summary: `the database is full in ${secondsText(seconds)} if it goes on growing like this${growthText(observation)}`,
        evidence: [
          evidence(
            "growth per hour",
            bytesText(growth.bytesPerSecond * HOUR),
            `< ${bytesText(left / 24)}`,
            span,
          ),
          evidence(`used of the quota on ${nameOf(space.member)}`, percentText(space.share)),
        ],
        fix: [reduceStep(observation), ...compactSteps(observation, true)],
        verify: etcdctl(observation, STATUS),
      };
    }),
  },
  threshold({
    id: "db.quota-default",
    title: "The database may only grow to 2 GiB",
    symptom: "Nothing yet.",
    cause: "--quota-backend-bytes is not set, and etcd's default is small for Kubernetes.",
    what: "used of the default quota",
    measure: (observation) => {
      const space = fullest(observation);
      if (space === undefined) return [NO_SIZE];
      return space.quota === 2 * GIB && servesKubernetes(observation)
        ? [{ ...space, value: space.share }]
        : [];
    },
    limits: { info: 0, warning: 0.5 },
    unit: percentText,
    summary: ({ used }) => `the database has ${bytesText(used)}, and may only grow to 2 GiB`,
    fix: () => [{ text: `set --quota-backend-bytes=${8 * GIB} ${RESTART}` }],
    verify: () => sh`cairn doctor --all`,
  }),
  {
    id: "mem.quota",
    title: "The memory limit cannot hold the quota",
    symptom: "Nothing yet; later, `mvcc: database space exceeded` although the database is below its quota.",
    cause:
      "Cairn keeps an index of all keys, revisions and leases in memory. If the values are small, it outgrows this member's memory before the database reaches --quota-backend-bytes.",
    check: eachMember(judgeMemory),
  },
  {
    id: "mem.out",
    title: "A member is out of memory",
    symptom:
      "One member refuses all clients with `this member is out of memory` or `there is no connection available`.",
    cause:
      "The index of all keys, revisions and leases has outgrown this member's memory limit. The others have more.",
    check: eachMember(judgeShortage),
  },
  {
    id: "db.who",
    title: "What fills the database",
    symptom: "The database grows.",
    cause: "One kind of object is much larger, or written much more often, than the others.",
    check: judged((observation) => {
      const [top] = contentOf(observation);
      if (top === undefined) return observation.keys === undefined ? NO_KEYS : undefined;
      const prefix = observation.keys === undefined ? "/registry/" : top.name;
      return {
        severity: "info",
        summary: top.text,
        evidence: contentEvidence(observation, 5),
        fix: [reduceStep(observation)],
        verify: etcdctl(
          observation,
          sh`${[get(prefix, sh`--prefix --keys-only --limit=1 -w fields`)]}   # Count`,
        ),
      };
    }),
  },
  threshold({
    id: "db.hot-key",
    title: "One object is written all the time",
    symptom: "The database grows though no objects are added.",
    cause: "A controller writes the same object in a loop, or two controllers undo each other's changes.",
    what: "writes of the busiest key",
    measure: ({ keys }) => {
      if (keys?.busiest === undefined) return [keys ? "writes by key (--count-keys)" : NO_KEYS];
      const span = writesSpan(keys.sinceRevision);
      const others = keys.busiest
        .slice(1, 3)
        .map(({ key, writes }) => evidence(key, countOf(writes, "write"), undefined, span));
      return keys.busiest
        .slice(0, 1)
        .map(({ key, writes }) => ({ key, value: writes, span, evidence: others }));
    },
    limits: { warning: 1000 },
    summary: ({ key }, shown) => `${key} was written ${shown} times since the last compaction`,
    fix: () => [
      {
        text: "find the client that writes it: the API server's audit log has the user agent. Stop or fix that controller.",
      },
    ],
    verify: ({ key }, observation) => etcdctl(observation, get(key, sh`--keys-only -w fields`)),
  }),
];

/**
 * The names of the members whose quota caused the alarm. Undefined if no member could be asked. Alarms for a full disk
 * belong to disk.full, and those of a member that is out of memory to mem.out.
 */
function nospaceMembers({ members }: Observation): string[] | undefined {
  // A busy member may respond only over gRPC or only over HTTP.
  const reports = members.flatMap(({ id, alarms, http }) => {
    if (alarms !== undefined)
      return [alarms.filter(({ alarm }) => alarm === "NOSPACE").map(({ memberId }) => memberId)];
    const health = http?.["/health"]?.body;
    return health === undefined ? [] : [health.includes("ALARM NOSPACE") ? [id] : []];
  });
  if (reports.length === 0) return undefined;
  return [...new Set(reports.flat())].flatMap((id) => {
    const member = members.find((one) => one.id === id);
    if (member === undefined) return [id];
    return isFullDevice(member) || isOutOfMemory(member) ? [] : [nameOf(member)];
  });
}

/** Whether all members are below their quota. Only its metrics show whether a member of Cairn has reached that of its memory. */
function hasRoom(observation: Observation): Observed<boolean> {
  const space = fullest(observation);
  if (space !== undefined && isFull(space)) return false;
  const unseen = observation.members.find(
    (one) =>
      one.reachable &&
      !isOutOfMemory(one) &&
      (spaceOf(one) === undefined || (one.metrics === undefined && isEtcd(one) !== true)),
  );
  if (unseen !== undefined)
    return { unknown: `${nameOf(unseen)} has not reported its size, quota and metrics` };
  return space !== undefined || { unknown: NO_SIZE };
}

/** Each prefix with a quota, on the member where it is fullest. */
function fullestPrefixes({ members }: Observation) {
  if (members.every(({ metrics }) => metrics === undefined)) return [NO_SIZE];
  const all = members.flatMap((member) =>
    valuesOfLabel(member.metrics, PREFIX_USED, "prefix").map((prefix) => {
      const quota = gauge(member.metrics, "cairn_prefix_quota_bytes", { prefix }) ?? Infinity;
      return { member, prefix, value: gauge(member.metrics, PREFIX_USED, { prefix })! / quota };
    }),
  );
  return [...new Map(all.sort((a, b) => a.value - b.value).map((one) => [one.prefix, one])).values()];
}

function judgeShortage(observation: Observation, member: MemberView): Judgement {
  const subject = nameOf(member);
  if (member.metrics === undefined) return `the metrics of ${subject}`;
  if (!isOutOfMemory(member)) return undefined;
  const limit = gauge(member.metrics, MEMORY_LIMIT);
  const needed = gauge(member.metrics, MEMORY_NEEDED)!;
  return {
    severity: "critical",
    subject,
    summary: `${subject} is out of memory and serves no clients: it ${limit === undefined ? "" : `has ${bytesText(limit)}, and `}needs ${bytesText(needed)}`,
    evidence: [
      evidence("memory limit", limit === undefined ? "unknown" : bytesText(limit), `≥ ${bytesText(needed)}`),
    ],
    fix: [
      {
        text: `restart the member with a memory limit of at least ${Math.ceil(needed / 1024 ** 2)} MiB, best that of the others. Its data is sound, and its log says if it also needs a larger heap.`,
        on: subject,
      },
      {
        text: "or delete keys and compact through the other members: it returns by itself once the data fits.",
      },
    ],
    verify: showMetric(observation, member, MEMORY_NEEDED),
  };
}

function judgeMemory(observation: Observation, member: MemberView): Judgement {
  if (member.metrics !== undefined && !isCairn(member)) return undefined;
  const subject = nameOf(member);
  const limit = gauge(member.metrics, MEMORY_LIMIT);
  if (limit === undefined) return `the memory limit of ${subject}`;
  const [quota, space] = [quotaOf(member), spaceOf(member)];
  if (quota === undefined || space === undefined) return undefined;
  const used = countedEver(member.metrics, MEMORY_QUOTA_USED);
  const perByte = (used * memoryQuotaBytes(limit)) / space.used;
  const needed = memoryForQuota(quota, space.isMemoryBound ? perByte : undefined);
  if (limit >= needed) return undefined;
  const hasLargeValues = space.used >= REPRESENTATIVE_BYTES && used < space.used / quota;
  return {
    severity: hasLargeValues ? "info" : "warning",
    subject,
    summary: `the memory limit of ${subject}, ${bytesText(limit)}, cannot hold a quota of ${bytesText(quota)} in small values`,
    evidence: [
      evidence("memory limit", bytesText(limit), `≥ ${bytesText(needed)}`),
      evidence("used of the memory quota", percentText(used)),
    ],
    fix: [
      {
        text: `restart the member with ${Math.ceil(needed / 1024 ** 2)} MiB of memory, or lower --quota-backend-bytes on all members; see docs/sizing.md.`,
        on: subject,
      },
    ],
    verify: showMetric(observation, member, MEMORY_LIMIT),
  };
}

/** Continues a summary with the reason why the database is full. */
function causeText(observation: Observation): string {
  const held = observation.members.find(({ metrics }) => gauge(metrics, COMPACTION_HELD));
  if (held !== undefined) return `; a snapshot or another long read of ${nameOf(held)} holds back compaction`;
  const space = fullest(observation);
  const memory = space?.isMemoryBound ? ` (the memory limit of ${nameOf(space.member)} allows no more)` : "";
  return memory + growthText(observation);
}

function disarmStep(observation: Observation): Step {
  return { text: "allow writes again.", command: etcdctl(observation, sh`alarm disarm`) };
}

/**
 * A compaction frees only old revisions. If the present objects fill the database, the quota must be raised, or some
 * objects must be deleted.
 */
function freeingSteps(observation: Observation, ...last: Step[]): Step[] {
  const defrags = defragSteps(observation, undefined, true);
  // Without a smaller file, the next write would raise the alarm again.
  const premises = defrags[0]?.premises ?? [];
  const shrink = [...defrags, ...last.map((step) => ({ ...step, premises }))];
  const { quota = Infinity, isMemoryBound, inUse } = fullest(observation) ?? {};
  // Until its next write, etcd still counts what a compaction has freed.
  const isAllLive = hasOldRevisions(observation) === false && exceeds(historyOf(observation)?.kept, 0);
  const liveBytes = isAllLive && inUse !== undefined ? inUse : liveBytesOf(observation);
  const larger = `--quota-backend-bytes=${Math.min(2 * quota, 8 * GIB)}`;
  const raise = { text: `to make room without deleting keys, set ${larger} ${RESTART}`, needsSpare: true };
  const room = [...(quota < 8 * GIB && !isMemoryBound ? [raise] : []), reduceStep(observation)];
  return !isUnknown(liveBytes) && liveBytes > 0.75 * quota
    ? [...room, ...compactSteps(observation, true), ...shrink]
    : [...compactSteps(observation), ...shrink, ...room, AFTER_DELETION];
}

/** The steepest growth of at least an hour in Prometheus, or else that between the two readings. */
function growthOf(
  { history }: Observation,
  { metrics }: MemberView,
): { readonly bytesPerSecond: number; readonly seconds: number } | undefined {
  const slopes = historySeries(history, SIZE).flatMap((points) => {
    const [[from, first] = [0, 0], [to, last] = [0, 0]] = [points[0], points.at(-1)];
    return to - from < HOUR ? [] : [{ bytesPerSecond: (last - first) / (to - from), seconds: to - from }];
  });
  if (slopes.length > 0) return slopes.sort((a, b) => b.bytesPerSecond - a.bytesPerSecond)[0];
  if (!metrics?.seconds) return undefined;
  const [first, last] = [gaugeBefore(metrics, SIZE), gauge(metrics, SIZE)];
  if (first === undefined || last === undefined) return undefined;
  return { bytesPerSecond: (last - first) / metrics.seconds, seconds: metrics.seconds };
}

function servesKubernetes({ kubernetes, target, keys }: Observation): boolean {
  return (
    kubernetes !== undefined ||
    target.supervisor.kind === "static-pod" ||
    (keys?.prefixes.some(({ prefix }) => prefix.startsWith("/registry/")) ?? false)
  );
}

function get(key: string, flags: Shell): Shell {
  return key.startsWith("-") ? sh`get ${[flags]} -- ${key}` : sh`get ${key} ${[flags]}`;
}
