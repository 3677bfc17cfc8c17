// Findings about a member's machine as its peers see it: clock, name resolution and ports.

import { parseDuration } from "../../../../../base/go/duration.ts";
import { sh } from "../../../../../base/shell.ts";
import { startStep } from "../../../advice/member-commands.ts";
import { cluster, etcdctl, nameOf } from "../../../facts/cluster-facts.ts";
import { grade, inLog, type Judgement, judged, logHit } from "../../../facts/judge.ts";
import { shadowedPeers } from "../../../facts/network-facts.ts";
import { answers } from "../../../facts/path-facts.ts";
import { hostOf } from "../../../model/addresses.ts";
import { evidence } from "../../../model/evidence.ts";
import type { Finding, Occurrence } from "../../../model/finding.ts";
import type { Observation } from "../../../model/observation.ts";

export const hostNetworkFindings: readonly Finding[] = [
  {
    id: "net.clock",
    title: "A member's clock is wrong",
    symptom: "`prober found high clock drift`; new certificates are refused as `not yet valid`.",
    cause: "Time synchronisation is off or cannot reach its servers.",
    check: judged(clockDrift),
  },
  {
    id: "net.address-taken",
    title: "A machine has the address of another member",
    symptom: "One member has no leader, and its connections to the others are refused, although they serve.",
    cause:
      "A virtual IP, a Service with externalIPs, a copied network configuration or /etc/hosts leads that address to this machine.",
    check: judged(takenAddresses),
  },
  {
    id: "net.dns",
    title: "A member's name cannot be resolved",
    symptom: "The log says `no such host`, and the member does not find the others.",
    cause: "The name server is down, or runs on the cluster that needs this etcd.",
    check: inLog("no-such-host", (observation, { name, evidence }) => {
      const { voters, learners, up } = cluster(observation);
      const { log, flags } = observation.node!;
      const host = /(?:lookup|ENOTFOUND) ([\w.-]+)/.exec(log!.samples["no-such-host"] ?? "")?.[1] ?? "";
      // A member that serves also resolves other names, such as that of its backup store.
      if (
        answers(observation, name) &&
        !JSON.stringify([voters, learners, flags["initial-cluster"]]).includes(host)
      )
        return undefined;
      const isWhole = voters.length > 0 && up.length === voters.length;
      return {
        severity: isWhole ? "warning" : "critical",
        subject: name,
        summary: `${name} cannot resolve the name of another member`,
        evidence: [evidence],
        fix: [
          {
            text: "write the members' names and addresses into /etc/hosts on every member's machine.",
            on: name,
          },
          { text: "in the long run, use IP addresses in the peer URLs." },
        ],
        verify: etcdctl(observation, sh`endpoint health --cluster`),
      };
    }),
  },
  {
    id: "net.port",
    title: "Another process has the member's port",
    symptom: "The member exits at each start: `address already in use`.",
    cause: "An old process of the member still runs, or another program uses the port.",
    check: inLog("address-in-use", (observation, { name, evidence }) => {
      const { flags = {} } = observation.node ?? {};
      const urls = `${flags["listen-client-urls"] ?? ""},${flags["listen-peer-urls"] ?? ""}`;
      const ports = [...new Set([...urls.matchAll(/:(\d+)(?=,|\/|$)/g)].map(([, port]) => port))].join("|");
      const isUp = answers(observation, name);
      return {
        severity: isUp ? "warning" : "critical",
        subject: name,
        summary: isUp
          ? `${name} responds, but its log shows a start that failed because the port was taken`
          : `${name} cannot start: another process has its port`,
        evidence: [evidence],
        fix: [
          {
            text: "see which process has the port.",
            command: sh`ss -ltnp | grep -E ':(${ports || "2379|2380"}) '`,
            on: name,
            look: { at: "processes at its ports", of: ports || "2379|2380" },
          },
          {
            text: "stop the process that has the port. If a systemd unit starts it, such as a package's etcd.service, disable that unit.",
            on: name,
          },
          startStep(observation, name),
        ],
        verify: etcdctl(observation, sh`endpoint health --cluster`),
      };
    }),
  },
];

