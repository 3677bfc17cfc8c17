// Runs findings on a table of observations. Checks their severities, and that all of their texts are complete
// and their commands ready to paste.

import assert from "node:assert/strict";
import { test } from "node:test";
import { diagnose } from "../causes/diagnose.ts";
import type { Finding, Occurrence, Severity } from "../model/finding.ts";
import type { Observation } from "../model/observation.ts";
import { type Look, terminalReport } from "../report/terminal.ts";
import { allFindings } from "../rules/findings/all.ts";

export type FindingCase = readonly [
  when: string,
  observation: Observation,
  /** "missing": nothing was found, but data were missing. */
  says: Severity | "fine" | "missing",
  /** Text that the summary or a command must contain, or the subject with such a text. */
  shows?: string | { readonly subject: string; readonly text?: string },
];

/** `named` is the finding, or its id. */
export function testFinding(named: Finding | string, cases: readonly FindingCase[]): void {
  const finding = typeof named === "string" ? findingOf(named) : named;
  for (const [when, observation, says, shows = ""] of cases) {
    const { subject, text = "" } = typeof shows === "string" ? { subject: undefined, text: shows } : shows;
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

export function occurrencesOf(id: string, observation: Observation): readonly Occurrence[] {
  return findingOf(id).check(observation).occurrences;
}

/** The default report without colours. */
export function reportOf(observation: Observation, look: Partial<Look> = {}): string {
  return terminalReport(diagnose(observation, allFindings()), {
    width: 1000,
    colours: false,
    all: false,
    ...look,
  });
}

/** The steps as a report has them, one in each line: the machine, and the command or else the text. */
export function repairOf(id: string, observation: Observation): string {
  const { fix } = diagnose(observation, [findingOf(id)]).problems[0]!.occurrence;
  return fix.map(({ on = "-", text, command = text }) => `${on}: ${command}`).join("\n");
}
