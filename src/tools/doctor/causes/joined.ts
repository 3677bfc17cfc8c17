// Joins what the rules have said of each machine. A fault of the cluster is reported once, by the machine that knows it
// best. A fault of a machine is reported for each that has it.
import type { FindingId } from "../../host/finding-ids.ts";
import { nodesHere } from "../facts/node-facts.ts";
import { type Occurrence, SEVERITIES, type Verdict } from "../model/finding.ts";
import type { Gap, Observation } from "../model/observation.ts";
import { SYMPTOM_KINDS, type Symptom } from "../model/symptom.ts";
import { machineName } from "./machines.ts";
import { OF_ONE_MACHINE } from "./roles.ts";

type PerView<T> = (view: Observation) => T;

export function joinedVerdict(
  id: FindingId,
  views: readonly Observation[],
  judge: PerView<Verdict>,
): Verdict {
  const verdicts = views.map(judge);
  if (views.length === 1) return verdicts[0]!;
  const groups = views.flatMap((view, at) =>
    [...Map.groupBy(verdicts[at]!.occurrences, ({ subject }) => subject)].map(([subject, found]) => {
      const isOfMachine =
        OF_ONE_MACHINE.includes(id) || view.processes?.some(({ name }) => name === subject) === true;
      const isOwn = nodesHere(view).some(({ memberName }) => memberName === subject);
      const ranks = found.map(
        ({ severity, isPast }) => SEVERITIES.indexOf(severity) + (isPast ? SEVERITIES.length : 0),
      );
      return {
        key: `${subject} ${isOfMachine && at}`,
        rank:
          4 * Math.min(...ranks) + 2 * Number(!found.some(({ basis }) => basis !== "guess")) + Number(!isOwn),
        found: found.map((one) => placed(one, machineName(view), isOfMachine)),
      };
    }),
  );
  const best = [...Map.groupBy(groups, ({ key }) => key).values()].map(
    (rivals) => rivals.sort((a, b) => a.rank - b.rank)[0]!,
  );
  return {
    // Both ends see a blocked path, and the machine that sees more of them is likelier to be at fault.
    occurrences: best.flatMap(({ found }) => found).sort((a, b) => b.evidence.length - a.evidence.length),
    missing: [...new Set(verdicts.flatMap(({ missing = [] }) => missing))],
  };
}

/** A command has the addresses and the files of the machine for which it was written. */
function placed(occurrence: Occurrence, machine: string, isOfMachine: boolean): Occurrence {
  const fix = occurrence.fix.map((step) =>
    (step.command !== undefined || isOfMachine) && !step.onControlPlane ? { on: machine, ...step } : step,
  );
  const summary = isOfMachine ? `on ${machine}, ${occurrence.summary}` : occurrence.summary;
  return { ...occurrence, machine, isOfMachine, summary, fix };
}

/** Of each kind of symptom of a subject, those that the first machine has seen. */
export function joinedSymptoms(views: readonly Observation[], symptomsOf: PerView<Symptom[]>): Symptom[] {
  const all: Symptom[] = [];
  for (const view of views) {
    const isNew = (one: Symptom): boolean =>
      !all.some(({ kind, subject }) => kind === one.kind && subject === one.subject);
    all.push(...symptomsOf(view).filter(isNew));
  }
  return all.sort((a, b) => SYMPTOM_KINDS.indexOf(a.kind) - SYMPTOM_KINDS.indexOf(b.kind));
}

/** A gap that not all machines have says where it is. */
export function joinedGaps(views: readonly Observation[], gapsOf: PerView<Gap[]>): Gap[] {
  if (views.length === 1) return gapsOf(views[0]!);
  const all = views.flatMap((view) => gapsOf(view).map((gap) => ({ gap, on: machineName(view) })));
  return [...Map.groupBy(all, ({ gap }) => `${gap.what} ${gap.why}`).values()].map((alike) => {
    const { gap } = alike[0]!;
    const places = alike.map(({ on }) => on);
    return places.length >= views.length ? gap : { ...gap, what: `${gap.what} (on ${places.join(", ")})` };
  });
}
