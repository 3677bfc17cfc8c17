// Goal: over several machines, the doctor loses no fault, and the order of the machines changes nothing. Method: the
// recorded observations of each trial, alone and together, in both orders.

import assert from "node:assert/strict";
import { test } from "node:test";
import { judge } from "../../interop/doctor/judge.ts";
import { readStored, reportsOf } from "../../interop/doctor/recorded.ts";
import { diagnose } from "../../src/tools/doctor/causes/diagnose.ts";
import { isFault } from "../../src/tools/doctor/causes/links.ts";
import type { Found } from "../../src/tools/doctor/model/finding.ts";
import { allFindings } from "../../src/tools/doctor/rules/findings/all.ts";

const findings = allFindings();
const trials = [...Map.groupBy(Object.entries(readStored()), ([name]) => name.replace(/-(sick|sound)\b/, ""))]
  .map(([name, cells]) => ({
    name,
    truth: cells[0]![1].truth,
    machines: cells.map(([, { observation }]) => observation),
  }))
  .filter(({ machines }) => new Set(machines.map(({ node }) => node?.memberName)).size > 1)
  .map((trial) => ({ ...trial, together: diagnose(trial.machines, findings) }));

const keyOf = ({ finding, occurrence }: Found) =>
  `${finding.id} ${occurrence.subject?.split(" and ").sort()}`;

test("the order of the machines changes no report", () => {
  assert.ok(trials.length > 20, `only ${trials.length} trials were seen from two machines`);
  for (const { name, machines, together } of trials)
    assert.deepEqual(diagnose(machines.toReversed(), findings), together, name);
});

/** Only these follow from the silence of a member, which another machine refutes by reaching it. */
const OF_SILENCE = ["member.down", "quorum.lost", "quorum.not-serving", "net.link-down"];

test("a fault that one machine shows is also found over all, unless another refutes it", () => {
  const lost = trials.flatMap(({ name, machines, together }) =>
    machines.flatMap((machine) => {
      const reached = machines.flatMap(({ members }) => members.filter(({ reachable }) => reachable));
      const isRefuted = machine.members.some(
        ({ reachable, name }) => !reachable && reached.some((one) => one.name === name),
      );
      const all = together.problems.map(keyOf);
      return diagnose(machine, findings)
        .problems.filter((one) => isFault(one) && !all.includes(keyOf(one)))
        .filter(({ finding }) => !(isRefuted && OF_SILENCE.includes(finding.id)))
        .map((one) => `${name} on ${machine.node?.memberName}: ${keyOf(one)}`);
    }),
  );
  assert.deepEqual(lost, []);
});

test("the report over all machines names every fault that affects a client, and no other cause", () => {
  const misses = trials.flatMap(({ name, machines, truth }) =>
    judge(truth, reportsOf(...machines)).map((miss) => `${name}: ${miss}`),
  );
  assert.deepEqual(misses, []);
});
