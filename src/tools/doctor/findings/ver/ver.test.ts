// Goal: findings about versions report their faults, and nothing else. Method: a table of small observations.
import type { Observation } from "../../observation.ts";
import { type FindingCase, findingOf, testFindings } from "../../testing/finding-cases.ts";
import { healthy, type Which, withDown, withMember, withMetrics, withStatus } from "../../testing/observe.ts";

const WELL = healthy();
const NOBODY = withDown(WELL, "all");
const runs = (version: string, which: Which = "all", observation: Observation = WELL): Observation =>
  withStatus(observation, which, { version });
const justStarted = withMetrics(runs("3.6.17", "c"), "a", {
  process_start_time_seconds: Date.parse(WELL.takenAt) / 1000 - 600,
});

const CASES: readonly FindingCase[] = [
  ...[
    findingOf("config.differs"),
    findingOf("ver.known-bad"),
    findingOf("ver.advisory"),
    findingOf("ver.support"),
    findingOf("ver.downgrade-open"),
    findingOf("ver.node-internals"),
  ].flatMap((finding): FindingCase[] => [
    { finding, when: "with the newest", observation: WELL, says: "fine" },
    { finding, when: "when nobody answers", observation: NOBODY, says: "missing" },
  ]),
  { finding: "config.differs", when: "when patches differ", observation: runs("3.7.3", "c"), says: "info" },
  {
    finding: "config.differs",
    when: "when minors differ for days",
    observation: runs("3.6.17", "c"),
    says: "warning",
  },
  { finding: "config.differs", when: "during an upgrade", observation: justStarted, says: "info" },
  { finding: "ver.known-bad", when: "with 3.5.2", observation: runs("3.5.2"), says: "critical" },
  {
    finding: "ver.known-bad",
    when: "with 3.5.25",
    observation: runs("3.5.25"),
    says: "warning",
    text: "3.6",
  },
  { finding: "ver.known-bad", when: "with 3.6.17", observation: runs("3.6.17"), says: "fine" },
  { finding: "ver.advisory", when: "with 3.6.14", observation: runs("3.6.14"), says: "warning" },
  {
    finding: "ver.advisory",
    when: "with Cairn",
    observation: runs("3.6.14", "all", healthy("cairn")),
    says: "fine",
  },
  {
    finding: "ver.advisory",
    when: "with 3.7.1 and passwords",
    observation: withMember(runs("3.7.1"), "all", { wantsUser: true }),
    says: "critical",
  },
  { finding: "ver.support", when: "with 3.4", observation: runs("3.4.40"), says: "warning" },
  {
    finding: "ver.downgrade-open",
    when: "when one is open",
    observation: withStatus(WELL, "all", { downgradeTarget: "3.6.0" }),
    says: "warning",
    text: "downgrade cancel",
  },
  {
    finding: "ver.node-internals",
    when: "and names only what is off",
    observation: withMetrics(healthy("cairn"), "b", {
      'cairn_node_internal_missing{feature="tls-errors"}': 0,
      'cairn_node_internal_missing{feature="certificate-screening"}': 1,
    }),
    says: "warning",
    text: "b runs without certificate-screening",
  },
];

testFindings(CASES);
