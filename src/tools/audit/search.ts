// Reads audit files as streams, and keeps only the newest matches. It reports everything that may hide a request: gaps,
// damaged lines and unreadable files.
import { statSync } from "node:fs";
import { pipeline, type Readable } from "node:stream";
import { createGunzip } from "node:zlib";
import { errorText } from "../../base/error-text.ts";
import { Exit, fail } from "../../cli/exit.ts";
import { readStream } from "../../node/guarded/files.ts";
import {
  beginningOf,
  type GapLine,
  parseLine,
  type RequestLine,
  UNLISTED,
} from "../../service/audit/line.ts";
import { STANDARD_INPUT } from "./files.ts";
import type { Filter } from "./filter.ts";
import { RevisionCheck } from "./revisions.ts";
import { WATCHES_MAX, type WatchEnd, Watches } from "./watches.ts";

/** Longer than any audit line. The rest of a longer line is skipped. */
const LINE_LENGTH_MAX = 1 << 20;
const PROBLEMS_MAX = 20;
/** Only the newest grants are remembered, because all Events of Kubernetes have leases. */
const GRANTS_MAX = 200_000;
const EARLIER_STREAMS_MAX = 1000;

export type Match = {
  readonly line: RequestLine;
  readonly text: string;
  readonly file: string;
  readonly millis: number;
  /** Absent unless the line is that of a watch whose end is known. */
  readonly end?: WatchEnd | undefined;
};

export type Found = {
  /** Oldest first. */
  readonly matches: readonly Match[];
  /** The number of all requests, and of the matches that exceed the limit. */
  readonly requests: number;
  readonly omitted: number;
  /** The number of requests in the searched time that were counted without their keys. */
  readonly unlisted: number;
  /** The times of the first and the last line of each member. */
  readonly members: ReadonlyMap<string, { first: string; last: string }>;
  /** The requests that granted leases, by the lease's id. */
  readonly grants: ReadonlyMap<string, RequestLine>;
  /** The gaps in the searched time, added up for each member. */
  readonly gaps: ReadonlyMap<string, GapLine>;
  readonly problems: readonly string[];
  readonly revisions: Pick<RevisionCheck, "report">;
};

/** `progress` gets the number of files that are done. */
export async function search(
  files: readonly string[],
  filter: Filter,
  limit: number,
  progress: (done: number) => void,
): Promise<Found> {
  const found = new Findings(filter, limit);
  for (const [done, file] of files.entries()) {
    progress(done);
    let number = 0;
    try {
      for await (const texts of linesOf(file)) for (const text of texts) found.add(text, file, ++number);
    } catch (error) {
      if (number === 0 && !file.endsWith(".gz"))
        fail(Exit.Error, `${errorText(error)}. The audit files are private to the member's user: try sudo`);
      found.problem(`${file} cannot be read after line ${number}: ${errorText(error)}`);
    }
  }
  progress(files.length);
  found.finish();
  return found;
}

async function* linesOf(file: string): AsyncGenerator<string[]> {
  let input: Readable = file === STANDARD_INPUT ? process.stdin : readStream(file, !statSync(file).isFile());
  // The error also ends the iteration below.
  if (file.endsWith(".gz")) input = pipeline(input, createGunzip(), () => {});
  let rest = "";
  for await (const chunk of input.setEncoding("latin1")) {
    const texts = (rest + chunk).split("\n");
    rest = texts.pop()!.slice(0, LINE_LENGTH_MAX);
    yield texts;
  }
  yield [rest];
}

export function isPeerStream({ method, result }: RequestLine): boolean {
  return method === "PeerStream" && result === "OK";
}

/** Joins two spans of time. Times in UTC sort as text. */
function spanning(first: string, last: string, from: string, to: string): { first: string; last: string } {
  const isEarlier = from < first;
  const isLater = to > last;
  return { first: isEarlier ? from : first, last: isLater ? to : last };
}

class Findings implements Found {
  matches: Match[] = [];
  requests = 0;
  omitted = 0;
  unlisted = 0;
  readonly members = new Map<string, { first: string; last: string }>();
  readonly grants = new Map<string, RequestLine>();
  readonly gaps = new Map<string, GapLine>();
  readonly problems: string[] = [];
  readonly revisions: RevisionCheck;
  readonly #filter: Filter;
  readonly #limit: number;
  readonly #watches: Watches<Match>;
  /** The last Raft stream that each caller opened before the searched time. */
  readonly #earlierStreams = new Map<string, Match>();

