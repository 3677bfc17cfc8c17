// Goal: the first sentence claims no more than was seen, and names the present fault. Method: all findings judge
// observations that are designed to mislead them.

import assert from "node:assert/strict";
import { test } from "node:test";
import { logView } from "../facts/logs/log-view.ts";
import { REASONS, type ReasonId } from "../model/exit-reasons.ts";
import type { Observation } from "../model/observation.ts";
import { sentence } from "../model/sentence.ts";
import { SIGNATURES } from "../model/signatures.ts";
import { markdownReport } from "../report/markdown.ts";
import { terminalReport } from "../report/terminal.ts";
import { allFindings } from "../rules/findings/all.ts";
import { reportOf } from "../testing/finding-cases.ts";
import {
  healthy,
  TAKEN_AT,
  withDown,
  withKubernetes,
  withListed,
  withLog,
  withMember,
  withMetrics,
  withNode,
  withStatus,
} from "../testing/observe.ts";
import { diagnose } from "./diagnose.ts";

const FINDINGS = allFindings();
const WELL = healthy();
const judged = (observation: Observation) => diagnose(observation, FINDINGS);
const printed = (observation: Observation): string => reportOf(observation, { width: 200 });
const UNSEEN = { ...WELL, members: [{ endpoint: "10.0.0.1:2379", id: "", name: "", reachable: false }] };

test("a healthy verdict says so if the other members of the settings have not joined", () => {
  const [a] = WELL.members;
  const alone = { ...WELL, members: [{ ...a!, memberList: a!.memberList!.slice(0, 1) }] };
  const flags = { "initial-cluster": "a=https://a:2380,a=https://a:2381,b=https://b:2380" };
  assert.match(judged(withNode(alone, { flags })).verdict, /only one member, whereas its settings list 2/);
});

test("a cluster is reported as healthy only if its members were seen", () => {
  assert.equal(judged(WELL).verdict, "No problem was found.");
  const gaps = [{ what: "a process", why: "it runs as user 7", advice: "name it", isSkipped: true }];
  assert.equal(judged({ ...WELL, gaps }).verdict, "The cluster responds, but a process was not examined.");
  assert.equal(judged(withKubernetes(UNSEEN)).status, "unknown");
  assert.match(judged(withKubernetes({ ...WELL, members: [] })).verdict, /were not seen/);
  assert.match(printed(UNSEEN), /^Nothing could be checked/);
  assert.doesNotMatch(printed(UNSEEN), /are fine/);
});

test("no log line and no state of its machine makes a member that serves count as down", () => {
  const here = withNode(WELL, { isRunning: true });
  const faults = (Object.keys(REASONS) as ReasonId[]).map((reason) => [{ reason, text: "it" }]);
  for (const observation of [
    withLog(here, Object.fromEntries(Object.keys(SIGNATURES).map((id) => [id, 9]))),
    ...faults.map((all) => withNode(here, { obstacles: all, log: { ...here.node!.log!, endings: all } })),
  ])
    for (const { finding, occurrence } of judged(observation).problems)
      assert.doesNotMatch(
        `${finding.title}: ${occurrence.summary}`,
        /(not|cannot) (start|answer|serve|open)/,
      );
});

test("an error about a file counts against the data directory only if the file belongs to it", () => {
  const errors = [
    "permission denied",
    "read-only file system",
    "no space left on device",
    "input/output error",
  ];
  for (const error of errors)
    for (const path of ["/var/lib/etcd/member/snap/db", "/var/lib/etcd", "/var/lib/etcd-pki/a.key"]) {
      const line = JSON.stringify({
        level: "fatal",
        ts: TAKEN_AT,
        msg: "failed",
        error: `open ${path}: ${error}`,
      });
      const log = logView([line], Date.parse(TAKEN_AT), false);
      const ids = judged(withNode(withDown(WELL, "a"), { log })).problems.map(({ finding }) => finding.id);
      assert.equal(
        ids.some((id) => id.startsWith("disk.")),
        !path.endsWith(".key"),
        line,
      );
      assert.ok(!path.endsWith(".key") || ids[0] === "member.cannot-start", line);
    }
});

test("a full database is reported once, without unrelated evidence", () => {
  const full = withStatus(healthy("cairn"), "all", { dbSize: 103e7, dbSizeQuota: 1e9 });
  const commonError = { text: "lost TCP streaming connection", caller: "", count: 3, last: TAKEN_AT };
  const alarmed = withMember(full, "all", { alarms: [{ memberId: WELL.members[0]!.id, alarm: "NOSPACE" }] });
  const keys = { prefixes: [{ prefix: "/a/", keys: 1, writes: 1, bytes: 1e9 }] };
  const diagnosis = judged(
    withNode({ ...alarmed, keys }, { log: { ...withNode(WELL).node!.log!, commonError } }),
  );
  assert.equal(diagnosis.problems[0]!.finding.id, "db.nospace");
  assert.doesNotMatch(JSON.stringify(diagnosis), /nearly full|rejects writes|lost TCP|PREFIX|\b1 keys/);
});

