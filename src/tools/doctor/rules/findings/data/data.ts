// Findings about the integrity of the data: members that differ, a store that was emptied, a revision that went back,
// and risky settings.

import { sh } from "../../../../../base/shell.ts";
import { rivalsOfMember } from "../../../../host/copies/choice.ts";
import { isNewStore } from "../../../../host/copies/emptied.ts";
import { unsafeFlagsOf } from "../../../../host/settings/hazards.ts";
import { showMetric } from "../../../advice/member-commands.ts";
import { emptiedSteps, recoverySteps } from "../../../advice/planner/recovery-steps.ts";
import { apiMetrics, highestBy } from "../../../facts/api-view.ts";
import { cluster, etcdctl, nameOf } from "../../../facts/cluster-facts.ts";
import { areAtOneIndex, compareHashes } from "../../../facts/corrupt-member.ts";
import { emptiedCluster } from "../../../facts/emptied-facts.ts";
import {
  eachMember,
  isCairn,
  type Judgement,
  judged,
  logHit,
  memberHere,
  uptimeSeconds,
} from "../../../facts/judge.ts";
import { countedEver, gauge, historySeries, perSecond } from "../../../facts/metrics-view.ts";
import { BUMPED_REVISION, candidatesOf, isNewlyRestored, nodesOf } from "../../../facts/node-facts.ts";
import { exceeds, highestOf, isUnknown, ofMember } from "../../../facts/observed.ts";
import { evidence } from "../../../model/evidence.ts";
import type { Evidence, Finding, Occurrence, Severity } from "../../../model/finding.ts";
import type { MemberView, Observation } from "../../../model/observation.ts";

const FEATURES = "etcd_server_feature_enabled";
const REVISION = "etcd_debugging_mvcc_current_revision";
const CACHE_REVISION = "apiserver_watch_cache_resource_version";
const HASHES = sh`endpoint hashkv --cluster -w table`;
/** The readings are some seconds apart, and the revision grows in between. */
const APART_SECONDS = 60;
const SLACK_REVISIONS = 100;
/** A member may write between reporting its revision and its index. */
const RACE_REVISIONS = 20;
/** After this time, the old cluster's clients have been restarted or have exited. */
const RECENT_SECONDS = 86_400;
const RESTART_CLIENTS =
  "restart every program that uses etcd, such as the API servers. That is the whole repair: take the other steps only if you cannot restart them all.";

export const dataFindings: readonly Finding[] = [
  {
    id: "data.corrupt-alarm",
    title: "A member's data is corrupt",
    symptom: "Requests fail with `etcdserver: corrupt cluster`; `/health` says false.",
    cause:
      "The data of one member differs from the others'. On Cairn its checksums are right, so it cannot repair itself.",
    check: judged(corruptMembers),
  },
  {
    id: "data.hash-differs",
    title: "Members hold different data",
    symptom: "The same request gets different responses, depending on the member.",
    cause: "A member's database was damaged, edited, or written by a version with a known bug.",
    check: judged(differentHashes),
  },
  {
    id: "data.emptied",
    title: "A member has started without its data",
    symptom:
      "kubectl fails with `Forbidden` for kubernetes-admin, or the workloads are gone. etcd is healthy.",
    cause: "The member started on an empty directory: its volume was not mounted, or its files were deleted.",
    check: judged(emptiedStore),
  },
  {
    id: "data.revision-fell",
    title: "The revision went back after a restore",
    symptom: "Controllers and kubelets ignore changes; watches stay silent; objects are out of date.",
    cause: "A snapshot was restored without --bump-revision, or a majority has lost data.",
    check: judged(loweredRevision),
  },
  {
    id: "data.unsafe-flags",
    title: "A member runs with a dangerous flag",
    symptom: "Nothing, until a power failure, a restart or a membership change.",
    cause: "The flag was set for a test or a rescue, and was left there.",
    check: judged(({ node }) => {
      if (node === undefined) return "no member's flags: run the doctor on a member's machine";
      const { flags, nextFlags = flags, memberName: name, settings } = node;
      const [now, next] = [unsafeFlagsOf(flags), unsafeFlagsOf(nextFlags)];
      const unsafe = new Set([...next, ...now]);
      const has = (all: typeof now, flag: string): boolean => all.some((one) => one.flag === flag);
      return [...unsafe].map(({ flag, isOn, severity, why }) => ({
        severity,
        subject: name,
        summary: `${name} ${has(now, flag) ? "runs with" : "has in its settings"} --${flag}${isOn ? "" : "=false"}: ${why}`,
        evidence: [evidence(`--${flag}`, `${isOn}`, `${!isOn}`)],
        fix: [
          {
            text: has(next, flag)
              ? `remove --${flag} from ${settings?.path ?? "its flags"}, before anything restarts it.`
              : `its settings no longer have --${flag}: make sure that its supervisor has read them, and restart ${name}.`,
            on: name,
          },
        ],
        verify: sh`cairn doctor   # without data.unsafe-flags`,
      }));
    }),
  },
  {
    id: "data.checks-off",
    title: "Members do not compare their data",
    symptom: "Nothing.",
    cause: "The checks are off by default in etcd.",
    isAdvisory: true,
    check: eachMember((observation, member) => {
      const name = nameOf(member);
      // Cairn always compares the members' data.
      const isOn = isCairn(member) || gauge(member.metrics, FEATURES, { name: "CompactHashCheck" });
      if (isOn === undefined) return `feature gates of ${name} (etcd 3.6 and later show them)`;
      if (isOn) return undefined;
      return {
        severity: "info",
        subject: name,
        summary: `${name} does not compare its data with the others'`,
        evidence: [evidence("feature CompactHashCheck", "off", "on")],
        fix: [
          {
            text: "add --feature-gates=InitialCorruptCheck=true,CompactHashCheck=true at its next restart.",
            on: name,
          },
        ],
        verify: sh`${[showMetric(observation, member, FEATURES)]} | grep CompactHashCheck`,
      };
    }),
  },
];

