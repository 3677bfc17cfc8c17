// Tests the commands of every finding against the same precondition checks that those commands run. It never
// tests a command after an earlier step may have changed the state.

import { clusterOf } from "../../host/cluster/rules.ts";
import { type Command, commandOn } from "../../host/command.ts";
import { type Caller, isLocal } from "../../host/procedure/caller.ts";
import {
  checkNoSplit,
  checkOthersAreKnown,
  checkRemoval,
  checkReplacement,
  checkRestart,
  checkScheme,
  checkStop,
} from "../../host/procedure/checks.ts";
import { startsMember, type Unmet, unmetFor, type Way } from "../../host/procedure/preconditions.ts";
import { cluster, nameOf } from "../facts/cluster-facts.ts";
import { isJournal } from "../facts/journal-facts.ts";
import { nodeOf } from "../facts/node-facts.ts";
import type { Occurrence, Step } from "../model/finding.ts";
import type { Observation } from "../model/observation.ts";
import { cairnCommand, lostFilesError, saveBeforeStopStep } from "./member-commands.ts";

export function withCheckedSteps(observation: Observation, occurrence: Occurrence): Occurrence {
  const fix = withSavedData(observation, occurrence.fix).flatMap((step, at, all): Step[] => {
    const { on, verb, stopsOnFailure } = step;
    if (on === undefined || verb === undefined) return [step];
    const earlier = all
      .slice(0, at)
      .flatMap((one) => ((one.on ?? on) === on && !one.savesData ? [one.verb] : []));
    if (earlier.some(startsMember)) return [step];
    const instead = verb === "set-address" ? schemeSteps(observation, on) : undefined;
    if (instead !== undefined) return instead;
    const unmet =
      unmetOnNode(observation, on, verb) ??
      (all.slice(0, at).every(({ savesData }) => savesData) && !step.words?.includes("--accept-outage")
        ? unmetInCluster(observation, on, step)
        : undefined);
    if (unmet?.instead !== undefined)
      return switchSteps(observation, on, unmet.instead).map((one) => ({
        ...one,
        ...(stopsOnFailure && { stopsOnFailure }),
      }));
    // An earlier manual step, or another program, may already have met the precondition.
    if (unmet === undefined || earlier.includes(undefined)) return [step];
    return [{ text: `resolve this first, or the next command refuses: ${unmet.message}.`, on }, step];
  });
  const at = fix.findIndex(({ needsSpare }) => needsSpare);
  return { ...occurrence, fix: at < 0 ? fix : fix.toSpliced(at, 0, ...spareSteps(observation, fix[at]!.on)) };
}

/** A member that runs on deleted files has the only copy of them, whichever program is to interrupt it. */
function withSavedData(observation: Observation, fix: readonly Step[]): readonly Step[] {
  return observation.members.reduce((steps, member) => {
    const name = nameOf(member);
    if (!member.reachable || (lostFilesError(member) ?? nodeOf(observation, name)?.deletedFile) === undefined)
      return steps;
    const at = steps.findIndex(({ on, destructive, savesData }) => on === name && (destructive || savesData));
    return at < 0 || steps[at]!.savesData
      ? steps
      : steps.toSpliced(at, 0, saveBeforeStopStep(observation, member));
  }, fix);
}

/** Brings back the other members, if the quorum needs every one that is left. */
function spareSteps(observation: Observation, on: string | undefined): Step[] {
  const { voters, counting, spare } = cluster(observation);
  const absent = voters.filter(({ id, name }) => name !== on && !counting.some((one) => one.id === id));
  if (spare > 0 || voters.length < 3 || absent.length === 0) return [];
  const names = absent.map(({ name, id }) => name || id).join(", ");
  const text =
    spare === 0
      ? `bring ${names} back if you can, because the next step interrupts a member that the quorum needs now.`
      : `get the quorum back first, with ${names}, because the next step interrupts a member that may have the only copy of the newest writes.`;
  return [{ text }];
}

export function switchSteps(observation: Observation, on: string, { preparation, words }: Way): Step[] {
  return [
    ...(preparation === undefined ? [] : [{ text: `${preparation}.`, on }]),
    {
      text: `let ${on} start with Cairn. Its data stays as it is.`,
      ...cairnCommand(observation, on, words),
    },
  ];
}

/** set-address cannot store another scheme without a quorum. Its refusal has the only way, which is manual. */
function schemeSteps(observation: Observation, on: string): Step[] | undefined {
  const { flags, nextFlags = flags, directory } = nodeOf(observation, on) ?? {};
  const peerUrls = nextFlags?.["initial-advertise-peer-urls"]?.split(",");
  const entry = directory?.members?.find(({ id }) => id === directory.memberId);
  if (peerUrls === undefined || entry === undefined) return undefined;
  const others = (observation.survey ?? []).filter(({ id, name }) => id !== entry.id && name !== on);
  return checkScheme({ local: { peerUrls } }, entry, others)?.next.map((line) => ({
    text: `on ${line.on}, ${line.command}.`,
    destructive: true,
  }));
}

function unmetOnNode(observation: Observation, name: string, verb: string): Unmet | undefined {
  const node = nodeOf(observation, name);
  if (node === undefined) return undefined;
  const { nextFlags: flags = node.flags, settings, obstacles: blockers = [], installation } = node;
  return unmetFor(verb, { name, flags, source: settings?.path ?? "its flags", blockers, installation });
}

function unmetInCluster(
  observation: Observation,
  on: string,
  { verb, gone = [], removes }: Step,
): Unmet | undefined {
  const { survey = [], members } = observation;
  const peer = survey.find(({ name }) => name === on);
  if (peer === undefined || isJournal(observation)) return undefined;
  const node = nodeOf(observation, on);
  // Only the message of a refusal is used, and not its commands.
  const line = (): Command => commandOn(on, []);
  const local = { ...peer, dataDirectory: node?.dataDirectory ?? "" };
  const caller: Caller = { local, endpoints: [], gone, again: line, here: line, there: line };
  const others = survey.filter((one) => one !== peer);
  const found = { own: peer.status && peer, others };
  const serving = clusterOf(survey);
  const corrupt = members.flatMap(({ alarms = [] }) =>
    alarms.flatMap(({ alarm, memberId }) => (alarm === "CORRUPT" ? memberId : [])),
  );
  if (peer.state === "serving") {
    if (verb === "restart") return checkRestart(caller, found, serving, corrupt);
    if (verb === "stop") return checkStop(caller, found);
    const member = serving?.members.find(({ id, name }) => id === removes || name === removes);
    if (member)
      return checkRemoval(
        caller,
        member,
        others.find(({ id }) => id === member.id),
        serving!,
        [],
      );
  }
  // These checks depend on what the command's own machine reaches, so the survey must have been made there.
  if (node === undefined || node !== observation.node) return undefined;
  if (verb === "start" && node.isRunning === false && node.directory !== undefined) {
    const { condition, problem, revision, canRebuild = false, hasDamagedValues = false } = node.directory;
    const facts = { name: on, condition, problem, revision, canRebuild, hasDamagedValues };
    return checkNoSplit(caller, others, facts) ?? checkOthersAreKnown(caller, others);
  }
  const host = clusterOf(others);
  if (verb !== "join" || host === undefined || peer.isLearner) return undefined;
  const entries = host.members.filter((member) => isLocal(member, local));
  // The program's version and --max-learners are left to the command.
  return checkReplacement(caller, found, host, {
    entries,
    isRunning: node.isRunning !== false,
    corrupt,
    learnersMax: Infinity,
    version: "",
  });
}