test("an advisory is listed once, and affects the status only with --strict", () => {
  const open = withMember(WELL, "all", { certificate: undefined, wantsUser: false });
  const { status, advisories } = judged(open);
  assert.equal(status, "healthy");
  assert.deepEqual(
    advisories.map(({ finding, occurrence }) => [finding.id, occurrence.subject]),
    [
      ["tls.open", "a, b, c"],
      ["data.checks-off", "a, b, c"],
    ],
  );
  assert.match(printed(open), /Advisories.*tls\.open/s);
  assert.equal(diagnose(open, FINDINGS, { isStrict: true }).status, "critical");
});

test("each restart of a member accounts for one change of the leader", () => {
  const restarted = (changes: number): Observation =>
    (["a", "b", "c"] as const).reduce(
      (observation, name, at) =>
        withMetrics(observation, name, {
          process_start_time_seconds: Date.parse(TAKEN_AT) / 1000 - 300 + 60 * at,
          etcd_server_leader_changes_seen_total: 1 + changes - at,
        }),
      WELL,
    );
  assert.equal(judged(restarted(2)).status, "healthy");
  assert.equal(judged(restarted(4)).status, "warning");
});

test("a certificate that expires tomorrow does not explain today's outage", () => {
  const certificate = { ...WELL.members[0]!.certificate!, notAfter: "2026-12-21T12:00:00.000Z" };
  const { problems } = judged(withMember(withDown(withDown(WELL, "b"), "c"), "a", { certificate }));
  assert.deepEqual(
    problems
      .filter(({ finding }) => finding.id !== "member.down")
      .slice(0, 2)
      .map(({ finding }) => finding.id),
    ["quorum.lost", "tls.expired"],
  );
});

test("names keep their spelling", () => {
  assert.match(printed(withDown(WELL, "c")), /^c does not answer/);
  for (const text of ["cp1 is down.", "etcd ended.", "https://a is silent."])
    assert.equal(sentence(text), text);
  assert.equal(sentence("first, wait"), "First, wait.");
});

test("no text has an empty name", () => {
  const two = { ...WELL, members: WELL.members.slice(0, 2) };
  const unstarted = withListed(two, "c", { name: "", clientUrls: [] });
  for (const observation of [
    unstarted,
    withDown(unstarted, "b"),
    withMember(withDown(WELL, "all"), "all", { name: "", id: "" }),
  ])
    assert.doesNotMatch(printed(observation), /\w [.,:](\s|$)|\(on \)|\w {2}[a-z]+ /);
});

test("a restart, a loss of data and a bypass get different warnings, before their text", () => {
  const diagnosis = judged(withDown(WELL, "c"));
  const first = diagnosis.problems[0]!;
  const fix = [
    { text: "look" },
    { text: "restart", destructive: true },
    { text: "delete", destructive: true, losesData: true },
    { text: "skip it", caution: "Nothing is checked." },
  ];
  const marked = { ...diagnosis, problems: [{ ...first, occurrence: { ...first.occurrence, fix } }] };
  for (const text of [
    terminalReport(marked, { width: 200, colours: false, all: false }),
    markdownReport(marked, WELL),
  ])
    assert.match(
      text,
      /1\. Look\.\s+2\. \W*CAUTION, interrupts service:\W+Restart\.\s+3\. \W*DANGER, can lose data:\W+Delete\.\s+4\. \W*CAUTION, a bypass: Nothing is checked\W+Skip/,
    );
});

test("a dry run that passes does not prove that the write works", () => {
  const attempt = {
    source: "given",
    command: "kubectl delete ns a",
    outcome: "works",
    isDryRun: true,
  } as const;
  const { status, verdict } = judged({
    ...WELL,
    attempt: { ...attempt, deletion: { finalizers: ["a.io/b"] } },
  });
  assert.equal(status, "unknown");
  assert.match(verdict, /the write itself was not tried.*finalizers: a\.io\/b.*--error/);
  assert.doesNotMatch(verdict, /No problem/);
});

test("no CRD is advised for a version of a built-in API", () => {
  const verdictOf = (version: string): string => {
    const error = `error: no matches for kind "A" in version "${version}"`;
    const attempt = { source: "pasted", outcome: "fails", error } as const;
    return judged({ ...withKubernetes(WELL, { apiServices: [] }), attempt }).verdict;
  };
  assert.match(verdictOf("networking.k8s.io/v1beta1"), /change the manifest's apiVersion/);
  assert.match(verdictOf("gateway.networking.k8s.io/v1beta1"), /CustomResourceDefinition/);
});

test("a slow kubeconfig explains a slow command", () => {
  const attempt = { source: "given", command: "kubectl get pods", outcome: "works", millis: 6000 } as const;
  const route = { own: { path: "config", millis: 6000 }, used: { path: "admin.conf", millis: 20 } };
  assert.match(judged({ ...withKubernetes(WELL), attempt, route }).verdict, /credential plugin/);
});
