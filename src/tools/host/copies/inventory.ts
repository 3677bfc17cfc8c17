// Finds where a member's data could come from on this machine. The search runs in a process of its own, because a mount that
// does not respond holds a thread for good, and with it the exit. This process must never touch the places itself.

import { createInterface } from "node:readline";
import { processState } from "../../../node/host/processes.ts";
import { ownCommand } from "../../../node/process/own-files.ts";
import { spawn } from "../../../node/programs.ts";
import type { MemberDirectories } from "../data-directory/facts.ts";
import type { Known } from "../settings/trust.ts";
import { type Candidate, isRestorable, newestFirst, precedes } from "./choice.ts";
import { withFewRows } from "./history.ts";
import type { Progress, Search, Skipped } from "./search.ts";

/** The copies are sorted with the newest first. One that the time did not allow to read has no revision. */
export type Inventory = { readonly copies: readonly Candidate[]; readonly skipped: readonly Skipped[] };

/** The hidden flag of `cairn inspect` that runs the search. */
export const SEARCH_FLAG = "search-copies";
export const SEARCH_MILLIS = 20_000;
/** A process that neither reports nor runs for this long waits for a mount. */
const STALL_MILLIS = 2000;
const LOOK_MILLIS = 250;
/** This many copies that may be the newest keep all their rows. */
const DETAILED_MAX = 3;

/** All that a command can find for its local member. */
export async function inventoryOf(
  local: Known & MemberDirectories & { readonly settings: Known },
): Promise<Inventory> {
  if (local.modelFacts !== undefined) return { copies: [], skipped: [] };
  return await searchCopies({ member: { ...local.settings, ...local } });
}

/** Never rejects, and ends after `millis` at the latest, not counting the time in which this process was busy. */
export async function searchCopies(search: Search, millis = SEARCH_MILLIS): Promise<Inventory> {
  const { dataDirectory, walDirectory, user, unit } = search.member;
  const deadline = { end: performance.now() + millis };
  const copies = new Map<string, Candidate>();
  const skipped = new Map<string, Skipped>();
  const take = ({ copy, skip }: Progress): void => {
    if (copy !== undefined) copies.set(copy.path, copy);
    if (skip !== undefined) skipped.set(skip.path, skip);
  };
  for (const avoided: string[] = []; ;) {
    const member = { dataDirectory, walDirectory, user, unit } as Known;
    const { at, outcome } = await runSearch({ ...search, member, avoided }, deadline, take);
    if (outcome === "done" || (outcome === "late" && copies.has(at ?? ""))) break;
    const reasons = {
      stalled: "it does not respond",
      late: "the time ran out",
      failed: "the search has failed",
    };
    take({ skip: { path: at ?? "this machine", reason: reasons[outcome] } });
    if (at === undefined || avoided.includes(at) || performance.now() >= deadline.end) break;
    avoided.push(at);
  }
  return inventoryFrom([...copies.values()], [...skipped.values()]);
}

export function inventoryFrom(found: readonly Candidate[], skipped: readonly Skipped[]): Inventory {
  const copies = found.toSorted(newestFirst);
  const detailed: Candidate[] = [];
  for (const one of copies.filter(isRestorable))
    if (detailed.length < DETAILED_MAX && !detailed.some((other) => precedes(one, other))) detailed.push(one);
  return { copies: copies.map((one) => (detailed.includes(one) ? one : withFewRows(one, copies))), skipped };
}

/** `at` is the path that the search has touched last. */
type Ending = { readonly at: string | undefined; readonly outcome: "done" | "stalled" | "late" | "failed" };

function runSearch(
  search: Search,
  deadline: { end: number },
  take: (progress: Progress) => void,
): Promise<Ending> {
  const [program, ...words] = [
    ...ownCommand("cairn"),
    "inspect",
    `--${SEARCH_FLAG}=${JSON.stringify(search)}`,
  ];
  const child = spawn(program, words, { stdio: ["ignore", "pipe", "ignore"] });
  return new Promise((resolve) => {
    let at: string | undefined;
    let [idleLooks, cpuTicks, lookedAt] = [0, 0, performance.now()];
    const finish = (outcome: Ending["outcome"]): void => {
      clearInterval(timer);
      // The kernel may not let it end, so nothing waits for that.
      child.kill("SIGKILL");
      child.stdout?.destroy();
      child.unref();
      resolve({ at, outcome });
    };
    // Counting looks, and not time, keeps a pause of this process from seeming like a stall of the other.
    const timer = setInterval(() => {
      // During a replay, this process may read nothing for longer than the whole search has.
      deadline.end += Math.max(0, performance.now() - lookedAt - 2 * LOOK_MILLIS);
      lookedAt = performance.now();
      const state = processState(child.pid ?? 0);
      idleLooks = state === undefined || state.isRunnable || state.cpuTicks > cpuTicks ? 0 : idleLooks + 1;
      cpuTicks = state?.cpuTicks ?? 0;
      if (at !== undefined && idleLooks * LOOK_MILLIS >= STALL_MILLIS) finish("stalled");
      else if (lookedAt >= deadline.end) finish("late");
    }, LOOK_MILLIS);
    child.on("error", () => finish("failed")).on("close", (code) => finish(code === 0 ? "done" : "failed"));
    if (child.stdout)
      createInterface({ input: child.stdout }).on("line", (line) => {
        // The last line of a process that was killed may be incomplete.
        if (!line.endsWith(" ")) return;
        const progress = JSON.parse(line) as Progress;
        [at, idleLooks] = [progress.at ?? at, 0];
        take(progress);
      });
  });
}
