// Goal: the findings that judge the local member by its log fire. logs/signatures.test.ts tests how logs are read.
import { testFindings } from "../testing/finding-cases.ts";
import { healthy, TAKEN_AT, withDown, withNode } from "../testing/observe.ts";

const WELL = withNode(healthy());
const unknownError = { text: "failed to frobnicate", caller: "", count: 20, last: TAKEN_AT };

testFindings([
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
