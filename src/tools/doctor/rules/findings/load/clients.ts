// Findings about clients that misuse a member: logins, permissions, connections, leases, watches and request sizes.

import { countOf } from "../../../../../base/count-of.ts";
import { sh } from "../../../../../base/shell.ts";
import { showMetric } from "../../../advice/member-commands.ts";
import { etcdctl, nameOf } from "../../../facts/cluster-facts.ts";
import { loggedBy, memberHere } from "../../../facts/judge.ts";
import {
  counted,
  countedEver,
  gauge,
  increase,
  type Labels,
  lasting,
  perSecond,
  rate,
} from "../../../facts/metrics-view.ts";
import { nodeOf } from "../../../facts/node-facts.ts";
import { portOf } from "../../../model/addresses.ts";
import { evidence, percentText } from "../../../model/evidence.ts";
import type { Evidence, Finding } from "../../../model/finding.ts";
import type { MemberView, Observation } from "../../../model/observation.ts";
import { memberThreshold, threshold } from "../../thresholds.ts";

const HANDLED = "grpc_server_handled_total";
const WATCHERS = "etcd_debugging_mvcc_watcher_total";
const SLOW_WATCHERS = "etcd_debugging_mvcc_slow_watcher_total";

const DESCRIPTOR_LIMITS = { info: 0.6, warning: 0.8, critical: 0.95 };

export const manyWatches: Finding = memberThreshold({
  id: "watch.many",
  title: "Clients have very many watches",
  symptom: "A member's memory grows although its database does not, and writes get slower.",
  cause: "A client opens watches and never cancels them.",
  what: "watches",
  measure: (member, observation) => {
    const value = gauge(member.metrics, WATCHERS);
    if (value === undefined) return undefined;
    const streams = gauge(member.metrics, "etcd_debugging_mvcc_watch_stream_total");
    const detail = streams === undefined ? `${value}` : `${value} in ${countOf(streams, "stream")}`;
    return { value, detail, span: "now", ...watchingClient(observation, member) };
  },
  // An API server has about one watch for each resource, so even a large control plane has only a few thousand.
  limits: { info: 5000, warning: 10_000 },
  summary: ({ subject, client }, shown) =>
    `${subject} has ${shown} watches${client ? `, most of them of ${client}` : ""}`,
  fix: ({ subject: on, member, client }) => [
    client === undefined
      ? {
          text: `find the client that leaks watches: restart the clients of ${on} one at a time, until their number falls. This lists the connections.`,
          command: sh`ss -tnp state established sport = :${portOf(member.endpoint)} or dport = :${portOf(member.endpoint)}`,
          on,
        }
      : { text: `restart the client ${client}, unless it needs so many watches.` },
    { text: "let it cancel each watch that it no longer reads, or watch one prefix instead of many keys." },
  ],
  verify: ({ member }, observation) => showMetric(observation, member, WATCHERS),
});

