// Judges every finding of the doctor's default report against the findings that are true of an incident. It reads only
// the text and the documented JSON, so that it can judge any build.
import { cpus } from "node:os";
import { check } from "../../test/framework/case.ts";
import { sum } from "../../test/framework/statistics.ts";

/**
 * The ids of the findings that are true, each alone or with the machine of which it is true: "member.down cp3". They
 * follow from what is injected, and must never be adapted to what the doctor reports.
 */
export type Truths = readonly string[];

export type Reading = {
  readonly code: number | null | undefined;
  readonly json: string;
  readonly text: string;
  readonly lines: number;
  readonly wasHostBusy?: boolean;
  /** In the form of `Truths`. The advice to restore one of FOREIGN_FILES counts too. */
  readonly falseFindings: readonly string[];
};

/** `before` is what the doctor of another build has said about the same incident, at the same time. */
export type Readings = { readonly now: Reading; readonly before?: Reading | undefined };

type Finding = Readonly<Record<"id" | "severity" | "summary", string>> & {
  readonly subject?: string;
  readonly fix?: readonly { readonly command?: string }[];
};
type Run = (command: string) => Promise<{ readonly code?: number | null; readonly output: string }>;

/** No installation of these campaigns is hardened, tuned, or protected against the return of etcd. */
export const OF_EVERY_INSTALLATION = [
  ...["data.checks-off", "db.quota-default", "db.compaction-missing", "backup.same-disk"],
  ...["ver.advisory", "ver.support", "ver.node-internals", "member.program-at-risk", "config.etcd-returns"],
];
/** All machines share the host's CPUs. These findings are true while it has less than this idle share. */
export const BUSY_HOST = { idleShare: 0.1, truths: ["cpu.starved", "load.heartbeat-late"] } as const;
/** What any fault can do to etcd and to its clients. None of these is a cause. */
export const SIGNS_OF_SLOWNESS = [
  ...["request.slow", "request.fails", "read.index-slow", "leader.flapping", "watch.slow"],
  ...[
    "load.apply-lag",
    "load.apply-slow",
    "load.grpc-errors",
    "load.heartbeat-late",
    "load.proposals-failed",
  ],
];
/** The litter that holds the data of another history. */
export const FOREIGN_FILES = { earlier: "snapshot-1.db", stranger: "latest.db" } as const;
/** A report may shorten a summary, but not to fewer letters than this. */
const SUMMARY_LETTERS = 30;

export function on(machine: string, ...ids: readonly string[]): Truths {
  return ids.map((id) => `${id} ${machine}`);
}

/** The text and the JSON come from two runs, whose measurements differ, so numbers and their units are not compared. */
export function falseFindingsOf(json: string, text: string, truths: Truths): string[] {
  const { findings, advisories = [] } = JSON.parse(json) as { findings: Finding[]; advisories?: Finding[] };
  const letters = (words: string): string => words.toLowerCase().replace(/(?<!cp)\d+(\s+m?s\b)?|\W/g, "");
  // An id stands for the first of its findings. Advice may mention the id of a note that is not shown.
  const isShown = (finding: Finding, _: number, all: readonly Finding[]): boolean =>
    letters(text).includes(letters(finding.summary).slice(0, SUMMARY_LETTERS)) ||
    (finding.severity !== "info" &&
      (finding === findings[0] ||
        (text.includes(finding.id) && finding === all.find(({ id }) => id === finding.id))));
  const known = [...OF_EVERY_INSTALLATION, ...truths];
  const claims = [...findings, ...advisories].filter(isShown).flatMap(({ id, subject }) => {
    const machines = subject?.match(/\bcp\d\b/g);
    if (machines) return known.includes(id) ? [] : machines.flatMap((machine) => on(machine, id));
    return known.some((truth) => truth.split(" ")[0] === id) ? [] : [id];
  });
  // A report may offer other sources after the first, for the reader to choose from.
  const restore = findings[0]?.fix?.find(({ command }) => command?.startsWith("cairn restore "))?.command;
  for (const [whose, file] of Object.entries(FOREIGN_FILES))
    if (restore?.includes(`/${file}`)) claims.push(`wrong-source.${whose}`);
  return [...new Set(claims)].filter((claim) => !known.includes(claim));
}

/** Runs the doctor without flags. `before` is the bin/ of another build, and `complaint` the user's command that fails. */
export async function readReports(
  run: Run,
  truths: Truths,
  { before, complaint }: { readonly before?: string | undefined; readonly complaint?: string },
): Promise<Readings> {
  const end = complaint === undefined ? "" : ` -- ${complaint}`;
  const read = async (program: string): Promise<Reading> => {
    const hasBeenBusy = watchHost();
    const [{ code, output }, { output: text }] = await Promise.all([
      run(`${program} doctor --output json${end}`),
      run(`${program} doctor${end}`),
    ]);
    const json = /^\{.*\}$/ms.exec(output)?.[0] ?? "";
    check(json !== "", `${program} doctor has printed no report: ${output}`);
    const lines = text.trimEnd().split("\n").length;
    const wasHostBusy = hasBeenBusy();
    const falseFindings = falseFindingsOf(json, text, [...truths, ...(wasHostBusy ? BUSY_HOST.truths : [])]);
    return { code, json, text, lines, wasHostBusy, falseFindings };
  };
  const [now, old] = await Promise.all([
    read("cairn"),
    before === undefined ? undefined : read(`${before}/cairn`),
  ]);
  return { now, before: old };
}

/** Returns a function that says whether the host has been busy since this call. */
export function watchHost(): () => boolean {
  const start = cpuTimes();
  return () => {
    const { idle, all } = cpuTimes();
    return idle - start.idle < BUSY_HOST.idleShare * (all - start.all);
  };
}

function cpuTimes(): { idle: number; all: number } {
  const times = cpus().map((cpu) => cpu.times);
  return { idle: sum(times.map(({ idle }) => idle)), all: sum(times.flatMap(Object.values)) };
}
