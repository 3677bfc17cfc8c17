// Decides how a cluster gets its data and members back (decision 165): a pure function from what is known of each
// copy to actions. It never takes a copy that was not seen for empty, and no action deletes data.
import { quorumOf } from "../../../core/cluster/quorum.ts";

/** One machine's copy of the data. A fact that is not known is undefined. */
export type Copy = {
  readonly name: string;
  /** The first three are whole; "waiting" runs without a leader. "gone" is known never to run again. */
  readonly state: "serving" | "waiting" | "stopped" | "damaged" | "wiped" | "unseen" | "gone";
  /** Equal for copies of one history. */
  readonly cluster?: string | undefined;
  /** By this copy's own member list. */
  readonly voters?: readonly string[] | undefined;
  /** Of the last entry of the log. A running member does not report them. */
  readonly term?: number | undefined;
  readonly index?: number | undefined;
  readonly revision?: number | undefined;
  readonly keys?: number | undefined;
  /** The member cannot start, but its database can be restored. */
  readonly hasDatabase?: boolean | undefined;
};

export type Backup = {
  readonly on: string;
  readonly path: string;
  readonly modified: string;
  readonly revision?: number | undefined;
};

export type Situation = {
  readonly copies: readonly Copy[];
  readonly backup?: Backup | undefined;
  /** The member whose data the operator has chosen. */
  readonly keep?: string | undefined;
};

/** Actions run in order, and a failed one ends the plan. */
export type Action =
  | {
      readonly do: "start" | "stop" | "await" | "snapshot" | "copy" | "force" | "salvage";
      readonly on: string;
    }
  /** Does nothing unless the directory is a whole copy of the cluster of `like`. */
  | { readonly do: "start-if-whole"; readonly on: string; readonly like: string }
  | { readonly do: "require-no-quorum"; readonly on: string }
  | { readonly do: "require-not-newer"; readonly on: string; readonly revision: number }
  /** `via` is a member that serves. */
  | { readonly do: "remove" | "join" | "promote"; readonly on: string; readonly via: string }
  | { readonly do: "restore"; readonly on: string; readonly backup: Backup }
  /** These end a plan that lacks a fact or a decision. */
  | {
      readonly do: "collect" | "offer-rebuild" | "choose" | "find-backup";
      readonly names: readonly string[];
    };

/** The copies, sorted by what they are worth to the cluster that is kept. */
type Parts = {
  /** Best first. */
  readonly whole: readonly Copy[];
  readonly own: readonly Copy[];
  readonly foreign: readonly Copy[];
  /** All that need new data, with the foreign ones. */
  readonly bad: readonly Copy[];
  readonly unseen: readonly Copy[];
  readonly voters: readonly string[];
};

export function plan(situation: Situation): Action[] {
  const { copies, keep } = situation;
  const unseen = copies.filter(({ state }) => state === "unseen");
  const own = keptCluster(situation);
  if (own === undefined) return [...collect(unseen), ...choose(copies)];
  const whole = own.filter(isWhole);
  const voters = (whole.find(isServing) ?? whole[0] ?? own[0])?.voters ?? names(copies);
  const foreign = copies.filter((one) => one.cluster !== undefined && !own.includes(one));
  const bad = copies.filter((one) => !whole.includes(one) && !unseen.includes(one) && one.state !== "gone");
  // What was seen may be only a cluster that was founded by accident.
  const isDoubtful =
    own.length > 0 && (own.every(isEmpty) ? bad.length > 0 : foreign.length > 0 && !whole.some(isServing));
  if (isDoubtful && unseen.length > 0 && keep === undefined) return askFor(unseen);
  const parts = { whole, own, foreign, bad, unseen, voters };
  if (isQuorum(whole, voters)) return repair(parts);
  // Members that this machine cannot reach are part of a working quorum.
  if (whole.some(isServing) && unseen.length > 0) return collect(unseen);
  return regainQuorum(parts, situation);
}

