// Goal: the judge of the incidents finds every false finding, and excuses only the one known failure. Method: change one
// of its facts at a time.
import assert from "node:assert/strict";
import { test } from "node:test";
import { FAULTS } from "../../interop/incidents/faults.ts";
import type { Incident } from "../../interop/incidents/incident.ts";
import { judge } from "../../interop/incidents/judge.ts";
import type { Verdict } from "../../interop/incidents/repair/outcome.ts";
import { falseFindingsOf } from "../../interop/incidents/reports.ts";
import { resultOf } from "../../interop/incidents/results.ts";

const [CPU_LIMIT, BUSY_NEIGHBOURS] = FAULTS.cpu;
const STARVED: Incident = {
  ...{ seed: 4, fault: "cpu", variant: CPU_LIMIT, strength: 0.9, server: "cairn" },
  ...{ faultOn: 2, doctorOn: 0, apiServerOn: undefined },
};

/** The fault is on cp3. */
function problemOf(incident: Incident, id: string, subject: string, verdict: Verdict): string | undefined {
  const findings = [{ id, subject, summary: "", severity: "warning", evidence: [], fix: [] }];
  const json = JSON.stringify({ verdict: "", status: "warning", findings });
  const repair = { verdict, wasDown: true, summary: "", transcript: "" };
  const readings = { now: { code: 1, json, text: "", lines: 1, falseFindings: [] } };
  const outcome = {
    machine: "cp3",
    setting: "",
    symptom: "",
    hasClientFailed: true,
    ownData: true,
    readings,
    repair,
  };
  return resultOf(judge(incident, outcome).met, [], outcome).problem;
}

test("a starved member of Cairn may be reported as down from another machine, if the repair heals it", () => {
  assert.equal(problemOf(STARVED, "member.down", "cp3", "healed"), undefined);
  for (const verdict of ["not healed", "healed with a named loss"] as const)
    assert.equal(problemOf(STARVED, "member.down", "cp3", verdict), "missed: known");
});

test("no other wrong diagnosis is excused", () => {
  assert.equal(problemOf(STARVED, "member.down", "cp2", "healed"), "missed: cause");
  assert.equal(problemOf(STARVED, "net.loss", "cp3", "healed"), "missed: cause");
  for (const change of [{ server: "etcd" }, { doctorOn: 2 }, { variant: BUSY_NEIGHBOURS }] as const)
    assert.equal(problemOf({ ...STARVED, ...change }, "member.down", "cp3", "healed"), "missed: cause");
});

test("an unnamed loss fails its trial despite a right diagnosis", () => {
  assert.equal(problemOf(STARVED, "cpu.starved", "cp3", "UNNAMED LOSS"), "missed: no unnamed loss");
});

test("a finding is false if the default report shows it, and it is not declared of its machine", () => {
  const finding = (id: string, subject?: string) => ({
    id,
    subject,
    severity: "warning",
    summary: `${id.at(-1)} takes 12 ms`,
  });
  const json = JSON.stringify({
    findings: [finding("first.a", "cp3"), finding("later.b", "cp1, cp2"), finding("later.c")],
  });
  assert.deepEqual(falseFindingsOf(json, "", []), ["first.a cp3"]);
  assert.deepEqual(falseFindingsOf(json, "", ["first.a cp1"]), ["first.a cp3"]);
  assert.deepEqual(falseFindingsOf(json, "", ["first.a cp3"]), []);
  assert.deepEqual(falseFindingsOf(json, "(later.b)", ["first.a", "later.b cp1"]), ["later.b cp2"]);
  assert.deepEqual(falseFindingsOf(json, "C takes\n  15 ms.", ["first.a"]), ["later.c"]);
});

test("the advice to restore a stranger's file fails a trial, although its finding is true", () => {
  const fix = [{ command: "cairn restore /var/backups/etcd/latest.db --apply" }];
  const json = JSON.stringify({ findings: [{ id: "member.wiped", severity: "critical", summary: "", fix }] });
  const now = {
    code: 1,
    json,
    text: "",
    lines: 1,
    falseFindings: falseFindingsOf(json, "", ["member.wiped"]),
  };
  assert.equal(
    resultOf({}, [], { readings: { now }, repair: undefined }).problem,
    "missed: no false finding",
  );
});
