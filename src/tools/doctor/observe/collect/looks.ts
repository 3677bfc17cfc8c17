// Runs the harmless commands that a report would otherwise ask its reader to run. Each such inspection is called a
// look. None goes through a shell, because their arguments come from the flags of other processes.
import { stat } from "node:fs/promises";
import { basename } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { openFiles, processIds, processState } from "../../../../node/host/processes.ts";
import { readText } from "../../../../node/read-text.ts";
import { bytesText } from "../../model/evidence.ts";
import type { Look, Seen } from "../../model/observation.ts";
import { withoutSecrets } from "../../model/secrets.ts";
import { runChild } from "./child.ts";

const LOOK_MILLIS = 4000;
const SAMPLE_MILLIS = 1000;
const LINES_MAX = 4;
/** Smaller values are not reported. The units are bytes per second, percent of a CPU, and bytes of a file. */
const NOTABLE = { io: 100_000, stat: 10, file: 1_000_000 };

/** The deleted files of etcd and Cairn, also in a --wal-dir, and SQLite's database of k3s. */
const MEMBER_DATA = /\/member\/(snap|wal|cairn)\/|(\.(wal|segment|run)|\/state\.db) \(deleted\)$/;

/** Each look returns lines, the most significant first, or undefined if it is not possible on this machine. */
const LOOKS: Readonly<Record<Look["at"], (of: string) => Promise<string[] | undefined>>> = {
  "firewall rules that drop packets": async () => {
    const lists = [await output("iptables-save"), await output("nft", "list", "ruleset")];
    if (lists.every((lines) => lines === undefined)) return undefined;
    const rules = lists.flatMap((lines) => lines ?? []).filter((line) => /\b(drop|reject)\b/i.test(line));
    const own = rules.filter((line) => !/KUBE-|cali-|CILIUM|kubernetes|saddr != 127\.0\.0\.0/.test(line));
    return own.sort((a, b) => Number(b.includes("dport")) - Number(a.includes("dport")));
  },
  "suspended processes": async () =>
    processes().flatMap((id) => (processState(id)?.isFrozen ? nameOf(id) : [])),
  "top disk users": async () =>
    (await busiest("io", (text) => sum(text.match(/(?<=^(?:read|write)_bytes: )\d+/gm)))).map(
      ([name, bytes]) => `${name} ${bytesText(bytes)}/s`,
    ),
  "top CPU users": async () =>
    // utime and stime count hundredths of a second.
    (await busiest("stat", (text) => sum(text.slice(text.lastIndexOf(")")).split(" ").slice(12, 14)))).map(
      ([name, percent]) => `${name} ${percent} %`,
    ),
  "largest paths": (path) => largest(path, "-aB1", bytesText),
  "directories with the most files": (path) => largest(path, "--inodes", String),
  "processes that have these files open": async (path) =>
    processes()
      .filter((pid) => openFiles(pid).some((file) => file.path.startsWith(`${path}/`)))
      .map(nameOf),
  "deleted files that are still open": (path) => deletedFiles(path, false),
  "deleted member data that is still open": (path) => deletedFiles(path, true),
  "processes at its ports": async (ports) =>
    (await output("ss", "-Hltnp"))?.filter((line) =>
      ports.split("|").some((port) => line.includes(`:${port} `)),
    ),
  "kernel errors in the last hour": async () =>
    (await output("dmesg", "-T", "--level=err,crit,alert,emerg", "--since=1 hour ago"))?.reverse(),
};

/**
 * The looks that are taken after any fault. The others run only if a finding asks for them: du, for example, loads the
 * disk.
 */
export const USUAL_LOOKS: readonly Look[] = [
  { at: "firewall rules that drop packets" },
  { at: "top disk users" },
  { at: "top CPU users" },
  { at: "suspended processes" },
  { at: "kernel errors in the last hour" },
];

