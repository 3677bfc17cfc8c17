// Decides how a cluster gets its data and members back (decision 165): a pure function from what is known of each copy
// to the commands `cairn member` and `cairn restore`. It never assumes that a copy it has not seen is empty. Only the
// operator may discard a copy that the surviving history does not contain.
import { isRescueFile } from "../../../../base/rescue-file.ts";
import { quorumOf } from "../../../../core/cluster/quorum.ts";
import { type Candidate, mayBeAhead, precedes, relationOf } from "../../../host/copies/choice.ts";
import { compareKnownParts } from "../../../host/copies/compare.ts";
import type { Copy as Contents } from "../../../host/copies/copy.ts";

import type { History } from "../../../host/copies/history.ts";
import type { Skipped } from "../../../host/copies/search.ts";

/** One node's copy of the data. A fact that is not known is undefined. */
export type Copy = Contents &
  Pick<History, "memberIds" | "rows" | "lastRow" | "active" | "kubernetes"> & {
    /** The first three are intact; "waiting" runs without a leader. "gone" is known never to run again. */
    readonly state: "serving" | "waiting" | "stopped" | "damaged" | "wiped" | "unseen" | "gone";
    /**
     * Only for an unseen copy. "runs": its member responds, but not with its status. "cut-off": its machine does not respond at
     * all.
     */
    readonly reach?: "runs" | "cut-off" | undefined;
    /** Equal for copies of one history. Two histories can have the same cluster id. */
    readonly history?: string | undefined;
    /** The voters according to this copy's own member list. */
    readonly voters?: readonly string[] | undefined;
    /** The member cannot start, but its data can be restored. */
    readonly hasDatabase?: boolean | undefined;
    /**
     * True if the salvaged data may lack older keys too, so that a higher revision does not make it the better copy.
     * Undefined if the copy is not salvaged.
     */
    readonly mayLackKeys?: boolean | undefined;
  };

export type Backup = Candidate & { readonly on: string; readonly isProposed: boolean };

export type Situation = {
  readonly copies: readonly Copy[];
  /** The other copies on all machines, and the one of them that is chosen if no member is intact. */
  readonly candidates?: readonly Candidate[];
  readonly unsearched?: readonly Skipped[];
  readonly backup?: Backup | undefined;
  /** The member whose data the operator has chosen. */
  readonly keep?: string | undefined;
};

/**
 * The data that an action may discard. Even if the operator has chosen the loss, only the action's dry run offers the
 * flag that accepts it.
 */
export type Loss = { readonly text: string; readonly isChosen: boolean };

type FromBackup = { readonly backup?: Backup; readonly loss?: Loss | undefined };

/** Actions run in order. Each checks the node and the cluster again before it changes anything. */
export type Action =
  | { readonly do: "stop"; readonly on: string }
  /** The commands refuse to run while a voter is cut off, unless it is named in --gone. */
  | {
      readonly do: "start";
      readonly on: string;
      readonly gone: readonly string[];
      readonly cutOff?: readonly string[];
    }
  | { readonly do: "remove"; readonly on: string; readonly member: string }
  /** `via` is a member that serves. */
  | {
      readonly do: "join";
      readonly on: string;
      readonly via: string;
      readonly loss?: Loss | undefined;
      readonly gone?: readonly string[];
    }
  /** Without a backup, from the node's own data. */
  | ({ readonly do: "restore"; readonly on: string; readonly gone: readonly string[] } & FromBackup)
  /** These end a plan that lacks a fact or a decision. */
  | { readonly do: "look" | "collect" | "offer-rebuild" | "find-backup"; readonly names: readonly string[] }
  | { readonly do: "choose"; readonly groups: readonly (readonly Copy[])[] };

/** The copies, grouped by how they relate to the history that is kept. */
type Parts = {
  /** Best first. */
  readonly whole: readonly Copy[];
  readonly own: readonly Copy[];
  readonly foreign: readonly Copy[];
  /** All copies that need new data, including the foreign ones. */
  readonly bad: readonly Copy[];
  readonly unseen: readonly Copy[];
  /** The members that are started without a further look. */
  readonly tried: readonly Copy[];
  readonly voters: readonly string[];
};

