// Goal: each kind of difference is found, and equal members have none. Method: a table of small observations.
import { testFinding } from "../../../testing/finding-cases.ts";
import { healthy, IDS, withKubernetes, withMember, withNode, withStatus } from "../../../testing/observe.ts";

const WELL = withNode(healthy());
const GIB = 1024 ** 3;
const smaller = withStatus(withStatus(WELL, "all", { dbSizeQuota: 8 * GIB, dbSize: 2 * GIB }), "c", {
  dbSizeQuota: 2 * GIB,
});
const flagged = withMember(WELL, "all", { flags: { "election-timeout": "5000" } });
const obstacles = [
  { reason: "volume", flag: "data-dir", text: "--data-dir=/new is not in any volume of etcd.yaml" },
] as const;

testFinding("config.differs", [
  [
    "if the smaller quota has raised the alarm",
    withMember(smaller, "all", { alarms: [{ memberId: IDS.c, alarm: "NOSPACE" }] }),
    "critical",
    "alarm disarm",
  ],
  ["if a quota is smaller", smaller, "warning", "c has a smaller quota"],
  ["with equal flags", flagged, "fine"],
  ["if a timeout differs", withMember(flagged, "b", { flags: {} }), "warning", "the default on b"],
  ["if a member's flags are unknown", withMember(flagged, "b", { flags: undefined }), "fine"],
  [
    "if a CA differs",
    withMember(WELL, "b", { certificate: { ...WELL.members[1]!.certificate!, issuer: "CN=new" } }),
    "info",
    "CN=new on b",
  ],
  [
    "if a member is far behind",
    withStatus(WELL, "b", { raftAppliedIndex: 9_000_000 }),
    "info",
    "entries behind on a and c",
  ],
  [
    "if the data is in no volume",
    withNode(withKubernetes(WELL), { obstacles, apiServerFlags: {} }),
    "critical",
    "empty directory",
  ],
  [
    "if the settings have changed",
    withNode(WELL, { nextFlags: { ...WELL.node!.flags, "max-wals": "9" } }),
    "info",
    "--max-wals",
  ],
]);
