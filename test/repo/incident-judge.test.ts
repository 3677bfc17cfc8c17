// Goal: the judge of the incidents excuses only the one known failure. Method: change one of its facts at a time.
import assert from "node:assert/strict";
import { test } from "node:test";
import { FAULTS } from "../../interop/incidents/faults.ts";
import type { Incident } from "../../interop/incidents/incident.ts";
import { judge } from "../../interop/incidents/judge.ts";
import type { Verdict } from "../../interop/incidents/repair/outcome.ts";
import { resultOf } from "../../interop/incidents/results.ts";

const [CPU_LIMIT, BUSY_NEIGHBOURS] = FAULTS.cpu;
const STARVED: Incident = {
  ...{ seed: 4, fault: "cpu", variant: CPU_LIMIT, strength: 0.9, server: "cairn" },
  ...{ faultOn: 2, doctorOn: 0, apiServerOn: undefined },
};

/** The fault is on cp3. */
function problemOf(incident: Incident, id: string, subject: string, verdict: Verdict): string | undefined {
  const findings = [{ id, subject, summary: "", severity: "warning", evidence: [], fix: [] }];
  const stdout = JSON.stringify({ verdict: "", status: "warning", findings });
  const repair = { verdict, wasDown: true, summary: "", transcript: "" };
  const doctor = { code: 1, stdout, stderr: "", seconds: 1 };
  const outcome = { machine: "cp3", setting: "", symptom: "", hasClientFailed: true, doctor, repair };
  return resultOf(judge(incident, outcome).met, [], repair).problem;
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