export function plan(situation: Situation): Action[] {
  const { copies, keep } = situation;
  const unseen = inState("unseen", copies);
  const own = keptHistory(situation);
  if (own === undefined) return [...collect(unseen), choose(copies)];
  const whole = own.filter(isWhole);
  const voters = (whole.find(isServing) ?? whole[0] ?? own[0])?.voters ?? names(copies);
  const foreign = copies.filter((one) => one.history !== undefined && !own.includes(one));
  const bad = copies.filter((one) => !whole.includes(one) && !unseen.includes(one) && one.state !== "gone");
  // The copies that were seen may all belong to a cluster that was created by accident.
  const isDoubtful =
    own.length > 0 && (own.every(isEmpty) ? bad.length > 0 : foreign.length > 0 && !whole.some(isServing));
  if (isDoubtful && unseen.length > 0 && keep === undefined) return askFor(unseen);
  // A start that is refused sends the operator to the doctor on that machine. If the doctor there advised to start
  // another unseen member, two members without data would send the operator back and forth.
  const tried = bad.every(isRunning) ? [...whole, ...unseen] : whole;
  const parts = { whole, own, foreign, bad, unseen, tried, voters };
  if (isQuorum(whole, voters)) return repair(parts, situation);
  // Members that this node cannot reach are part of a working quorum.
  if (whole.some(isServing) && unseen.length > 0) return collect(unseen);
  return regainQuorum(parts, situation);
}

/** Plans one membership change. It needs a quorum, so without one the plan restores the quorum instead. */
export function planChange(situation: Situation, change: "remove" | "promote", member: string): Action[] {
  const via = situation.copies.find(
    (one) => isServing(one) && one.name !== member && one.voters?.includes(one.name),
  )?.name;
  if (via === undefined) return plan(situation);
  if (change === "remove") return [{ do: "remove", on: via, member }];
  const look = lookAt(situation.copies.filter(({ name }) => name !== member));
  return look.length > 0 ? look : [{ do: "join", on: member, via, gone: goneIn(situation) }];
}

/** Gives the present data a higher revision. */
export function planBump(situation: Situation): Action[] {
  const { copies } = situation;
  const best = copies.find(isServing);
  if (best === undefined || inState("unseen", copies).length > 0) return plan(situation);
  if (copies.some(({ history = best.history }) => history !== best.history)) return plan(situation);
  const others = copies.filter((one) => one !== best && one.state !== "gone");
  // The source of the data is the leader, which stops last, so that the others commit nothing without it.
  const joins = others.map(({ name }): Action => ({ do: "join", on: name, via: best.name }));
  return [...stop(others), { do: "restore", on: best.name, gone: goneIn(situation) }, ...joins];
}

/** Leaves the decision to the operator. */
export function choose(copies: readonly Copy[]): Action {
  // Running members are sorted by name, because their revisions and their leader change between two runs of the doctor.
  const byName = copies.toSorted((a, b) => a.name.localeCompare(b.name));
  const sorted = [...byName.filter(isServing), ...bestFirst(byName.filter((one) => !isServing(one)))];
  const damaged = inState("damaged", sorted).map((one) => [one]);
  const groups = [...byHistory(sorted.filter(isWhole)), ...damaged].sort(leastLossFirst);
  return { do: "choose", groups: groups.length === 1 ? groups[0]!.map((one) => [one]) : groups };
}

/**
 * The intact majority comes first, unless it was rolled back. Among equal groups, the one with the newest data comes
 * first.
 */
