// Decides whether the premises of a step were observed. A step must never be printed as if a premise held that is false
// or unknown: the report has the check that would decide, or the way to meet it.

import { sh } from "../../../base/shell.ts";
import { kubectl } from "../facts/api-view.ts";
import { nameOf } from "../facts/cluster-facts.ts";
import { freeBytesOf, isUnknown, linesOf } from "../facts/observed.ts";
import { hasOldRevisions, liveBytesOf } from "../facts/space-facts.ts";
import { bytesText } from "../model/evidence.ts";
import type { Occurrence, Premise, Step } from "../model/finding.ts";
import type { Observation } from "../model/observation.ts";
import { apiServerSettings, onControlPlane } from "./control-plane-steps.ts";

type Ruling = {
  /** The check or the remedy. A report has it only once, however many steps share the premise. */
  readonly first?: Step;
  /** The step itself. It stays without proof only if it cannot lose data, and `first` says when to take it. */
  readonly step?: Step;
};

/** The errors of k8s.io/apiserver/pkg/storage/value, which come before an object is decoded. */
export const NOT_DECRYPTED =
  /transform|decrypt|cipher|encrypted|no matching (prefix|key)|invalid padding|message authentication/;
/** The groups of Kubernetes itself have no dot, or end in k8s.io like those of some custom resources. */
const MAY_BE_CUSTOM = /\..*\./;

export function withPremises(observation: Observation, occurrence: Occurrence): Occurrence {
  const printed = new Set<string>();
  const fix = occurrence.fix.flatMap((whole) => {
    const before: Step[] = [];
    let step: Step | undefined = whole;
    for (const premise of whole.premises ?? []) {
      if (step === undefined) break;
      const ruling = rule(observation, premise, step);
      const key = `${ruling.first?.text} ${ruling.first?.look?.at}`;
      if (ruling.first && !printed.has(key)) before.push(ruling.first);
      printed.add(key);
      step = ruling.step;
    }
    return step === undefined ? before : [...before, step];
  });
  return { ...occurrence, fix };
}

function rule(observation: Observation, premise: Premise, step: Step): Ruling {
  switch (premise.of) {
    case "room for a copy":
      return room(observation, premise, step);
    case "old revisions":
      return oldRevisions(observation, step);
    case "encryption":
      return encryption(observation, premise.error, step);
    case "custom resource":
      return customResource(observation, premise.resource, step);
    case "seen": {
      const { text, command, look } = premise;
      const lines = linesOf(observation, look, step.on);
      // The check stays with its look, which becomes evidence once the doctor has taken it.
      const first = { text, command, look, ...(step.on && { on: step.on }) };
      return isUnknown(lines) || lines.length === 0 ? { first } : { first, step };
    }
  }
}

/** A defragmentation writes the data to a second file before it deletes the first. */
function room(
  observation: Observation,
  { members, isCompacted }: Extract<Premise, { of: "room for a copy" }>,
  step: Step,
): Ruling {
  const live = liveBytesOf(observation);
  const volumes = observation.members
    .filter((member) => members.includes(nameOf(member)))
    .map((member) => {
      const most = member.status?.dbSizeInUse;
      // What a compaction leaves is only estimated, from a sample of the values.
      const least = isCompacted ? Math.min(most ?? 0, isUnknown(live) ? 0 : live) : (most ?? 0);
      return { name: nameOf(member), least, most, free: freeBytesOf(observation, nameOf(member)) };
    });
  for (const { name, least, free } of volumes)
    if (!isUnknown(free) && free < least) {
      const text = `free or add space on the volume of ${name}, and run the doctor again: etcd needs room for a copy of about ${bytesText(least)} to shrink its file, and ${bytesText(free)} are free.`;
      return { first: { text, on: name } };
    }
  const open = volumes.filter(({ free, most }) => isUnknown(free) || most === undefined || free < most);
  if (open.length === 0) return { step };
  const needed = Math.max(...open.map(({ most = Infinity }) => most));
  const size = needed === Infinity ? "" : ` (up to ${bytesText(needed)})`;
  const text = `go on only if \`df\` shows room for a copy of the data${size} on ${open.map(({ name }) => name).join(", ")}.`;
  return { first: { text }, step };
}

function oldRevisions(observation: Observation, step: Step): Ruling {
  const hasOld = hasOldRevisions(observation);
  if (!isUnknown(hasOld)) return hasOld ? { step } : {};
  // The command is its own check.
  return { step: { ...step, text: step.text.replace(/\.$/, ", if there are any.") } };
}

/** `error` is that of a list. It says whether the API server has failed to decrypt, whatever its flags are now. */
function encryption(observation: Observation, error: string | undefined, step: Step): Ruling {
  if (error !== undefined) return NOT_DECRYPTED.test(error) ? { step } : {};
  const flags = observation.node?.apiServerFlags ?? {};
  if (Object.keys(flags).length > 0) return flags["encryption-provider-config"] ? { step } : {};
  const text =
    "see whether the API server has, or had, an encryption configuration. Only then can a key be missing.";
  return { first: onControlPlane(text, sh`grep encryption ${apiServerSettings(observation)}`) };
}

function customResource(observation: Observation, resource: string, step: Step): Ruling {
  const tested = observation.kubernetes?.testedLists?.find((one) => one.resource === resource);
  if (tested?.isCustom !== undefined) return tested.isCustom ? { step } : {};
  if (!MAY_BE_CUSTOM.test(resource)) return {};
  const text = `see whether ${resource} is a custom resource that no longer serves one of its stored versions.`;
  return { first: { text, command: kubectl(observation, sh`get crd ${resource} -o yaml`) } };
}
