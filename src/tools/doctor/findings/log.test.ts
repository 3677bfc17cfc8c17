// Goal: the findings that judge the local member by its log fire. logs/signatures.test.ts tests how logs are read.
import { testFindings } from "../testing/finding-cases.ts";
import { healthy, TAKEN_AT, withDown, withNode } from "../testing/observe.ts";

const WELL = withNode(healthy());
const unknownError = { text: "failed to frobnicate", caller: "", count: 20, last: TAKEN_AT };

const members = WELL.members[0]!.memberList!;
const survey = members.map((one) => ({ ...one, state: "stopped" as const }));
const waiting = { ...members[0]!, state: "waiting", peerPort: { isOpen: true, members } } as const;
const ALONE = {
  ...withNode(withDown(WELL, "all"), { isRunning: true }),
  survey: [waiting, ...survey.slice(1)],
};

testFindings([
  { finding: "quorum.not-serving", when: "before its log says so", observation: ALONE, says: "critical" },
  {
    finding: "log.repeated-error",
    when: "with an unknown error",
    observation: withNode(WELL, { log: { ...WELL.node!.log!, unknownError } }),
    says: "info",
    text: unknownError.text,
  },
  {
    finding: "quorum.not-serving",
    when: "when no member responds",
    observation: withNode(withDown(WELL, "all"), {
      log: { ...WELL.node!.log!, endings: [{ reason: "waiting", text: "no leader" }] },
    }),
    says: "critical",
  },
]);