function leastLossFirst(first: readonly Copy[], second: readonly Copy[]): number {
  const [a, b] = [first[0]!, second[0]!];
  const more = (measure: (copy: Copy) => number | boolean | undefined): number =>
    Number(measure(b)) - Number(measure(a)) || 0;
  const isRelated = a.clusterId === b.clusterId;
  const isInStep = isRelated ? a.voters?.join() === b.voters?.join() : [a, b].every(wasRestored);
  // A write raises both the revision and the index, so the difference between the two does not depend on when a member
  // was read.
  const later = more(revisionOf) - (isInStep && [a, b].every(isServing) ? more((one) => one.index) : 0);
  const keys = more((one) => one.keys);
  const isNewer = isRelated && (later * keys > 0 || !([a, b].every(isServing) || more(wasRestored)));
  return (
    more((one) => !isEmpty(one)) ||
    more((one) => one.condition === "whole") ||
    (isNewer ? later : 0) ||
    second.length - first.length ||
    // The revisions of unrelated clusters cannot be compared, so the copy with more keys is preferred.
    (isRelated || isInStep ? later || keys : keys || -more(wasRestored) || later)
  );
}

/**
 * True if the revision exceeds the log index, which only a restore causes: an entry creates at most one revision, and a
 * restore begins a new log. A result of false does not rule out a restore.
 */
export function wasRestored({ condition, revision = 0, index = 0 }: Copy): boolean {
  return condition === "whole" && index > 0 && revision > index;
}

function byHistory(copies: readonly Copy[]): Copy[][] {
  const histories = new Set(copies.flatMap(({ history }) => history ?? []));
  return [...histories].map((id) => copies.filter(({ history }) => history === id));
}

/** The copies of the history that contains all others, best first. Undefined if no history does. */
function keptHistory({ copies, keep, backup }: Situation): readonly Copy[] | undefined {
  const groups = byHistory(copies).map(bestFirst);
  const chosen = copies.find(({ name, history }) => name === keep && history !== undefined);
  // If the chosen member cannot run, only its copy is kept. Otherwise the other members of its history would replace
  // its data, against the operator's choice.
  if (chosen !== undefined)
    return isWhole(chosen) ? groups.find((group) => group.includes(chosen)) : [chosen];
  const filled = groups.filter((group) => !group.every(isEmpty));
  if (filled.length === 0) {
    const isUnread = copies.some(({ state, history }) => state === "damaged" && history === undefined);
    if (isUnread && groups.length > 0) return undefined;
    if ((backup?.revision ?? 0) > 1) return [];
    return groups.toSorted((a, b) => b.length - a.length)[0] ?? [];
  }
  const servingFirst = filled.toSorted((a, b) => b.filter(isServing).length - a.filter(isServing).length);
  return servingFirst.find((group) => {
    const best = group.find((one) => isWhole(one) || one.hasDatabase);
    return filled.every(
      (other) => other === group || (best !== undefined && other.every((one) => yields(one, best))),
    );
  });
}

/**
 * Whether a plan may replace a copy without asking the operator. `cairn member join` then compares the keys, and may
 * still refuse.
 */
function yields(copy: Copy, stays: Contents): boolean {
  const { relation, isContained, isPlausible } = compareKnownParts(copy, stays);
  // A serving member is stopped before that comparison, so it is replaced only if its data is proven to be contained.
  if (isServing(copy)) return isContained;
  return isContained || isPlausible || (relation === "unknown" && copy.revision === undefined);
}

function lossOf(copy: Copy, stays: Contents, { keep }: Situation): Loss | undefined {
  const { isContained, isPlausible, text } = compareKnownParts(copy, stays);
  const isChosen = keep !== undefined;
  return isContained || (isPlausible && !isChosen && copy.condition === "whole")
    ? undefined
    : { text, isChosen };
}

