// `cairn inspect`: prints the contents and condition of a data directory, as text or JSON.

import { basename } from "node:path";
import { countOf } from "../../base/count-of.ts";
import { printable } from "../../base/printable.ts";
import { type Shell, sh } from "../../base/shell.ts";
import type { CommandSpec, Invocation } from "../../cli/command.ts";
import { Exit, ExitError, SilentExit } from "../../cli/exit.ts";
import { outputFlag, wantsJson } from "../../cli/output-flag.ts";
import { runCommands } from "../../cli/run-commands.ts";
import { string } from "../../cli/specs.ts";
import { advisedLimitMib } from "../../core/apply/memory-quota.ts";
import { hexId } from "../../core/cluster/ids.ts";
import { type Loss, writesKept } from "../../member/damage/salvage/loss.ts";
import { CUT_NAME } from "../../storage/log/recovery/cut.ts";
import { lastWalDirectory } from "../datafile/export.ts";
import { commandOn } from "../host/command.ts";
import { SEARCH_FLAG } from "../host/copies/inventory.ts";
import { printSearch } from "../host/copies/search.ts";
import { type DirectoryFacts, startOnDamage, type Use } from "../host/data-directory/facts.ts";
import { inspectDirectory } from "../host/data-directory/inspect.ts";
import { oldCopiesNotice } from "../host/data-directory/old-copies.ts";
import {
  keptText,
  lossText,
  SalvageError,
  salvageWords,
  withSalvaged,
} from "../host/data-directory/salvage.ts";
import { settingsOf } from "../host/settings/discovery.ts";

const LONG = `
Shows the contents of a Cairn or etcd data directory: its member and cluster, its last log entry,
its revision and number of keys, whether it is intact, who owns it, and whether a process has it
open. The member may be running. Nothing is changed.

To tell which of two copies is newer, compare "last entry": first the term, then the index. For a
damaged or set-aside directory, it also shows what cairn restore --from-member would keep and lose.
With several directories, it reports which one has the most data; the JSON output is then an array,
with that directory marked "hasMost". In JSON, ids are hexadecimal, and unknown values are omitted.

The exit code is 0 if every directory is intact ("whole"), otherwise 1.`;

const STARTS = {
  repairs: "keeps the log, and fetches the damaged parts from other members, if any",
  rebuilds: "sets the log aside, and copies the leader's data; salvage only if no leader can be elected",
  refuses: "is refused",
};

const INSPECT: CommandSpec = {
  use: "inspect DIR...",
  short: "Shows the contents of a Cairn or etcd data directory",
  long: LONG,
  example: "  sudo cairn inspect /var/lib/etcd",
  flags: [
    string(
      "wal-dir",
      "the member's --wal-dir (default: from its process, manifest, unit or configuration file)",
    ),
    outputFlag(),
    { ...string(SEARCH_FLAG, "used by other commands to search for copies of the data"), hidden: true },
  ],
  run,
};

export const ROOT: CommandSpec = { use: "cairn", commands: [INSPECT] };

export const main = (words: readonly string[]): Promise<number> => runCommands(ROOT, words);

type Inspected = DirectoryFacts & {
  readonly settingsFrom: string | undefined;
  /** What a restore from this damaged directory would give. */
  readonly salvage?: Loss & Pick<DirectoryFacts, "keys" | "lastTerm" | "lastIndex">;
};

async function run({ flags, args, output }: Invocation): Promise<void> {
  if (flags.changed(SEARCH_FLAG)) return await printSearch(flags.string(SEARCH_FLAG));
  if (args.length === 0 || args.includes(""))
    throw new ExitError(Exit.BadArgs, "specify a data directory: cairn inspect DIR");
  if (args.length > 1 && flags.changed("wal-dir"))
    throw new ExitError(
      Exit.BadArgs,
      "--wal-dir belongs to one data directory: omit it, or inspect them one by one",
    );
  const isJson = wantsJson(flags);
  const all: Inspected[] = [];
  for (const directory of args)
    all.push(
      await inspect(
        directory,
        args.length > 1 ? await lastWalDirectory(directory).catch(() => "") : flags.string("wal-dir"),
      ),
    );
  const { best, verdict } = rank(all);
  const ids = (_: string, value: unknown): unknown => (typeof value === "bigint" ? hexId(value) : value);
  const json = all.length === 1 ? all[0] : all.map((each) => ({ ...each, hasMost: each === best }));
  const texts = [...all.map(textOf), ...(all.length === 1 ? [] : [verdict])];
  output.out(`${isJson ? JSON.stringify(json, ids, 2) : texts.join("\n\n")}\n`);
  if (all.some(({ condition }) => condition !== "whole")) throw new SilentExit(Exit.Error);
}

async function inspect(dataDirectory: string, wal: string): Promise<Inspected> {
  const settings = await settingsOf(dataDirectory);
  const walDirectory = wal || (settings?.walDirectory ?? "");
  const facts = {
    ...(await inspectDirectory({ dataDirectory, walDirectory, settings })),
    settingsFrom: settings?.source,
  };
  if (!facts.isSalvageable) return facts;
  try {
    const { contents, loss } = await withSalvaged({ ...facts, settings });
    const { keys, lastTerm, lastIndex } = contents;
    return { ...contents, ...facts, salvage: { ...loss, keys, lastTerm, lastIndex } };
  } catch (error) {
    if (error instanceof SalvageError) return facts;
    throw error;
  }
}

