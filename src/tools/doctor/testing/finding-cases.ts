// Runs findings on a table of observations. Checks their severities, and that all of their texts are complete
// and their commands ready to paste.
import assert from "node:assert/strict";
import { test } from "node:test";
import { diagnose } from "../diagnose.ts";
import type { Finding, Severity } from "../finding.ts";
import { allFindings } from "../findings/all.ts";
import type { Observation } from "../observation.ts";

export type FindingCase = {
  /** The finding, or its id. */
  readonly finding: Finding | string;
  readonly when: string;
  readonly observation: Observation;
  /** "missing": nothing was found, but data were missing. */
  readonly says: Severity | "fine" | "missing";
  readonly subject?: string;
  /** Text that the summary or a command must contain. */
  readonly text?: string;
};

export function testFindings(cases: readonly FindingCase[]): void {
  for (const { finding: named, when, observation, says, subject, text = "" } of cases) {
    const finding = typeof named === "string" ? findingOf(named) : named;
    test(`${finding.id}: ${says} ${when}`, () => {
      const { occurrences, missing = [] } = finding.check(observation);
      const [first] = occurrences;
      if (first === undefined) {
        assert.equal(missing.length > 0 ? "missing" : "fine", says, missing.join("; "));
        return;
      }
      assert.equal(first.severity, says, first.summary);
      if (subject !== undefined) assert.equal(first.subject, subject);
      const { summary, evidence, fix, verify } = first;
      const words = [summary, verify, ...evidence.map(({ value }) => value), ...fix.map(({ text }) => text)];
      const commands = fix.flatMap(({ command = [] }) => command);
      assert.ok(
        [summary, ...commands].some((line) => line.includes(text)),
        `${summary}\n${commands.join("\n")}`,
      );
      assert.ok(evidence.length > 0 && fix.length > 0);
      for (const line of [...words, ...commands])
        assert.doesNotMatch(line, /^$|undefined|NaN|\{name\}|\[object/);
    });
  }
}

export function findingOf(id: string): Finding {
  return allFindings().find((finding) => finding.id === id) ?? assert.fail(`no finding has the id ${id}`);
}

/** The steps as a report has them, one in each line: the machine, and the command or else the text. */
export function repairOf(id: string, observation: Observation): string {
  const { fix } = diagnose(observation, [findingOf(id)]).problems[0]!.occurrence;
  return fix.map(({ on = "-", text, command = text }) => `${on}: ${command}`).join("\n");
}
