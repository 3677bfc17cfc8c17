// Findings about versions. Bugs of etcd do not apply to Cairn, which reports the version that it is compatible with.

import { sh } from "../../../../../base/shell.ts";
import { parseVersion } from "../../../../../core/cluster/versions.ts";
import { knownBug } from "../../../../host/cluster/versions.ts";
import { showMetric } from "../../../advice/member-commands.ts";
import { etcdctl, nameOf } from "../../../facts/cluster-facts.ts";
import { isCairn, judged, withMetrics } from "../../../facts/judge.ts";
import { gauge, valuesOfLabel } from "../../../facts/metrics-view.ts";
import { exceeds } from "../../../facts/observed.ts";
import { evidence } from "../../../model/evidence.ts";
import type { Finding, Severity } from "../../../model/finding.ts";
import type { MemberView } from "../../../model/observation.ts";

const INTERNAL_MISSING = "cairn_node_internal_missing";
const NO_VERSIONS = "no member reported its version";
const STATUS = sh`endpoint status --cluster -w table`;

/** The first patch release without the bug, by minor version of etcd 3. */
type Fixed = Readonly<Record<number, number>>;
/** CVE-2026-84304, in grpc-go. */
const EXHAUSTS_MEMORY: Fixed = { 5: 34, 6: 15, 7: 2 };

export const versionFindings: readonly Finding[] = [
  {
    id: "ver.advisory",
    title: "This version of etcd has a vulnerability",
    symptom: "Nothing.",
    cause: "A patch release that closes it was not installed.",
    isAdvisory: true,
    check: outdated(({ minor, patch }, members) => {
      if (!exceeds(EXHAUSTS_MEMORY[minor], patch)) return undefined;
      const why = "lets every client that can reach its port exhaust its memory (CVE-2026-84304)";
      const severity = members.some(({ wantsUser }) => wantsUser) ? "critical" : "warning";
      return [severity, why, `3.${minor}.${EXHAUSTS_MEMORY[minor]} or later`];
    }),
  },
  {
    id: "ver.known-bad",
    title: "This version of etcd has a known bug",
    symptom: "Members differ after a crash, or an upgrade fails.",
    cause: "The version was never brought to its newest patch release.",
    isAdvisory: true,
    check: outdated(({ text }) => {
      const bug = knownBug(text);
      return bug && [bug.severity, bug.effect, bug.wanted];
    }),
  },
  {
    id: "ver.support",
    title: "This version of etcd is no longer supported",
    symptom: "Nothing.",
    cause: "Support for 3.4 ended in June 2026.",
    isAdvisory: true,
    check: outdated(({ minor }) =>
      minor >= 5 ? undefined : ["warning", "gets no fixes any more", `the newest 3.${minor + 1}, then on`],
    ),
  },
  {
    id: "ver.downgrade-open",
    title: "A downgrade is unfinished",
    symptom: "An upgrade is refused: `cluster has a downgrade job in progress`.",
    cause: "`downgrade enable` was called, and the downgrade was given up halfway.",
    check: judged((observation) => {
      const all = observation.members.filter(versionOf);
      if (all.length === 0) return NO_VERSIONS;
      const [target] = all.flatMap(({ status }) => status!.downgradeTarget ?? []);
      if (target === undefined) return undefined;
      return {
        severity: "warning",
        summary: `a downgrade to ${target} was begun and is not finished`,
        evidence: [evidence("target of the downgrade", target, "none")],
        fix: [
          {
            text: "cancel it, unless you are in the middle of it.",
            command: etcdctl(observation, sh`downgrade cancel`),
          },
        ],
        verify: etcdctl(observation, STATUS),
      };
    }),
  },
  {
    id: "ver.node-internals",
    title: "A protection is off on this version of Node",
    symptom:
      "At its start, the member logs `a protection is disabled because an internal API of Node does not work`.",
    cause:
      "The member runs on a version of Node, or on another runtime, whose internals Cairn does not know.",
    check: withMetrics((observation, member) => {
      const name = nameOf(member);
      const features = valuesOfLabel(member.metrics, INTERNAL_MISSING, "feature").filter((feature) =>
        gauge(member.metrics, INTERNAL_MISSING, { feature }),
      );
      if (features.length === 0) return undefined;
      const text =
        "run Cairn's single executable or its image, which contain a tested Node, and report the log line.";
      return {
        severity: "warning",
        subject: name,
        summary: `${name} runs without ${features.join(", ")}`,
        evidence: features.map((feature) => evidence(feature, "off", "on")),
        fix: [{ text, on: name }],
        verify: sh`${[showMetric(observation, member, INTERNAL_MISSING)]}   # all are 0`,
      };
    }),
  },
];

type Version = { readonly text: string; readonly minor: number; readonly patch: number };
type Objection = readonly [Severity, why: string, wanted: string];

/** Undefined if the member has not reported a version of etcd 3. */
function versionOf({ status }: MemberView): Version | undefined {
  const text = status?.version ?? "";
  const parsed = parseVersion(text);
  return parsed?.major === 3 ? { text, minor: parsed.minor, patch: parsed.patch } : undefined;
}

/** One occurrence for each version of etcd for which `judge` reports a problem. */
function outdated(
  judge: (version: Version, members: readonly MemberView[]) => Objection | undefined,
): Finding["check"] {
  return judged((observation) => {
    const all = observation.members.filter(versionOf);
    if (all.length === 0) return NO_VERSIONS;
    const etcd = all.filter((member) => !isCairn(member));
    return [...new Set(etcd.map(({ status }) => status!.version))].map((text) => {
      const members = etcd.filter(({ status }) => status!.version === text);
      const names = members.map(nameOf).join(", ");
      const objection = judge(versionOf(members[0]!)!, members);
      if (objection === undefined) return undefined;
      const [severity, why, wanted] = objection;
      return {
        severity,
        ...(members.length === 1 && { subject: names }),
        summary: `etcd ${text} ${why}`,
        evidence: [evidence(`version of ${names}`, text, wanted)],
        fix: [
          {
            text: `upgrade to ${wanted}; save a snapshot first, then one member at a time, the leader last.`,
            command: etcdctl(observation, sh`snapshot save before-upgrade.db`, members[0]),
          },
        ],
        verify: etcdctl(observation, STATUS),
      };
    });
  });
}