/** For intact copies that form a quorum: their members are started, and the other members get the data from them. */
function repair(parts: Parts, situation: Situation): Action[] {
  const { whole, foreign, bad, unseen, tried, voters } = parts;
  const { copies, keep } = situation;
  const voting = whole.filter(({ name }) => voters.includes(name));
  const via =
    voting.find((one) => isServing(one) && one.name === keep) ?? voting.find(isServing) ?? voting[0]!;
  if (keep === undefined && !bad.every((one) => yields(one, whole[0]!))) return [choose(copies)];
  const look = lookAt(unseen.filter(({ name }) => voters.includes(name)));
  if (look.length > 0 && !whole.some(isServing)) return aroundCutOff(parts, situation);
  const restart = [...stop(foreign.filter(isRunning)), ...start(tried, situation)];
  if (look.length > 0) return [...restart, ...look];
  const isDown = (one: Copy): boolean => !one.reach && !tried.includes(one) && voters.includes(one.name);
  if (bad.length === 0 || unseen.some(isDown)) return [...restart, ...collect(unseen)];
  // etcd adds no member while another is down. `join` removes its own old entry.
  const down = [...bad.slice(1), ...inState("gone", copies)].filter(({ name }) => voters.includes(name));
  return [
    ...stop(foreign),
    ...start(tried, situation),
    ...stop(down.filter((one) => bad.includes(one) && !foreign.includes(one))),
    ...down.map(({ name }): Action => ({ do: "remove", on: via.name, member: name })),
    ...join(bad, via.name, whole[0]!, situation),
  ];
}

/**
 * Starts the members whose machines respond, if they are a quorum, before anybody visits those that are cut off. Beside
 * a second history, a machine that is cut off may serve that one, so the visit comes first.
 */
function aroundCutOff({ whole, foreign, unseen, tried, voters }: Parts, situation: Situation): Action[] {
  const cutOff = unseen.filter(({ reach }) => reach === "cut-off");
  const near = tried.filter((one) => !cutOff.includes(one));
  const starts = foreign.length === 0 && isQuorum(near, voters) ? start(near, situation) : [];
  if (starts.length > 0)
    return [...starts.map((one) => ({ ...one, cutOff: names(cutOff) })), ...lookAt(cutOff)];
  const questions = [...lookAt(cutOff), ...(isQuorum(whole, voters) ? [] : askFor(unseen))];
  return [...stop(foreign.filter(isRunning)), ...questions];
}

function regainQuorum(parts: Parts, situation: Situation): Action[] {
  const { whole, own, foreign, bad, unseen, tried, voters } = parts;
  const { backup, copies, keep } = situation;
  // A member that was not seen may have the newest data, or be serving behind a broken network.
  if (unseen.length > 0) {
    // With authentication, a member without a quorum shows nothing of its data. A start checks that by itself.
    const isWaiting = bad.length === 0 && unseen.some(({ reach }) => reach === "runs");
    if ((own.length === 0 && !isWaiting) || !isQuorum([...whole, ...unseen], voters)) return askFor(unseen);
    if (lookAt(unseen).length > 0) return aroundCutOff(parts, situation);
    return [...stop(foreign.filter(isRunning)), ...start(tried, situation), ...askFor(unseen)];
  }
  // A salvage may have lost even the id of its cluster.
  const usable = (own.length > 0 ? own : bestFirst(inState("damaged", copies))).filter(
    (one) => isWhole(one) || one.hasDatabase,
  );
  const best = usable.find(({ name }) => name === keep) ?? usable[0];
  const present = [...whole, ...bad];
  const restore = (on: string, stays: Contents, source?: FromBackup): Action[] => {
    const others = present.filter(({ name }) => name !== on);
    const action = { do: "restore", on, gone: goneIn(situation), ...source } as const;
    return [...stop(others), action, ...join(others, on, stays, situation)];
  };
  if (backup !== undefined && (best === undefined || (!keep && isBetter(backup, best, whole)))) {
    const stays: Contents = { name: backup.path, condition: "whole", revision: backup.revision };
    const host = present.find(({ name }) => name === backup.on && backup.isProposed);
    return restore(backup.on, stays, { backup, loss: host && lossOf(host, stays, situation) });
  }
  if (best === undefined) return [{ do: "find-backup", names: names(copies) }];
  if (keep === undefined && best.mayLackKeys && whole.length > 0) return [choose(copies)];
  if (keep === undefined && !bad.every((one) => one === best || yields(recoverable(one, best), best)))
    return [choose(copies)];
  return restore(best.name, best);
}

