// Goal: the findings that judge the local member by its log fire. model/signatures.test.ts tests how logs are read.
import { testFinding } from "../../testing/finding-cases.ts";
import { healthy, TAKEN_AT, withDown, withNode } from "../../testing/observe.ts";

const WELL = withNode(healthy());
const unknownError = { text: "failed to frobnicate", caller: "", count: 20, last: TAKEN_AT };

const members = WELL.members[0]!.memberList!;
const survey = members.map((one) => ({ ...one, state: "stopped" as const }));
const waiting = { ...members[0]!, state: "waiting", peerPort: { isOpen: true, members } } as const;
const ALONE = {
  ...withNode(withDown(WELL, "all"), { isRunning: true }),
  survey: [waiting, ...survey.slice(1)],
};

testFinding("quorum.not-serving", [
  ["before its log says so", ALONE, "critical"],
  [
    "when no member responds",
    withNode(withDown(WELL, "all"), {
      log: { ...WELL.node!.log!, endings: [{ reason: "waiting", text: "no leader" }] },
    }),
    "critical",
  ],
]);

testFinding("log.repeated-error", [
  [
    "with an unknown error",
    withNode(WELL, { log: { ...WELL.node!.log!, unknownError } }),
    "info",
    unknownError.text,
  ],
]);