/** One change of the membership. Without a quorum it cannot be made, so that comes first. */
export function planChange(situation: Situation, change: "remove" | "promote", on: string): Action[] {
  const via = situation.copies.find((one) => isServing(one) && one.voters?.includes(one.name));
  return via === undefined ? plan(situation) : [{ do: change, on, via: via.name }];
}

/** Gives the present data a higher revision. */
export function planBump({ copies }: Situation): Action[] {
  const unseen = copies.filter(({ state }) => state === "unseen");
  const best = bestFirst(copies).find(isServing);
  if (best === undefined || unseen.length > 0) return plan({ copies });
  if (copies.some(({ cluster = best.cluster }) => cluster !== best.cluster)) return plan({ copies });
  const others = copies.filter((one) => one !== best && one.state !== "gone");
  // The source stops last, so that the others commit nothing without it.
  return [
    ...each("stop", [...others, best]),
    ...each("copy", [best]),
    ...refound({ do: "salvage", on: best.name }, others),
  ];
}

/** Saves what answers, and leaves the decision to the operator. */
export function choose(copies: readonly Copy[]): Action[] {
  const candidates = copies.filter((one) => isWhole(one) || one.state === "damaged");
  return [...each("snapshot", copies.filter(isServing)), { do: "choose", names: names(candidates) }];
}

/** The copies of the cluster with the data, best first. Undefined if the data does not decide. */
function keptCluster({ copies, keep, backup }: Situation): readonly Copy[] | undefined {
  const clusters = new Set(copies.flatMap(({ cluster }) => cluster ?? []));
  const groups = [...clusters].map((id) => bestFirst(copies.filter(({ cluster }) => cluster === id)));
  const chosen = groups.find((group) => group.some(({ name }) => name === keep));
  if (chosen !== undefined) return chosen;
  const filled = groups.filter((group) => !group.every(isEmpty));
  if (filled.length === 0) {
    const isUnread = copies.some(({ state, cluster }) => state === "damaged" && cluster === undefined);
    if (isUnread && groups.length > 0) return undefined;
    if ((backup?.revision ?? 0) > 1) return [];
    return groups.toSorted((a, b) => b.length - a.length)[0] ?? [];
  }
  return filled.find((group) => filled.every((other) => other === group || outweighs(group, other)));
}

/** An old directory of another cluster may be larger than the right one. So size alone never ends a service. */
function outweighs(group: readonly Copy[], other: readonly Copy[]): boolean {
  const most = (copies: readonly Copy[], fact: "revision" | "keys"): number =>
    Math.max(...copies.map((one) => one[fact] ?? -1));
  return (
    group.filter(isServing).length > other.length &&
    other.every(isWhole) &&
    most(group, "revision") > most(other, "revision") &&
    most(group, "keys") >= most(other, "keys")
  );
}

/** The whole copies are a quorum: they are started, and the others get their data. */
function repair({ whole, foreign, bad, unseen, voters }: Parts): Action[] {
  const voting = whole.filter(({ name }) => voters.includes(name));
  const via = (voting.find(isServing) ?? voting[0]!).name;
  const stopped = whole.filter(({ state }) => state === "stopped");
  const restart = [
    ...each("stop", foreign),
    ...each("start", stopped),
    ...startUnseen(unseen, via),
    ...each(
      "await",
      voting.filter((one) => !isServing(one)),
    ),
  ];
  if (bad.length === 0) return [...restart, ...collect(unseen)];
  // etcd adds no member while another is down. `join` removes its own.
  const down = bad.slice(1).filter(({ name }) => voters.includes(name));
  const save: Action = { do: "snapshot", on: via };
  return [
    ...(voting.some(isServing) ? [save, ...restart] : [...restart, save]),
    ...each(
      "stop",
      bad.filter((one) => !foreign.includes(one)),
    ),
    ...down.map(({ name }): Action => ({ do: "remove", on: name, via })),
    ...join(bad, via),
  ];
}