/** An intact member comes before a backup, but not before the rescued data that a member had only in its memory. */
function isBetter(backup: Backup, best: Copy, whole: readonly Copy[]): boolean {
  if (whole.length > 0) return mayBeAhead(backup, best) && isRescueFile(backup.path);
  if (best.mayLackKeys && relationOf(backup, best) === "unknown") return true;
  return precedes(best, backup) && (backup.isDirectory || best.mayLackKeys || mayBeAhead(backup, best));
}

/**
 * After a power cut, a copy's commit index may cover entries that the copy has lost. Choosing that copy would not bring
 * them back, so its commit index is ignored, unless its salvaged data is more complete than the best copy.
 */
function recoverable(copy: Copy, best: Copy): Copy {
  const isSalvaged = copy.mayLackKeys !== undefined;
  return isSalvaged && (copy.mayLackKeys || !best.mayLackKeys) ? { ...copy, commitIndex: undefined } : copy;
}

function join(copies: readonly Copy[], via: string, stays: Contents, situation: Situation): Action[] {
  return copies.map((one) => ({ do: "join", on: one.name, via, loss: lossOf(one, stays, situation) }));
}

/** Sorts by Raft's comparison of logs if all logs were read, and otherwise by the revision, which every copy has. */
export function bestFirst(copies: readonly Copy[]): Copy[] {
  const hasLogs = copies.every(
    ({ state, term, index }) => state === "stopped" && term !== undefined && index !== undefined,
  );
  return copies.toSorted((a, b) =>
    hasLogs
      ? b.term! - a.term! || b.index! - a.index!
      : revisionOf(b) - revisionOf(a) ||
        Number(isWhole(b)) - Number(isWhole(a)) ||
        (b.index ?? 0) - (a.index ?? 0),
  );
}

function revisionOf({ revision = 0 }: Copy): number {
  return revision;
}

function askFor(unseen: readonly Copy[]): Action[] {
  const silent = unseen.filter(({ reach }) => reach !== "runs");
  return [
    ...collect(unseen),
    ...(silent.length === 0 ? [] : [{ do: "offer-rebuild", names: names(silent) } as const]),
  ];
}

function collect(unseen: readonly Copy[]): Action[] {
  return unseen.length === 0 ? [] : [{ do: "collect", names: names(unseen) }];
}

function lookAt(copies: readonly Copy[]): Action[] {
  const cutOff = copies.filter(({ reach }) => reach === "cut-off");
  return cutOff.length === 0 ? [] : [{ do: "look", names: names(cutOff) }];
}

/** Starts the members that are stopped, and unseen ones unless they are known to be running or cut off. */
function start(copies: readonly Copy[], situation: Situation): Action[] {
  return copies
    .filter(({ state, reach }) => state === "stopped" || (state === "unseen" && reach === undefined))
    .map(({ name }) => ({ do: "start", on: name, gone: goneIn(situation) }));
}

function stop(copies: readonly Copy[]): Action[] {
  return copies.map(({ name }) => ({ do: "stop", on: name }));
}

function goneIn({ copies }: Situation): string[] {
  return names(inState("gone", copies));
}

function inState(wanted: Copy["state"], copies: readonly Copy[]): Copy[] {
  return copies.filter(({ state }) => state === wanted);
}

function isQuorum(copies: readonly Copy[], voters: readonly string[]): boolean {
  return copies.filter(({ name }) => voters.includes(name)).length >= quorumOf(voters.length);
}

function names(copies: readonly Copy[]): string[] {
  return copies.map(({ name }) => name);
}

function isServing({ state }: Copy): boolean {
  return state === "serving";
}

export function isRunning({ state }: Copy): boolean {
  return state === "serving" || state === "waiting";
}

function isWhole({ state }: Copy): boolean {
  return state === "serving" || state === "waiting" || state === "stopped";
}

/** True if nothing was ever written to the copy. */
function isEmpty(copy: Copy): boolean {
  return isWhole(copy) && copy.revision !== undefined && copy.revision <= 1;
}