  constructor(filter: Filter, limit: number) {
    this.revisions = new RevisionCheck(filter);
    this.#filter = filter;
    this.#limit = limit;
    this.#watches = new Watches(filter.since);
  }

  add(text: string, file: string, number: number): void {
    const line = parseLine(text);
    if (line === "damaged") this.problem(`Line ${number} of ${file} is incomplete or damaged.`);
    if (typeof line !== "object") return;
    const { member, time } = line;
    const span = this.members.get(member);
    if (span === undefined) this.members.set(member, { first: time, last: time });
    else if (time > span.last) span.last = time;
    else if (time < span.first) span.first = time;
    const millis = Date.parse(time);
    const { since, until, matches } = this.#filter;
    if ("event" in line) {
      this.#watches.addEvent(line);
      return;
    }
    if ("dropped" in line) {
      if (millis >= since && Date.parse(line.since) <= until) this.#addGap(line);
      return;
    }
    if (line.stillOpen !== true) this.requests += Number(line.count ?? 1);
    this.revisions.add(line, millis);
    if (line.details?.["ttl"] !== undefined) this.#addGrant(line);
    const isLasting = line.watch !== undefined || isPeerStream(line);
    if ((millis < since && !isLasting) || (millis > until && beginningOf(line) > until)) return;
    if (line.method === UNLISTED) this.unlisted += Number(line.count);
    if (!matches(line)) return;
    // A slice would keep the whole chunk of the file in memory.
    const own = Buffer.from(text.slice(text.indexOf('{"time":')), "latin1").toString("latin1");
    const match = { line, text: own, file, millis };
    if (line.watch !== undefined) {
      if (this.#watches.add(match)) return;
      this.problem(
        `More than ${WATCHES_MAX} watches match, so open ones may be missing. Add --exact-key or --by-user.`,
      );
    }
    if (millis >= since) this.matches.push(match);
    else if (isPeerStream(line)) this.#addEarlierStream(match);
    if (this.matches.length > 2 * this.#limit) this.#trim();
  }

  finish(): void {
    this.matches.push(...this.#earlierStreams.values());
    for (const match of this.#watches.open()) this.matches.push(match);
    this.#trim();
  }

  problem(text: string): void {
    if (this.problems.length < PROBLEMS_MAX && !this.problems.includes(text)) this.problems.push(text);
  }

  /** Sorts the matches, and drops the oldest beyond the limit. */
  #trim(): void {
    const revisionOf = ({ line }: Match): number => line.revision ?? line.atRevision! + 0.5;
    this.matches.sort((a, b) => a.millis - b.millis || revisionOf(a) - revisionOf(b));
    // A file may have been copied under two names.
    const files = new Map(this.matches.map(({ text, file }) => [text, file]));
    this.matches = this.matches.filter(({ text, file }) => files.get(text) === file);
    const excess = Math.max(0, this.matches.length - this.#limit);
    this.omitted += excess;
    this.matches = this.matches.slice(excess);
  }

  #addEarlierStream(match: Match): void {
    const { member, certificate, address } = match.line;
    const caller = JSON.stringify([member, certificate, String(address).replace(/:\d{1,5}$/, "")]);
    const known = this.#earlierStreams.get(caller);
    if (known === undefined && this.#earlierStreams.size >= EARLIER_STREAMS_MAX)
      this.problem("Some Raft streams that were opened earlier are not shown. Add --by-user.");
    else if (known === undefined || known.millis < match.millis) this.#earlierStreams.set(caller, match);
  }

  #addGap(line: GapLine): void {
    const { dropped = 0, since = line.since, time = line.time } = this.gaps.get(line.member) ?? {};
    const { first, last } = spanning(since, time, line.since, line.time);
    this.gaps.set(line.member, { ...line, dropped: dropped + line.dropped, since: first, time: last });
  }

  #addGrant(line: RequestLine): void {
    if (this.grants.size >= GRANTS_MAX) {
      const older = [...this.grants.keys()].slice(0, GRANTS_MAX / 2);
      for (const lease of older) this.grants.delete(lease);
    }
    this.grants.set(String(line.details!["lease"]), line);
  }
}
