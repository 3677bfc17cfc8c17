// Goal: each machine is judged by itself, and what the doctor has seen outranks a log. Method: observations of three
// machines, of which one has a fault, with each of them as the slowest.

import assert from "node:assert/strict";
import { test } from "node:test";
import { sh } from "../../../base/shell.ts";
import type { Observation, ProcessView } from "../model/observation.ts";
import { allFindings } from "../rules/findings/all.ts";
import { occurrencesOf } from "../testing/finding-cases.ts";
import {
  healthy,
  TAKEN_AT,
  withDown,
  withLog,
  withMember,
  withMetrics,
  withNode,
  withStatus,
} from "../testing/observe.ts";
import { withoutContradictions } from "./contradictions.ts";
import { diagnose } from "./diagnose.ts";
import { viewsOf } from "./machines.ts";

const NAMES = ["a", "b", "c"] as const;
const diagnosis = (machines: Observation | Observation[]) => diagnose(machines, allFindings());
const on = (name: string, seconds = 0, seen = healthy()): Observation => ({
  ...withNode(seen, { memberName: name, hostname: name }),
  hostname: name,
  takenAt: new Date(Date.parse(TAKEN_AT) + 1000 * seconds).toISOString(),
});
const apiServer = (state: ProcessView["state"]) =>
  ({
    name: "kube-apiserver",
    role: "apiserver",
    unit: "kube-apiserver.service",
    settings: "/s",
    defects: [],
    state,
  }) as ProcessView;

test("a stopped program is reported for each machine that has it, whichever is the slowest", () => {
  for (const slowest of NAMES) {
    const machines = NAMES.map((name) => ({
      ...on(name, name === slowest ? 9 : 0),
      processes: [apiServer(name === "b" ? "running" : "absent")],
    }));
    const found = diagnosis(machines).problems.filter(({ finding }) => finding.id === "process.down");
    assert.deepEqual(
      found.map(({ occurrence }) => [occurrence.summary, occurrence.fix[0]!.on]),
      ["a", "c"].map((name) => [`on ${name}, kube-apiserver is not running`, name]),
    );
  }
});

test("a member that any machine has reached runs, unless its own machine has seen it stopped later", () => {
  const reached = (...machines: Observation[]) =>
    viewsOf(machines).map(({ members }) => members[0]!.reachable);
  const stopped = (seconds: number) =>
    withNode(on("a", seconds, withDown(healthy(), "a")), { memberName: "a", isRunning: false });
  assert.deepEqual(reached(on("b", 5, withDown(healthy(), "a")), on("c")), [true, true]);
  assert.deepEqual(reached(stopped(-5), on("c")), [true, true]);
  assert.deepEqual(reached(stopped(5), on("c")), [false, false]);
});

test("a closed port outranks only an observation that had ended before this one began", () => {
  const closedAt = (seconds: number) => ({
    ...on("b", seconds, withDown(healthy(), "a")),
    ownDelay: { seconds: 0, ofSeconds: 6 },
  });
  const isReached = (seconds: number) => viewsOf([on("a"), closedAt(seconds)])[0]!.members[0]!.reachable;
  assert.deepEqual([isReached(3), isReached(11)], [true, false]);
});

test("the doctor's own denied reads are no fault", () => {
  const series =
    'grpc_server_handled_total{grpc_code="PermissionDenied",grpc_method="Range",grpc_type="unary"}';
  const denied = {
    ...withMetrics(healthy(), "a", { [series]: [0, 180] }),
    clientCertificate: withNode(healthy()).node!.certificates[0]!,
  };
  const isReported = (wantsUser: boolean) =>
    diagnosis(withMember(denied, "a", { wantsUser })).problems.some(
      ({ finding }) => finding.id === "auth.denied",
    );
  assert.deepEqual([isReported(false), isReported(true)], [true, false]);
});

test("a gap that may hide a fault rules out a healthy verdict, and says where it is", () => {
  const gap = { what: "the log of b", why: "EACCES", advice: "run as root" };
  const withGap = (isNeeded: boolean) => diagnosis([on("a"), { ...on("b"), gaps: [{ ...gap, isNeeded }] }]);
  assert.equal(withGap(false).status, "healthy");
  assert.equal(withGap(true).status, "unknown");
  assert.match(withGap(true).verdict, /^This report is incomplete: the log of b \(on b\) could not be read/);
});