export const clientFindings: readonly Finding[] = [
  memberThreshold({
    id: "auth.denied",
    title: "Requests are refused for lack of permission",
    symptom: "`etcdserver: permission denied`, or `invalid auth token`.",
    cause: "The user's role does not cover the key, or its token has expired and is not renewed.",
    what: "refused requests",
    measure: (member, { clientCertificate }) => {
      if (increase(member.metrics, HANDLED) === undefined) return undefined;
      // The reads of the doctors on all hosts are denied if their certificates name no user with access.
      const own = member.wantsUser && clientCertificate ? ["Range", "MemberList", "Status", "HashKV"] : [];
      const denied = own.reduce(
        (rest, method) => rest - handled(member, { grpc_code: "PermissionDenied", grpc_method: method }),
        handled(member, { grpc_code: "PermissionDenied" }),
      );
      const unknown = handled(member, { grpc_code: "Unauthenticated" });
      return { value: denied + unknown, detail: `${denied} permission denied, ${unknown} invalid token` };
    },
    // Clients renew invalid tokens by themselves, and some of the doctor's own requests may be refused.
    limits: { warning: 10 },
    summary: ({ subject }, shown) => `${subject} refused ${shown} requests for lack of permission`,
    fix: (_, observation) => [
      { text: "list the roles.", command: etcdctl(observation, sh`role list`) },
      {
        text: "give the role what its client needs: `role grant-permission ROLE readwrite KEY --prefix`. For invalid tokens, restart the client.",
      },
    ],
    verify: ({ member }, observation) =>
      sh`${[showMetric(observation, member, HANDLED)]} | grep PermissionDenied`,
  }),
  memberThreshold({
    id: "auth.tokens",
    title: "Clients log in too often",
    symptom:
      "Memory use grows with the number of requests; each request takes as long as checking a password.",
    cause: "A client makes a new connection, or logs in, for every request.",
    what: "logins per second",
    measure: ({ metrics }) =>
      gauge(metrics, HANDLED) === undefined
        ? undefined
        : { value: perSecond(metrics, HANDLED, { grpc_method: "Authenticate" }) },
    // Three logins per second take a fifth of a CPU. A token lives for five minutes, so 33 per second keep 10,000 in
    // memory.
    limits: { info: 3, warning: 33 },
    summary: ({ subject }, shown) => `clients log in at ${subject} ${shown} times a second`,
    fix: () => [
      { text: "stop the client that logs in so often, until it keeps one connection and its token." },
      { text: "if there are very many clients, use --auth-token=jwt: such tokens take no memory." },
    ],
    verify: ({ member }, observation) =>
      sh`${[showMetric(observation, member, HANDLED)]} | grep Authenticate   # no longer grows`,
  }),
  threshold({
    id: "fd.limit",
    title: "The member has too many files and connections open",
    symptom: "New connections are refused; the log says `80% of file descriptors are used`.",
    cause: "The limit is low, or a client opens connections and never closes them.",
    what: "file descriptors in use",
    measure: (observation) =>
      observation.members.map((member) => {
        // A member at its limit cannot serve its metrics. etcd updates os_fd_used only every ten minutes.
        const local = nodeOf(observation, nameOf(member))?.descriptors;
        const used = local?.used ?? gauge(member.metrics, "process_open_fds");
        const limit = local?.limit ?? gauge(member.metrics, "process_max_fds");
        if (used === undefined || !limit) return `no metrics of ${nameOf(member)}`;
        // etcd reserves 150 descriptors for itself, and accepts no client beyond that (server/embed/etcd.go).
        const critical = Math.max(0.81, Math.min(0.95, 1 - 150 / limit));
        return {
          value: used / limit,
          limits: { ...DESCRIPTOR_LIMITS, critical },
          detail: `${used} of ${limit}`,
          member,
          subject: nameOf(member),
        };
      }),
    limits: DESCRIPTOR_LIMITS,
    unit: percentText,
    summary: ({ subject, detail }) => `${subject} has ${detail} possible files and connections open`,
    fix: ({ subject: on, member }) => [
      {
        text: "see which client has most of the connections, and restart that client.",
        command: sh`ss -Htn sport = :${portOf(member.endpoint)} | awk '{sub(/:[0-9]+$/, "", $5); print $5}' | sort | uniq -c | sort -rn | head`,
        on,
      },
      { text: "raise the limit (systemd: LimitNOFILE=65536) and run `cairn member restart --apply`.", on },
    ],
    verify: ({ member }, observation) => showMetric(observation, member, "process_open_fds"),
  }),
  memberThreshold({
    id: "lease.storm",
    title: "Very many leases are granted or expire at once",
    symptom: "Writes are slow in bursts, and keys with a TTL vanish late.",
    cause: "A client grants a lease for each key, or gives all of them the same TTL.",
    what: "leases granted or expired per second",
    measure: ({ metrics }) => {
      const expired = rate(metrics, "etcd_debugging_server_lease_expired_total");
      const granted = rate(metrics, "etcd_debugging_lease_granted_total");
      if (expired === undefined || granted === undefined) return undefined;
      // On a small machine, fewer leases are already a problem if there are hardly any other writes.
      const isCrowding = expired + granted > 0.3 * perSecond(metrics, "etcd_server_proposals_applied_total");
      return {
        value: Math.max(expired, granted),
        expired,
        granted,
        ...(isCrowding && { limits: { warning: 50 } }),
      };
    },
    limits: { info: 100, warning: 1000 },
    summary: ({ granted, expired }) =>
      `${Math.round(granted)} leases are granted and ${Math.round(expired)} expire per second`,
    fix: () => [
      { text: "stop the client that grants the leases. Do not revoke them: that deletes their keys." },
      { text: "let the client use one lease for many keys, and add a random part to the TTLs." },
    ],
    verify: (_, observation) => etcdctl(observation, sh`lease list | wc -l   # no longer grows`),
  }),
  memberThreshold({
    id: "req.too-large",
    title: "Some objects are too large to be stored",
    symptom: "Saving one object fails with `etcdserver: request is too large`; everything else works.",
    cause: "A ConfigMap, Secret, custom resource or Helm release is larger than 1.5 MiB.",
    what: "writes refused as invalid",
    measure: (member, observation) => {
      const hit = loggedBy(observation, member, "request-too-large");
      if (hit !== undefined)
        return {
          value: hit.count,
          isLogged: true,
          what: "`request is too large` in the log",
          span: hit.evidence.span,
        };
      if (!member.metrics?.seconds) return undefined;
      const refused = (method: string) =>
        handled(member, { grpc_code: "InvalidArgument", grpc_method: method });
      return {
        value: refused("Put") + refused("Txn"),
        isLogged: false,
        title: "Writes are refused as invalid",
      };
    },
    limits: { warning: 1 },
    summary: ({ subject, isLogged, value }) =>
      `${subject} refused ${countOf(value, "write")} as ${isLogged ? "too large" : "invalid; a common reason is their size"}`,
    fix: () => [
      {
        text: "find the object in the log of the client or of the API server, and split it or store less in it.",
      },
      {
        text: "only if that is impossible, set --max-request-bytes to at most 10 MiB, the same on all members.",
      },
    ],
    verify: ({ member }, observation) =>
      sh`${[showMetric(observation, member, HANDLED)]} | grep InvalidArgument`,
  }),
  manyWatches,
  memberThreshold({
    id: "watch.slow",
    title: "Watchers do not keep up",
    symptom: "Controllers act on stale data.",
    cause: "A client does not read its watches fast enough, or its connection is slow.",
    what: "events that wait",
    measure: ({ metrics }) => {
      // New watchers that read history are slow for a short time.
      const slow = lasting(metrics, SLOW_WATCHERS);
      const all = gauge(metrics, WATCHERS);
      if (slow === undefined || all === undefined) return undefined;
      const pending = countedEver(metrics, "etcd_debugging_mvcc_pending_events_total");
      const slowMax = Math.floor(all / 10);
      const facts = { slow, all, pending, span: "now" };
      return slow > slowMax
        ? { ...facts, what: "slow watchers", value: slow, limits: { warning: slowMax + 1 } }
        : { ...facts, value: pending };
    },
    limits: { warning: 10_000 },
    summary: ({ subject, slow, all, pending }) =>
      `${slow} of ${all} watchers at ${subject} do not keep up, and ${pending} events wait`,
    fix: ({ subject, member }) => [
      {
        text: "find the clients that do not read: their connections have a full Send-Q.",
        command: sh`ss -tn sport = :${portOf(member.endpoint)} | sort -nrk3 | head`,
        on: subject,
      },
      { text: "restart the client, and give it more CPU time." },
    ],
    verify: ({ member }, observation) => showMetric(observation, member, SLOW_WATCHERS),
  }),
];

/** Cairn counts the watches of each client. For etcd, only a client that has no rival is named. */
function watchingClient(
  observation: Observation,
  member: MemberView,
): { client: string | undefined; evidence: Evidence[] } {
  const { watchers, connected = [] } = observation.load ?? {};
  if (watchers !== undefined)
    return {
      client: watchers.name,
      evidence: [evidence(`share of ${watchers.name}`, percentText(watchers.share))],
    };
  if (member !== memberHere(observation)) return { client: undefined, evidence: [] };
  const suspects = connected.filter(({ name }) => !name.startsWith("kube-apiserver "));
  return {
    client: suspects.length === 1 ? suspects[0]!.name : undefined,
    evidence: connected
      .slice(0, 3)
      .map(({ name, connections }) => evidence(`connections of ${name}`, `${connections}`)),
  };
}

/** Cairn creates a series only with its first request. */
function handled({ metrics }: MemberView, labels: Labels): number {
  return counted(metrics, HANDLED, labels);
}
