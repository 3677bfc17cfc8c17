// Findings about connections that are down between members that run.
import { type Shell, sh } from "../../../../../base/shell.ts";
import { firewallStep, reachStep } from "../../../advice/network-steps.ts";
import { cluster, nameOf } from "../../../facts/cluster-facts.ts";
import { lossSuspects, mtuSuspects } from "../../../facts/network-facts.ts";
import { pathAdvice, pathsOf, peerEvidence } from "../../../facts/path-facts.ts";
import { groups, isBroken, type Link, links, pairName } from "../../../facts/peer-links.ts";
import { evidence, overReadings } from "../../../model/evidence.ts";
import type { Finding, Occurrence, Step, Verdict } from "../../../model/finding.ts";
import type { MemberView, Observation } from "../../../model/observation.ts";

export const linkFindings: readonly Finding[] = [
  {
    id: "net.partition",
    title: "The network between the members is partitioned",
    symptom: "Some members serve, and others say `etcdserver: no leader`.",
    cause: "A firewall, switch or route separates members that all run.",
    check: judgeLinks((_, observation) => {
      const parts = groups(observation).sort((x, y) => y.length - x.length);
      return parts.length < 2 ? [] : [partition(observation, parts)];
    }),
  },
  {
    id: "net.link-down",
    title: "Two members cannot reach each other",
    symptom: "Elections, or a member without a leader; the logs say `lost TCP streaming connection`.",
    cause: "A firewall, a route or a wrong peer URL. Members need each other's peer port in both directions.",
    check: judgeLinks((all, observation) =>
      all.filter(isBroken).map(({ a, b, fromA, fromB }) => ({
        severity: "warning",
        subject: pairName({ a, b }),
        ...aboutLinks(observation, [a, b]),
        summary: `${pairName({ a, b })} both run, but cannot reach each other`,
        evidence: [
          evidence(
            `connection between ${pairName({ a, b })}`,
            `down, according to ${fromA === fromB ? "both" : "one of them"}`,
            "up",
            overReadings(a.metrics ? a : b),
          ),
          ...peerEvidence(observation, [a, b]),
        ],
        fix: reconnectSteps(observation, a, b),
        verify: retest(observation, a, b),
      })),
    ),
  },
  {
    id: "net.asymmetric",
    title: "A connection between members works in one direction only",
    symptom: "Endless elections, or a follower that falls behind although it is up.",
    cause: "A firewall rule or route for one direction only.",
    check: judgeLinks((all, observation) =>
      all.flatMap(({ a, b, fromA, fromB }) => {
        if (fromA === "down" && fromB === "up") return [oneWay(observation, a, b)];
        return fromA === "up" && fromB === "down" ? [oneWay(observation, b, a)] : [];
      }),
    ),
  },
];

/** Connections over a network that loses packets break now and then, which does not show a blocked link. */
function judgeLinks(
  judge: (all: readonly Link[], observation: Observation) => Occurrence[],
): Finding["check"] {
  return (observation): Verdict => {
    const all = links(observation);
    if (all.length > 0 && all.every(({ fromA, fromB }) => fromA === "unknown" && fromB === "unknown"))
      return { occurrences: [], missing: ["no metrics of the members"] };
    const lossy = [...lossSuspects(observation), ...mtuSuspects(observation)].map(({ name }) => name);
    const isBlocked = ({ a, b, fromA, fromB }: Link): boolean =>
      [fromA, fromB].includes("down") && !lossy.includes(nameOf(a)) && !lossy.includes(nameOf(b));
    return { occurrences: all.some(isBlocked) ? judge(all, observation) : [] };
  };
}

/** Unless a probe has found a blocked path between `ends`, only the silence of these members suggests one. */
function aboutLinks(observation: Observation, members: readonly MemberView[], ends = members) {
  const basis = peerEvidence(observation, ends).length === 0 ? ("guess" as const) : undefined;
  return { members: members.map(nameOf), basis };
}

/** The firewall rule can be on any of `ends`. That on the doctor's machine is looked at first, since it is at hand. */
function reconnectSteps(
  observation: Observation,
  from: MemberView,
  to: MemberView,
  ends = [to, from],
): Step[] {
  const isHere = (name: string): number => Number(name === observation.node?.memberName);
  const names = ends.map(nameOf).sort((a, b) => isHere(b) - isHere(a));
  const test = reachStep(observation, from, to);
  const otherwise = "If it is still blocked, check the route (`ip route`) and the firewalls between them.";
  const path = pathsOf(observation, "peer").find((one) => one.to === nameOf(to));
  return [
    ...(/refused/i.test(path?.failure?.error ?? "") ? [{ text: pathAdvice(path!) }] : []),
    ...names.map((name) => firewallStep("the peer port or another member's address", name)),
    { ...test, text: `${test.text} ${otherwise}` },
  ];
}

/** etcd's gauge of active peers cannot verify the fix, because it stays at 1 while packets are dropped. */
function retest(observation: Observation, from: MemberView, to: MemberView): Shell {
  const { command } = reachStep(observation, from, to);
  return command === undefined ? sh`cairn doctor` : sh`${[command]}   # on ${nameOf(from)}`;
}

function oneWay(observation: Observation, from: MemberView, to: MemberView): Occurrence {
  const [caller, callee] = [nameOf(from), nameOf(to)];
  return {
    severity: "critical",
    subject: caller,
    ...aboutLinks(observation, [from, to]),
    summary: `${caller} does not reach ${callee}, but ${callee} reaches ${caller}`,
    evidence: [
      evidence(`connection from ${caller} to ${callee}`, "down", "up", overReadings(from)),
      evidence(`connection from ${callee} to ${caller}`, "up", undefined, overReadings(to)),
      ...peerEvidence(observation, [from, to]),
    ],
    fix: reconnectSteps(observation, from, to),
    verify: retest(observation, from, to),
  };
}

/** `parts` begins with the largest. */
function partition(observation: Observation, parts: readonly (readonly MemberView[])[]): Occurrence {
  const { quorum } = cluster(observation);
  const [main, cut] = [parts[0]!, parts.slice(1).flat()];
  const names = (part: readonly MemberView[]): string => part.map(nameOf).join(", ");
  const leaderOf = (part: readonly MemberView[]): string => {
    const id = part.map(({ status }) => status?.leader ?? "0").find((one) => one !== "0");
    return observation.members.find((member) => member.id === id)?.name || (id ?? "none");
  };
  const isServing = main.length >= quorum;
  return {
    severity: "critical",
    ...(isServing && cut.length === 1 ? { subject: names(cut) } : {}),
    ...aboutLinks(observation, isServing ? cut : parts.flat(), parts.flat()),
    summary: isServing
      ? `${names(cut)} cannot reach the other members, although all run`
      : `the members cannot reach each other, and no group has the quorum of ${quorum}`,
    evidence: [
      ...parts.map((part) => evidence(`leader according to ${names(part)}`, leaderOf(part))),
      ...peerEvidence(observation, parts.flat()),
    ],
    fix: [
      ...reconnectSteps(observation, main[0]!, cut[0]!, [...cut, ...main]),
      ...(isServing ? [{ text: `until then, clients should use ${names(main)}.` }] : []),
    ],
    // All members are healthy again while one link is still blocked, so a health check would prove too little.
    verify: sh`cairn doctor`,
  };
}
