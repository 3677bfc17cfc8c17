// Puts hostile text into each string of some incidents, and collects what the doctor then prints.
import { HOSTILE, stringsIn, UNESCAPED, withHostile } from "../../../cli/testing/hostile-text.ts";
import { diagnose } from "../causes/diagnose.ts";
import type { Occurrence } from "../model/finding.ts";
import type { Observation } from "../model/observation.ts";
import { markdownReport } from "../report/markdown.ts";
import { terminalReport } from "../report/terminal.ts";
import { allFindings } from "../rules/findings/all.ts";
import type { Examples } from "./examples.ts";

function commandsOf({ fix, verify }: Occurrence): string[] {
  const inProse = fix.flatMap(
    ({ text, caution }) =>
      `${text} ${caution}`.replaceAll("`evil`", "\0").match(/(?<=`)(?:cairn|kubectl|etcdctl) [^`]*(?=`)/g) ??
      [],
  );
  return [
    verify,
    ...fix.flatMap(({ command }) => command ?? []),
    ...inProse.map((one) => one.replaceAll("\0", "`evil`")),
  ];
}

export function hostileReports(incidents: readonly Observation[]): NonNullable<Examples["hostile"]> {
  const [tried, commands, unescaped] = [new Set<string>(), new Set<string>(), new Set<string>()];
  const all = allFindings();
  let count = 0;
  for (const incident of incidents) {
    const advice = all.flatMap((finding) =>
      finding.check(incident).occurrences.map((one) => ({
        finding,
        key: finding.id + commandsOf(one),
        text: JSON.stringify(one),
      })),
    );

    // One string at a time, wherever it occurs: with all of them changed, no finding would recognize its fault.
    for (const [string, field] of stringsIn(incident)) {
      // A string that the finding does not quote is tried once for each field.
      const fresh = advice.filter(({ finding, key, text }) => {
        const trial = text.includes(string) ? `${key} ${string}` : `${finding.id} ${field}`;
        return !tried.has(trial) && tried.add(trial);
      });
      const findings = [...new Set(fresh.map(({ finding }) => finding))];
      for (const hostile of findings.length === 0 ? [] : HOSTILE) {
        const observation = withHostile(incident, string, hostile);
        count++;
        // Most strings never reach a finding's text. The rest of a report is tried once for each field.
        if (
          tried.has(field + hostile) &&
          !JSON.stringify(findings.map(({ check }) => check(observation))).includes("OPEN")
        )
          continue;
        tried.add(field + hostile);
        const diagnosis = diagnose(observation, findings);
        for (const { occurrence } of [...diagnosis.problems, ...diagnosis.advisories])
          for (const command of commandsOf(occurrence)) if (command.includes("OPEN")) commands.add(command);
        if (!UNESCAPED.test(hostile)) continue;
        const look = { width: Infinity, colours: false, all: true, target: observation.target };
        if (UNESCAPED.test(terminalReport(diagnosis, look) + markdownReport(diagnosis, observation)))
          unescaped.add(field);
      }
    }
  }
  return { count, commands: [...commands], unescaped: [...unescaped] };
}