function takenAddresses(observation: Observation): Judgement {
  const { node } = observation;
  if (node === undefined) return "the addresses of a member's machine: run the doctor on one";
  const peers = shadowedPeers(observation);
  if (peers.length === 0) return undefined;
  const [on, names] = [node.memberName, peers.map(({ name }) => name)];
  const hosts = peers.map(({ peerUrls }) => hostOf(peerUrls[0]!));
  return {
    severity: "critical",
    subject: on,
    members: [on, ...names],
    summary: `the machine of ${on} has the address of ${names.join(" and ")}, so its packets never get there`,
    evidence: hosts.map((host, at) =>
      evidence(`route to ${host} of ${names[at]}`, "local", "through the network"),
    ),
    fix: [
      {
        text: `remove ${hosts.join(" and ")} from this machine with \`ip address del ADDRESS dev DEVICE\`, and stop what assigns it: keepalived, kube-vip or a Service's externalIPs. Restart no member.`,
        command: sh`ip -o address | grep -wF ${hosts.map((host) => sh`-e ${host}`)}`,
        on,
      },
      {
        text: `only if ${names.join(" and ")} should run on this machine, start what is stopped instead.`,
        on,
      },
    ],
    verify: sh`cairn doctor`,
  };
}

type Clock = { readonly name: string; readonly aheadMillis: number; readonly withinMillis: number };

function clockDrift(observation: Observation): Judgement {
  const clocks = observation.members.flatMap((one) =>
    one.clock ? [{ name: nameOf(one), ...one.clock }] : [],
  );
  const hit = logHit(observation, "clock-drift");
  if (clocks.length === 0 && hit === undefined) return "no member reported its time";
  const wrong = farthest(clocks);
  if (wrong !== undefined) return wrong;
  if (hit === undefined || hit.count === 0) return undefined;
  // A member can mistake a slow response for clock drift. That is the likely cause if the measured clocks agree.
  const isUncertain = clocks.length > 1 || isSlowResponse(observation.node?.log?.samples["clock-drift"]);
  return {
    severity: isUncertain ? "info" : "warning",
    summary: `${hit.name} sees another member's clock more than a second off`,
    evidence: [hit.evidence],
    fix: [
      {
        text: "compare the clocks of all members' machines, and set the wrong one.",
        command: sh`timedatectl`,
      },
    ],
    verify: sh`timedatectl   # System clock synchronized: yes`,
  };
}

/** True if the logged round trip is long enough to explain the logged clock drift. */
function isSlowResponse(line = ""): boolean {
  const nanos = (field: string): number => {
    const parsed = parseDuration(new RegExp(`"${field}":"-?([^"]+)"`).exec(line)?.[1] ?? "");
    return parsed.ok ? Number(parsed.value) : 0;
  };
  return nanos("rtt") > 0 && nanos("rtt") >= nanos("clock-drift") / 2;
}

/** The clock with the largest deviation from the median, if it exceeds the measurement error. */
function farthest(clocks: readonly Clock[]): Occurrence | undefined {
  if (clocks.length < 2) return undefined;
  // Of only two clocks, the one closer to this machine's clock is considered correct.
  const middle =
    clocks.length === 2
      ? clocks.toSorted((a, b) => Math.abs(a.aheadMillis) - Math.abs(b.aheadMillis))[0]!
      : clocks.toSorted((a, b) => a.aheadMillis - b.aheadMillis)[Math.floor(clocks.length / 2)]!;
  const off = (clock: Clock): number =>
    Math.abs(clock.aheadMillis - middle.aheadMillis) - clock.withinMillis - middle.withinMillis;
  const worst = clocks.reduce((a, b) => (off(b) > off(a) ? b : a));
  const severity = grade(off(worst), { info: 100, warning: 1000, critical: 10_000 });
  if (severity === undefined) return undefined;
  const { name } = worst;
  const difference = worst.aheadMillis - middle.aheadMillis;
  const seconds = `${(Math.abs(difference) / 1000).toFixed(1)} s`;
  return {
    severity,
    subject: name,
    summary: `the clock of ${name} is ${seconds} ${difference > 0 ? "ahead of" : "behind"} the others`,
    evidence: [evidence(`clock of ${name} against ${middle.name}`, seconds, "below 0.1 s")],
    fix: [
      {
        text: `set the clock of ${name}, and leave time synchronisation on. Without chronyc, run \`timedatectl set-ntp true\`.`,
        command: sh`chronyc makestep`,
        on: name,
      },
    ],
    verify: sh`timedatectl   # System clock synchronized: yes`,
  };
}
