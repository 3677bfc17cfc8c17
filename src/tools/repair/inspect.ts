// `cairn inspect`: prints the contents and condition of a data directory, as text or JSON.
import type { CommandSpec, Invocation } from "../../cli/command.ts";
import { Exit, ExitError, SilentExit } from "../../cli/exit.ts";
import { runCommands } from "../../cli/run-commands.ts";
import { string } from "../../cli/specs.ts";
import { hexId } from "../../core/cluster/ids.ts";
import { reportUnexpected } from "../../node/process/unexpected.ts";
import type { DirectoryFacts, Use } from "../host/data-directory/facts.ts";
import { inspectDirectory } from "../host/data-directory/inspect.ts";
import { settingsOf } from "../host/settings/discovery.ts";

const LONG = `
Shows the contents of a data directory of Cairn or etcd: its member and cluster, its last log entry,
its revision and number of keys, whether it is intact, who owns it, and whether a process has it
open. The member may be running. Nothing is changed.

Of two copies of one cluster, the newer has the higher term in "last entry", or with equal
terms the higher index. The exit code is 0 if the directory is intact ("whole"), otherwise 1.`;

const INSPECT: CommandSpec = {
  use: "inspect DIR",
  short: "Shows the contents of a data directory of Cairn or etcd",
  long: LONG,
  example: "  sudo cairn inspect /var/lib/etcd",
  flags: [
    string(
      "wal-dir",
      "the member's --wal-dir (default: from its process, manifest, unit or configuration file)",
    ),
    { name: "json", kind: "bool", usage: "print JSON; ids are hexadecimal, and unknown values are omitted" },
  ],
  run,
};

export const ROOT: CommandSpec = { use: "cairn", commands: [INSPECT] };

export async function main(args: readonly string[]): Promise<number> {
  reportUnexpected("cairn inspect");
  return await runCommands(ROOT, args);
}

async function run({ flags, args, output }: Invocation): Promise<void> {
  const [dataDirectory] = args;
  if (!dataDirectory || args.length > 1)
    throw new ExitError(Exit.BadArgs, "specify one data directory: cairn inspect DIR");
  const settings = await settingsOf(dataDirectory);
  const walDirectory = flags.string("wal-dir") || (settings?.walDirectory ?? "");
  const facts = {
    ...(await inspectDirectory({ dataDirectory, walDirectory, settings })),
    settingsFrom: settings?.source,
  };
  const ids = (_: string, value: unknown): unknown => (typeof value === "bigint" ? hexId(value) : value);
  output.out(`${flags.bool("json") ? JSON.stringify(facts, ids, 2) : textOf(facts)}\n`);
  if (facts.condition !== "whole") throw new SilentExit(Exit.Error);
}

function textOf(facts: DirectoryFacts & { readonly settingsFrom: string | undefined }): string {
  const { memberId, clusterId, members = [], owner, lastIndex, problem } = facts;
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
    .flatMap(([label, value]) => (value === undefined ? [] : `${label.padEnd(12)}${value}`))
    .join("\n");
}

function useText({ state, pids }: Use): string {
  if (state !== "in-use") return state === "free" ? "no" : "unknown: its locks could not be tested";
  return pids.length === 0
    ? "yes, by a process of another user or container"
    : `yes, by process ${pids.join(", ")}`;
}