/** Without settings, a restore cannot read the member's name and URLs from a damaged directory, and would use defaults. */
function identityFlags({ members, memberId, settingsFrom, isLogMissing }: Inspected): Shell {
  const own = members?.find(({ id }) => id === memberId);
  if (!own?.name || settingsFrom !== undefined || isLogMissing) return sh``;
  return sh` --name=${own.name} --initial-advertise-peer-urls=${own.peerUrls.join(",")}`;
}

/** What a start has cut off is only the end of a log, so it must never become a member. */
function salvageCommand(facts: Inspected): string {
  if (CUT_NAME.test(basename(facts.dataDirectory)))
    return sh`cairn export --data-dir=${facts.dataDirectory} later.db --accept-loss`;
  return `cairn ${commandOn("", salvageWords(facts)).command}${identityFlags(facts)}`;
}

/** Logs are compared as Raft does, unless values are missing from one of them. */
function rank(all: readonly Inspected[]): { readonly best?: Inspected; readonly verdict: string } {
  const usable = all.filter(({ condition, salvage }) => condition === "whole" || salvage !== undefined);
  if (new Set(usable.flatMap(({ clusterId }) => clusterId ?? [])).size > 1)
    return {
      verdict: "These directories belong to different clusters, so their revisions cannot be compared.",
    };
  const lacksValues = usable.some(({ salvage }) => salvage?.unreadableKeys.length);
  const copies = usable.map((facts) => {
    const { revision = 0, keys = 0, lastTerm = 0, lastIndex = 0 } = facts.salvage ?? facts;
    const kept = lacksValues ? writesKept(facts.salvage ?? { revision, unreadableKeys: [] }) : 0;
    return { facts, revision, keys, order: [kept, lastTerm, lastIndex, Number(facts.salvage === undefined)] };
  });
  const [first] = copies.sort((a, b) => b.order.map((each, at) => each - a.order[at]!).find(Boolean) ?? 0);
  if (first === undefined) return { verdict: "None of these directories has data that can be restored." };
  const unread = all
    .filter((each) => !usable.includes(each) && each.problem !== undefined)
    .map(({ dataDirectory }) => ` ${dataDirectory} could not be compared, and may have more.`);
  return {
    best: first.facts,
    verdict: `${first.facts.dataDirectory} has the most: ${countOf(first.keys, "key")} at revision ${first.revision}.${unread.join("")}`,
  };
}

function textOf(facts: Inspected): string {
  const { memberId, clusterId, members = [], owner, lastIndex, indexBytes, problem } = facts;
  const partial = problem === undefined ? "" : " (in the readable part)";
  const figure = (value: number | string | undefined) =>
    value === undefined ? problem && "unknown" : `${value}${partial}`;
  const name = facts.removed?.some((id) => id === memberId)
    ? "(removed from its cluster)"
    : (members.find(({ id }) => id === memberId)?.name ?? "");
  const rows = {
    directory: facts.dataDirectory,
    condition: facts.condition,
    problem,
    "next start":
      facts.condition === "damaged" && facts.format === "cairn" && !facts.isReplica
        ? STARTS[startOnDamage(facts)]
        : facts.isEarlierCopy
          ? "serves this copy without its last writes, and raises the revision as a restore does"
          : undefined,
    format: facts.format,
    journal: facts.isReplica
      ? "a replica's copy; PostgreSQL may have newer data: cairn journal status"
      : undefined,
    log: facts.logDirectory,
    settings: facts.settingsFrom,
    owner: owner && `user ${owner.uid}, group ${owner.gid}`,
    "in use": useText(facts.use),
    cluster: clusterId && hexId(clusterId),
    version: facts.clusterVersion,
    member: memberId && `${hexId(memberId)} ${name}`,
    // A replica stores a row number in place of the term.
    [facts.isReplica ? "row" : "term"]: figure(facts.term),
    "last entry": figure(lastIndex && `term ${facts.lastTerm}, index ${lastIndex}`),
    committed: figure(facts.commitIndex),
    revision: figure(facts.revision),
    keys: figure(facts.keys),
    memory:
      problem === undefined && indexBytes !== undefined
        ? `${advisedLimitMib(indexBytes)} MiB or more is advised to run Cairn on it`
        : undefined,
    unverified: facts.unverified
      ? `${countOf(facts.unverified, "value")}: etcd's database has no checksums, and its WAL does not have those writes`
      : undefined,
    salvage:
      facts.salvage && `keeps ${keptText(facts.salvage.keys, facts.salvage)}: ${salvageCommand(facts)}`,
    lost: facts.salvage && lossText(facts.salvage),
    "old files": facts.condition === "whole" ? oldCopiesNotice(facts) : undefined,
    "also has": facts.uncarried && `${facts.uncarried}, which neither an import nor a snapshot carries over`,
  };
  const peers = members.map(
    (each, at) =>
      [
        at === 0 ? "members" : "",
        `${hexId(each.id)} ${each.name || "(unstarted)"} ${each.peerUrls.join(",")}${each.isLearner ? " learner" : ""}`,
      ] as const,
  );
  return [...Object.entries(rows), ...peers]
    .flatMap(([label, value]) => (value === undefined ? [] : printable(`${label.padEnd(12)}${value}`)))
    .join("\n");
}

function useText({ state, pids }: Use): string {
  if (state !== "in-use") return state === "free" ? "no" : "unknown: its locks could not be tested";
  return pids.length === 0
    ? "yes, by a process of another user or container"
    : `yes, by process ${pids.join(", ")}`;
}