test("so does a copy that was not read, but only beside a new store", () => {
  const snapshots = [{ path: "/backup/etcd.zip", modified: TAKEN_AT, bytes: 1 << 30, sameDevice: false }];
  const statusAt = (revision: number, raftIndex: number) =>
    diagnosis(
      withNode(withStatus(healthy(), "all", { revision, raftIndex, raftAppliedIndex: raftIndex }), {
        snapshots,
      }),
    ).status;
  assert.deepEqual([statusAt(1, 9), statusAt(200_000, 200_009)], ["unknown", "healthy"]);
});

test("an encrypted backup that is not much larger than a store with writes may be its own", () => {
  const statusWith = (bytes: number) => {
    const snapshots = [
      { path: "/backup/etcd.gpg", modified: TAKEN_AT, bytes, sameDevice: false, isPacked: true },
    ];
    const young = withStatus(healthy(), "all", {
      revision: 50,
      raftIndex: 60,
      raftAppliedIndex: 60,
      dbSize: 1 << 20,
      dbSizeInUse: 1 << 20,
    });
    return diagnosis(withNode(young, { snapshots })).status;
  };
  assert.deepEqual([statusWith(1 << 21), statusWith(1 << 24)], ["healthy", "unknown"]);
});

test("a stranger's calls do not split members that were seen to agree", () => {
  const called = withLog(healthy(), { "cluster-id-mismatch": 20 });
  const severityIn = (seen: Observation) =>
    diagnosis(seen).problems.find(({ finding }) => finding.id === "member.cluster-id")?.occurrence.severity;
  assert.deepEqual([severityIn(called), severityIn(withDown(called, "b"))], ["info", "warning"]);
});

test("a probe of a member that exits shows no fault of the path, unless it has not arrived", () => {
  const paths = (["port", "route"] as const).map(
    (layer) => ({ kind: "client", from: "a", to: "b", url: "", failure: { layer, error: "" } }) as const,
  );
  const layersIf = (isRunning: boolean) =>
    viewsOf([{ ...on("a"), paths }, withNode(on("b"), { isRunning })])[0]!.paths!.map(
      ({ failure }) => failure!.layer,
    );
  assert.deepEqual([layersIf(true), layersIf(false)], [["port", "route"], ["route"]]);
});

test("no step starts a member that serves, unless an earlier one has stopped it", () => {
  const [start, stop] = [
    { text: "start", verb: "start", on: "a" },
    { text: "stop", verb: "stop", on: "a", destructive: true },
  ];
  const kept = (seen: Observation, ...fix: (typeof start)[]) =>
    withoutContradictions("db.quota", seen, {
      severity: "warning",
      summary: "",
      evidence: [],
      fix,
      verify: sh``,
    }).fix;
  assert.deepEqual(kept(healthy(), start), []);
  assert.deepEqual(kept(healthy(), stop, start), [stop, start]);
  assert.deepEqual(kept(withDown(healthy(), "a"), start), [start]);
});

test("a link is broken only after a second reading of both ends", () => {
  const series = `etcd_network_active_peers{Local="aaaaaaaaaaaaaaa1",Remote="bbbbbbbbbbbbbbb2"}`;
  const down = withMetrics(healthy(), "a", { [series]: 0 });
  const once = withMember(down, "b", { metrics: { ...down.members[1]!.metrics!, seconds: 0 } });
  const isBlamed = (seen: Observation) =>
    diagnosis(seen).problems.some(({ finding }) => finding.id === "net.asymmetric");
  assert.deepEqual([isBlamed(down), isBlamed(once)], [true, false]);
});

test("a copy that another user can change is not examined, so an empty store beside it is not healthy", () => {
  const copy = { path: "/tmp/a.db", modified: TAKEN_AT, bytes: 1 << 24, sameDevice: false, revision: 900 };
  const empty = withStatus(healthy(), "all", { revision: 1, raftIndex: 9, raftAppliedIndex: 9 });
  const { status, verdict } = diagnosis(
    withNode(empty, { snapshots: [{ ...copy, distrust: "ada owns it" }] }),
  );
  assert.equal(status, "unknown");
  assert.match(verdict, /\/tmp\/a\.db could not be read/);
});

test("two clusters that share no member get no plan that merges them", () => {
  const whole = healthy();
  const [a] = whole.members;
  const entry = { ...a!.memberList![0]!, id: "d4", name: "d", peerUrls: ["https://10.0.0.4:2380"] };
  const status = { ...a!.status!, clusterId: "other", leader: "d4" };
  const other = {
    ...a!,
    id: "d4",
    name: "d",
    endpoint: "https://10.0.0.4:2379",
    memberList: [entry],
    status,
  };
  const [found] = occurrencesOf("member.cluster-id", { ...whole, members: [...whole.members, other] });
  assert.deepEqual(
    found!.fix.map(({ text }) => text.split(",")[0]),
    ["examine each cluster by itself"],
  );
});
