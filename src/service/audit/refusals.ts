// Limits the audit lines that a client can cause without any permission: those of refused requests, and all those of a
// client that has not logged in. They are short, and repeats are counted, so that they cannot rotate the evidence away.
// A request that has changed keys, or may have delivered a value, must never be limited.

import { Code, codeName, type EtcdError } from "../../base/errors.ts";
import { withoutPort } from "../../base/host-port.ts";
import { escapeKey } from "../../base/key-escape.ts";
import { endOfPrefix } from "../../base/key-range.ts";
import type { Clock, Timer } from "../../ports/clock.ts";
import { merged } from "./key-uses.ts";
import { type Details, type KeyUse, type Kind, LineBuilder, textJson, UNLISTED } from "./line.ts";

/** Counts are written this long after the first limited line, and the allowances begin again. */
export const WINDOW_MILLIS = 60_000;
/** The different requests of one sender that get a line in one window. */
const REQUESTS_MAX = 30;
/** The users and certificates with an allowance of their own in one window. Any further ones share one. */
export const SENDERS_MAX = 64;
/** These limits apply after escaping, which makes a text up to six times as long. */
const TEXT_BYTES_MAX = 64;
const NAME_BYTES_MAX = 128;
const KEYS_BYTES_MAX = 256;
const USES_MAX = 4;
/** After these errors, a request may have been executed in part or in full. */
const OUTCOME_UNKNOWN: ReadonlySet<number> = new Set([
  Code.Canceled,
  Code.DeadlineExceeded,
  Code.Unavailable,
]);
/** As in etcd, locks and elections report all errors with the code Unknown, both refusals and these. */
const INTERRUPTED = /timed out|^context /;

/** Each text is "" if the client has none. */
export type Origin = {
  readonly certificate: string;
  readonly address: string;
  readonly userAgent: string;
  readonly via: string;
};

export type Attempt = {
  readonly user: string;
  readonly client: Origin;
  readonly method: string;
  readonly kind: Kind;
  readonly keys: readonly KeyUse[];
  readonly details: Details | undefined;
  readonly error: EtcdError | undefined;
  readonly isUndecided: boolean;
};

/**
 * Decides for a request that has changed no key. `isStranger` is true if authentication is enabled and the client has
 * not logged in. Its undecided write is limited too, because it is going to be denied.
 */
export function isLimited(
  method: string,
  error: EtcdError | undefined,
  isUndecided: boolean,
  isStranger: boolean,
): boolean {
  // A login has proved its password, and AuthEnable was sent before a login was possible.
  if (error === undefined) return isStranger && method !== "Authenticate" && method !== "AuthEnable";
  return isStranger || !(isUndecided || OUTCOME_UNKNOWN.has(error.code) || INTERRUPTED.test(error.message));
}

/** `since` is the monotonic time of the first request that was counted. */
type Tally = { readonly fields: string; count: number; since: number };
type Allowance = { readonly listed: Map<string, Tally>; readonly unlisted: Tally };

export class Refusals {
  readonly #clock: Pick<Clock, "now" | "after">;
  readonly #sink: { write(line: LineBuilder): void };
  readonly #revision: () => number;
  readonly #line = new LineBuilder();
  readonly #allowances = new Map<string, Allowance>();
  #timer: Timer | undefined;

  constructor(
    clock: Pick<Clock, "now" | "after">,
    sink: { write(line: LineBuilder): void },
    revision: () => number,
  ) {
    this.#clock = clock;
    this.#sink = sink;
    this.#revision = revision;
  }

  /** Writes a short line, or counts the request. `millis` is its duration. */
  add(attempt: Attempt, millis: number): void {
    this.#timer ??= this.#clock.after(WINDOW_MILLIS, () => this.flush());
    const { certificate, address } = attempt.client;
    const names =
      field("user", attempt.user, NAME_BYTES_MAX) + field("certificate", certificate, NAME_BYTES_MAX);
    const { listed, unlisted } = this.#allowanceOf(names, attempt.error === undefined);
    const request = requestJson(attempt);
    // A client that connects again has another port.
    const fields = names + field("address", withoutPort(address)) + request;
    const tally = listed.get(fields) ?? (listed.size < REQUESTS_MAX ? undefined : unlisted);
    if (tally === undefined) {
      listed.set(fields, { fields, count: 0, since: 0 });
      this.#write(names + field("address", address) + request, millis);
    } else if (tally.count++ === 0) tally.since = this.#clock.now();
  }