function corruptMembers(observation: Observation): Judgement[] {
  const { members } = observation;
  const { compared, odd, hasMajority } = compareHashes(observation);
  const corrupt = (member: MemberView | undefined, proof?: Evidence): Occurrence => {
    const name = member === undefined ? "a member" : nameOf(member);
    return {
      severity: "critical",
      ...(member && { subject: name }),
      summary: `the data of ${name} is corrupt`,
      evidence: [proof ?? evidence("alarm CORRUPT", `raised for ${name}`, "none")],
      against:
        compared.length > 1 && odd.length === 0
          ? [`the data of ${compared.map(nameOf).join(", ")} is equal now: the alarm may be old`]
          : [],
      fix: member
        ? recoverySteps(observation, { kind: "unusable", member: name })
        : [{ text: "find the member whose hash differs.", command: etcdctl(observation, HASHES) }],
      verify: etcdctl(observation, sh`${[HASHES]}   # equal hashes`),
    };
  };
  const alarms = members.flatMap((member) => member.alarms ?? []).filter(({ alarm }) => alarm === "CORRUPT");
  const alarmed = [...new Set(alarms.map(({ memberId }) => memberId))].map((id) =>
    members.find((one) => one.id === id),
  );
  // The alarm may name no member, or one that only detected the difference. The hashes are more reliable.
  if (alarmed.length > 0) return (odd.length > 0 && hasMajority ? odd : alarmed).map((one) => corrupt(one));
  const hit = logHit(observation, "data-corrupt");
  const here = members.find(({ name }) => name === hit?.name);
  if (hit?.count && here) return [corrupt(here, hit.evidence)];
  return members.some((member) => member.alarms) ? [] : ["no member reported its alarms"];
}

function differentHashes(observation: Observation): Judgement[] {
  const { compared, odd, hasMajority } = compareHashes(observation);
  if (odd.length === 0)
    return cluster(observation).listed.length === 1 || compared.length > 1
      ? []
      : ["no hashes of two members at the same revision"];
  const common = {
    severity: "critical",
    evidence: compared.map((one) =>
      evidence(
        `hash of ${nameOf(one)} at revision ${one.hash!.revision}`,
        `${one.hash!.hash}${areAtOneIndex(compared) ? `, and it ends at revision ${one.status?.revision}` : ""}`,
        "equal on all",
      ),
    ),
    fix: recoverySteps(observation, { kind: "differs" }),
    verify: etcdctl(observation, sh`${[HASHES]}   # equal hashes`),
  } as const;
  const names = odd.map(nameOf);
  return hasMajority
    ? names.map((subject) => ({
        ...common,
        subject,
        summary: `${subject} holds different data than the majority`,
      }))
    : [{ ...common, summary: `${names.join(" and ")} hold different data, and there is no majority` }];
}