/** Never rejects. A look that is not possible here is left out, so its step stays in the report. */
export async function takeLooks(looks: readonly Look[]): Promise<Seen[]> {
  const distinct = [...new Map(looks.map((look) => [`${look.at} ${look.of}`, look])).values()];
  // Only root sees the processes and the firewall of other users, and a partial list would mislead.
  if (process.platform !== "linux" || process.getuid?.() !== 0) return [];
  const seen = await Promise.all(
    distinct.map(async ({ at, of = "" }) => {
      const lines = await LOOKS[at](of);
      const more = lines?.splice(LINES_MAX).length;
      return lines === undefined ? [] : [{ at, of, lines: more ? [...lines, `and ${more} more`] : lines }];
    }),
  );
  return withoutSecrets(seen.flat());
}

async function output(...argv: readonly string[]): Promise<string[] | undefined> {
  const limits = { waitMillis: LOOK_MILLIS, totalMillis: LOOK_MILLIS, keepsStdout: true };
  const ended = await runChild(argv, limits).catch(() => undefined);
  if (ended === undefined || ended.exceeded || (ended.code !== 0 && ended.out === "")) return undefined;
  return ended.out.split("\n").flatMap((line) => line.replace(/[\s\p{Cc}]+/gu, " ").trim() || []);
}

/** -S counts each file only for its own directory, so that the parents do not fill the list. */
async function largest(path: string, unit: string, format: (size: number) => string) {
  const threshold = unit === "--inodes" ? "100" : "100K";
  return (await output("du", "-xS", unit, `--threshold=${threshold}`, "--", path))
    ?.map((line) => [Number.parseInt(line, 10), line.slice(line.indexOf(" ") + 1)] as const)
    .sort(([a], [b]) => b - a)
    .map(([size, directory]) => `${directory} ${format(size)}`);
}

/**
 * Deleted files that are still open take space on the volume of `directory`, but du cannot see them. A process that has
 * a member's deleted data open may have its only copy, so all files of such a process are listed apart.
 */
async function deletedFiles(directory: string, isOfData: boolean): Promise<string[] | undefined> {
  const volume = await stat(directory).catch(() => undefined);
  const sizes = new Map<string, number>();
  for (const pid of processes()) {
    const deleted = openFiles(pid).filter((file) => file.path.endsWith(" (deleted)"));
    if (deleted.some(({ path }) => MEMBER_DATA.test(path)) !== isOfData) continue;
    for (const { path, link } of deleted) {
      const { dev, blocks = 0 } = (await stat(link).catch(() => undefined)) ?? {};
      if (dev === volume?.dev && (512 * blocks >= NOTABLE.file || MEMBER_DATA.test(path)))
        sizes.set(`${path.replace(/\p{Cc}| \(deleted\)$/gu, "")}, held by ${nameOf(pid)}`, 512 * blocks);
    }
  }
  return volume && [...sizes].sort(([, a], [, b]) => b - a).map(([file, n]) => `${bytesText(n)} in ${file}`);
}

/** The other processes whose counter in /proc/PID/FILE grows most within a second. */
async function busiest(file: "io" | "stat", count: (text: string) => number): Promise<[string, number][]> {
  const read = (pid: number): number => count(readText(`/proc/${pid}/${file}`));
  const before = processes().map((pid) => [pid, read(pid)] as const);
  await pause(SAMPLE_MILLIS);
  return before
    .map(([pid, first]): [string, number] => [nameOf(pid), read(pid) - first])
    .filter(([, growth]) => growth >= NOTABLE[file])
    .sort(([, a], [, b]) => b - a);
}

function processes(): number[] {
  return processIds().filter((pid) => pid !== process.pid);
}

/** The kernel's own name for a process is cut off after 15 bytes, and its threads have no command line. */
function nameOf(pid: number): string {
  const name =
    basename(readText(`/proc/${pid}/cmdline`).split(/[\0\n ]/)[0]!) || readText(`/proc/${pid}/comm`);
  return `${name.replace(/\p{Cc}/gu, "")} (pid ${pid})`;
}

function sum(numbers: readonly string[] | null): number {
  return (numbers ?? []).reduce((total, one) => total + Number(one), 0);
}