  /** Writes the counts, and ends the window. */
  flush(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    for (const { listed, unlisted } of this.#allowances.values())
      for (const { fields, count, since } of [...listed.values(), unlisted])
        if (count > 0) this.#write(`${fields},"count":${count}`, this.#clock.now() - since);
    this.#allowances.clear();
  }

  /** Only verified names select an allowance, because a stranger can vary everything else. */
  #allowanceOf(names: string, hasSucceeded: boolean): Allowance {
    const result = hasSucceeded ? "OK" : "Refused";
    const isShared =
      names !== "" && this.#allowances.size >= SENDERS_MAX && !this.#allowances.has(result + names);
    const id = result + (isShared ? "shared" : names);
    let allowance = this.#allowances.get(id);
    if (allowance === undefined) {
      const fields = `${isShared ? "" : names},"method":"${UNLISTED}","kind":"administration","result":"${result}"`;
      allowance = { listed: new Map(), unlisted: { fields, count: 0, since: 0 } };
      this.#allowances.set(id, allowance);
    }
    return allowance;
  }

  #write(fields: string, millis: number): void {
    this.#line.length = 0;
    this.#sink.write(
      this.#line.text(`${fields},"atRevision":${this.#revision()},"millis":${millis.toFixed(1)}`),
    );
  }
}

function requestJson({ client, method, kind, keys, details, error, isUndecided }: Attempt): string {
  const detail = ([name, value]: [string, Details[string]]): string =>
    `"${name}":${typeof value === "string" ? shortJson(value, TEXT_BYTES_MAX) : value}`;
  return [
    field("userAgent", client.userAgent),
    field("via", client.via),
    `,"method":"${method}","kind":"${kind}"`,
    keys.length === 0 ? "" : `,"keys":${JSON.stringify(shortUses(keys))}`,
    isUndecided ? ',"undecided":true' : "",
    details === undefined ? "" : `,"details":{${Object.entries(details).map(detail)}}`,
    `,"result":"${codeName(error?.code ?? Code.OK)}"`,
    field("error", error?.message ?? "", NAME_BYTES_MAX),
  ].join("");
}

function field(name: string, text: string, bytesMax = TEXT_BYTES_MAX): string {
  return text === "" ? "" : `,"${name}":${shortJson(text, bytesMax)}`;
}

function shortJson(text: string, bytesMax: number): string {
  const start = fittingStart(text, bytesMax);
  return textJson(start === text ? text : `${start}...`);
}

/** The start of a text or a key that takes at most `bytesMax` in a line. */
function fittingStart(text: string, bytesMax: number): string {
  for (let at = 0, bytes = 0; at < text.length; at++) {
    const character = text[at]!;
    bytes += character < " " || character > "~" || character === '"' || character === "\\" ? 6 : 1;
    if (bytes > bytesMax) return text.slice(0, at);
  }
  return text;
}

/** Returns a few short, escaped ranges that include all the keys, so that a search still finds the request. */
function shortUses(uses: readonly KeyUse[]): KeyUse[] {
  const ops = [...new Set(uses.map(({ op }) => op))];
  const few =
    uses.length <= USES_MAX ? uses : ops.map((op) => uses.filter((use) => use.op === op).reduce(merged));
  const bytesMax = KEYS_BYTES_MAX / (2 * few.length);
  return few.map((use) => {
    const key = fittingStart(use.key, bytesMax);
    const last = use.end ?? use.key;
    const start = fittingStart(last, bytesMax);
    const end = start === last ? use.end : endOfPrefix(start);
    const widened = use.widened || key !== use.key || end !== use.end;
    return { op: use.op, key: escapeKey(key), end: end && escapeKey(end), widened: widened || undefined };
  });
}