function regainQuorum(parts: Parts, { backup, copies }: Situation): Action[] {
  const { whole, own, foreign, bad, unseen, voters } = parts;
  const mayRestart = own.length > 0 && isQuorum([...whole, ...unseen], voters);
  const stopped = whole.filter(({ state }) => state === "stopped");
  const restart = mayRestart
    ? [...each("stop", foreign), ...each("start", stopped), ...startUnseen(unseen, own[0]!.name)]
    : [];
  const source = sourceOf(parts, backup);
  // A quorum that was not seen may be serving behind a broken network. And any whole copy beats a restore.
  if (unseen.length > 0 && (isQuorum(unseen, voters) || source?.do !== "force"))
    return [...restart, ...askFor(unseen)];
  if (source === undefined) return [{ do: "find-backup", names: names(copies) }];
  const all = [...unseen, ...bad, ...whole.toReversed()];
  const revision = whole[0]?.revision ?? 0;
  return [
    ...restart,
    ...(mayRestart ? [{ do: "require-no-quorum", on: source.on } as const] : []),
    ...each("stop", all),
    ...unseen.map(({ name }): Action => ({ do: "require-not-newer", on: name, revision })),
    ...each(
      "copy",
      own.filter((one) => one === own[0] || one.name === source.on),
    ),
    ...refound(source, all.filter(({ name }) => name !== source.on).reverse()),
  ];
}

type Source = Action & { readonly on: string };

/** The newest data from which a cluster can begin; of equal ones, that which is changed least. */
function sourceOf({ whole, own, voters }: Parts, backup: Backup | undefined): Source | undefined {
  const survivor = whole.find(({ name }) => voters.includes(name));
  const database = own.find((one) => one.hasDatabase || (isWhole(one) && !voters.includes(one.name)));
  const revisionOf = (one: Copy | Backup | undefined): number => (one ? (one.revision ?? 0) : -1);
  const best = revisionOf(database) > revisionOf(survivor) ? database : survivor;
  if (backup !== undefined && revisionOf(backup) > revisionOf(best))
    return { do: "restore", on: backup.on, backup };
  return best && { do: best === survivor ? "force" : "salvage", on: best.name };
}

function refound(source: Source, others: readonly Copy[]): Action[] {
  const { on } = source;
  return [source, { do: "start", on }, { do: "await", on }, ...join(others, on)];
}

function join(copies: readonly Copy[], via: string): Action[] {
  return copies.flatMap(({ name: on }): Action[] => [
    { do: "join", on, via },
    { do: "promote", on, via },
  ]);
}

/** Raft's order if all logs were read. Otherwise the revision, which every copy has. */
function bestFirst(copies: readonly Copy[]): Copy[] {
  const hasLogs = copies.every((one) => isWhole(one) && one.term !== undefined && one.index !== undefined);
  return copies.toSorted((a, b) =>
    hasLogs
      ? b.term! - a.term! || b.index! - a.index!
      : (b.revision ?? 0) - (a.revision ?? 0) || Number(isWhole(b)) - Number(isWhole(a)),
  );
}

function startUnseen(unseen: readonly Copy[], like: string): Action[] {
  return unseen.map(({ name }) => ({ do: "start-if-whole", on: name, like }));
}

function askFor(unseen: readonly Copy[]): Action[] {
  return [...collect(unseen), { do: "offer-rebuild", names: names(unseen) }];
}

function collect(unseen: readonly Copy[]): Action[] {
  return unseen.length === 0 ? [] : [{ do: "collect", names: names(unseen) }];
}

function each(verb: "start" | "stop" | "await" | "snapshot" | "copy", copies: readonly Copy[]): Action[] {
  return copies.map(({ name }) => ({ do: verb, on: name }));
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

function isWhole({ state }: Copy): boolean {
  return state === "serving" || state === "waiting" || state === "stopped";
}

/** Nothing was ever written to it. */
function isEmpty(copy: Copy): boolean {
  return isWhole(copy) && copy.revision !== undefined && copy.revision <= 1;
}
