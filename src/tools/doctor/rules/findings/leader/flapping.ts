// leader.flapping: the leader changes repeatedly, because something slows it down.

import { sh } from "../../../../../base/shell.ts";
import { examineStep } from "../../../advice/member-commands.ts";
import { cluster, etcdctl, nameOf } from "../../../facts/cluster-facts.ts";
import { logHit, uptimeSeconds } from "../../../facts/judge.ts";
import { counted, gauge, historySeries } from "../../../facts/metrics-view.ts";
import { overReadings } from "../../../model/evidence.ts";
import type { MemberView, Observation } from "../../../model/observation.ts";
import { threshold } from "../../thresholds.ts";

const CHANGES = "etcd_server_leader_changes_seen_total";
const WINDOW_SECONDS = 15 * 60;

export const leaderFlapping = threshold({
  id: "leader.flapping",
  title: "The leader changes again and again",
  symptom: "Everything is slow for seconds at a time; clients get `etcdserver: leader changed`.",
  cause: "The leader's disk, CPU or network is too slow to send heartbeats in time.",
  what: "leader changes",
  measure: (observation) => {
    const counts = [
      ...observation.members.flatMap((member) => changesOf(observation, member)),
      ...logged(observation),
      ...fromHistory(observation),
    ].map(({ count, seconds, span }) => {
      // A leader that stops transfers its leadership, so a rolling restart changes it up to once for each member.
      // A member that has not shown its uptime may be one of those.
      const restarts = observation.members.filter(
        (member) => (uptimeSeconds(observation, member) ?? (member.reachable ? 0 : seconds)) < seconds,
      ).length;
      return {
        value: count - restarts,
        count,
        span,
        detail: String(count),
        title: count < 2 ? "There was an election" : undefined,
      };
    });
    return [counts.sort((a, b) => b.value - a.value)[0] ?? "no metrics or log of any member"];
  },
  limits: { info: 1, warning: 2, critical: 4 },
  summary: ({ count, span }) => `the leader changed ${count === 1 ? "once" : `${count} times`} ${span}`,
  fix: (_, observation) =>
    observation.members
      .filter((member) => member !== cluster(observation).leader)
      .map((member) => examineStep(observation, nameOf(member))),
  verify: (_, observation) =>
    etcdctl(
      observation,
      sh`endpoint status --cluster -w table   # twice, a minute apart: the same raft term`,
    ),
});

/** The changes of the last `seconds`. */
type Count = { readonly count: number; readonly seconds: number; readonly span: string };

/** The counter of a recently started process has all changes since its start, including the first election. */
function changesOf(observation: Observation, member: MemberView): Count[] {
  const total = gauge(member.metrics, CHANGES);
  if (total === undefined) return [];
  const seconds = uptimeSeconds(observation, member) ?? Infinity;
  if (seconds >= WINDOW_SECONDS)
    return [
      {
        count: counted(member.metrics, CHANGES),
        seconds: member.metrics!.seconds,
        span: overReadings(member),
      },
    ];
  const span = `in the ${Math.ceil(seconds / 60)} min since ${nameOf(member)} started`;
  return [{ count: Math.max(0, total - 1), seconds, span }];
}

function fromHistory({ history, takenAt }: Observation): Count[] {
  const from = Date.parse(takenAt) / 1000 - WINDOW_SECONDS;
  return historySeries(history, CHANGES).map((points) => {
    const values = points.flatMap(([at, value]) => (at >= from ? [value] : []));
    // A counter that falls was reset by a restart.
    const count = values.reduce((sum, value, at) => sum + Math.max(0, value - (values[at - 1] ?? value)), 0);
    return { count, seconds: WINDOW_SECONDS, span: `in the last ${WINDOW_SECONDS / 60} min` };
  });
}

function logged(observation: Observation): Count[] {
  const hit = logHit(observation, "leader-elected");
  const { from = "", to = "" } = observation.node?.log ?? {};
  const length = (Date.parse(to) - Date.parse(from)) / 1000;
  if (hit === undefined || !(length <= WINDOW_SECONDS)) return [];
  const seconds = (Date.parse(observation.takenAt) - Date.parse(from)) / 1000;
  return [{ count: hit.count, seconds, span: `within ${Math.ceil(length / 60)} min of log` }];
}