function emptiedStore(observation: Observation): Judgement {
  const { members } = observation;
  const emptied = emptiedCluster(observation);
  if (emptied === undefined) {
    const unread = members
      .filter(({ status }) => isNewStore(status))
      .map((one) => ofMember(observation, one, "store"))
      .find(isUnknown);
    if (unread !== undefined && nodesOf(observation).some((node) => candidatesOf(node).length > 0))
      return unread.unknown;
    return members.length > 1 || members[0]?.store?.hasKubeadmObjects
      ? undefined
      : "no single member of kubeadm: run the doctor on its machine";
  }
  // The findings about the member that has the data say how the others get it back.
  if (emptied.hasRival) return undefined;
  const { member, summary, isCertain, earlier } = emptied;
  const common = { subject: nameOf(member), summary, fix: emptiedSteps(observation, emptied) };
  if (member.store?.hasKubeadmObjects === false)
    return {
      ...common,
      severity: "critical",
      evidence: [evidence("kubeadm's ConfigMap and ClusterRoleBindings", "none", "present")],
      against: ["`kubeadm init` may still be running, or may have failed before it created them"],
      verify: sh`kubectl -n kube-system get configmap kubeadm-config`,
    };
  const copies = `${earlier[0]!.path}${earlier.length > 1 ? " and the older copies" : ""}`;
  return {
    ...common,
    severity: isCertain ? "critical" : "warning",
    evidence: [evidence("writes in the new store", `${member.status!.revision - 1}`)],
    against: [`if the cluster was created again on purpose, only move ${copies} elsewhere`],
    verify: sh`cairn doctor   # without data.emptied`,
  };
}

function loweredRevision(observation: Observation): Judgement {
  const { members, history, node } = observation;
  // If the store was emptied, a revision bump would only make it look like the right one.
  if (emptiedCluster(observation)?.isCertain) return undefined;
  const revision = highestOf(...members.flatMap(({ status }) => status?.revision ?? []));
  if (revision === 0) return "no member reported its revision";
  const found = (severity: Severity, summary: string, proof: Evidence, against: string): Occurrence => ({
    severity,
    summary,
    evidence: [proof],
    against: [against],
    fix: [
      ...(severity === "critical" ? [] : [{ text: RESTART_CLIENTS }]),
      ...(severity === "info" ? [] : recoverySteps(observation, { kind: "revision" })),
    ],
    verify: etcdctl(
      observation,
      sh`endpoint status --cluster -w json   # a revision above any that clients have seen`,
    ),
  });
  // The API server has a series for each resource.
  const cached = highestOf(...highestBy(apiMetrics(observation), CACHE_REVISION, undefined).values());
  const recorded = historySeries(history, REVISION).flatMap((points) => points.map(([, value]) => value));
  const seen = Math.max(cached, highestOf(...recorded));
  const growth = highestOf(...members.map(({ metrics }) => perSecond(metrics, REVISION)));
  if (seen > revision + SLACK_REVISIONS + growth * APART_SECONDS)
    return found(
      "critical",
      `the revision went back: etcd is at revision ${revision}, but its clients have seen ${seen}`,
      evidence(
        seen === cached ? "revision in the API server's cache" : "highest revision in Prometheus",
        `${seen}`,
        "at most etcd's",
      ),
      "the API server may keep some resources in another etcd (--etcd-servers-overrides)",
    );
  const here = memberHere(observation);
  const own = { memberIds: here?.memberList?.map(({ id }) => id), revision };
  const [ahead] = isNewlyRestored(here) ? rivalsOfMember(node?.spareCopies ?? [], own) : [];
  if (ahead !== undefined && !exceeds(uptimeSeconds(observation, here!), RECENT_SECONDS))
    return found(
      "warning",
      `a snapshot was restored, and ${ahead.path} has later writes`,
      evidence(`revision of ${ahead.path}`, `${ahead.revision}`, `at most ${revision}`),
      `if those writes were given up on purpose, move ${ahead.path} elsewhere`,
    );
  // Every revision needs a log entry. If there are more revisions than entries, the log began with a restored snapshot.
  // The snapshot of a move from kine has no history, so compacted revisions do not count.
  const restored = members.find(
    ({ status, metrics }) =>
      status?.raftIndex &&
      metrics !== undefined &&
      status.revision - countedEver(metrics, "etcd_debugging_mvcc_compact_revision") >
        status.raftIndex + RACE_REVISIONS &&
      status.revision < BUMPED_REVISION,
  );
  if (restored !== undefined && !exceeds(uptimeSeconds(observation, restored), RECENT_SECONDS))
    return found(
      // An API server whose cache is not ahead of etcd has already dropped the history from before the restore.
      cached > 0 && seen <= revision + SLACK_REVISIONS ? "info" : "warning",
      `a snapshot was restored without a higher revision: it is ${revision}`,
      evidence(
        "sign of a restore",
        `the revision is ${restored.status!.revision}, but this cluster's log has reached only entry ${restored.status!.raftIndex}, and each write needs one`,
      ),
      "clients that never saw the cluster before the restore are not affected",
    );
  return seen > 0 ? undefined : "no earlier revision: metrics of the API server, or --prometheus";
}
