// Derives the cause of slowness from the slow requests that etcd and the API server log, by the step that took longest.
// A result names resources and clients, but never a whole key.

import { countOf } from "../../../../base/count-of.ts";
import { bytesText, secondsText } from "../../model/evidence.ts";
import { prefixLength } from "../key-prefix.ts";
import { secondsOf } from "./lines.ts";
import { withPlainKeys } from "./own-text.ts";

/** `id` is a row of signatures.ts. `at` is the index of the last line. */
export type SlowCause = {
  readonly id: string;
  readonly count: number;
  readonly detail: string;
  readonly at: number;
};
type Request = { readonly id: string; readonly seconds: number; readonly what: string; readonly at: number };
type Step = { readonly name: string; readonly seconds: number };

const LARGE_BYTES = 1_000_000;
const LARGE_COUNT = 500;
const LARGE_VALUE_BYTES = 300_000;
/** One such response stalls a member, however many small requests are logged as slow beside it. */
const HUGE_BYTES = 10_000_000;
/** A stalled disk delays large requests too, so they are the cause only if they have this share of the time. */
const CAUSE_SHARE = 0.2;
/** Compactions run in batches, and delay requests only if they take long. */
const COMPACTION_SECONDS = 5;
const COMPACTION_BEGINS = /store\.index: compact \d|compact tree index/;
const COMPACTION_LINES = 3;

/** The cause of a slow request, by the longest step in its etcd trace (traceutil). */
const ETCD_STEPS: readonly (readonly [RegExp, string])[] = [
  [/agreement among raft|read index received/, "slow-agreement"],
  [
    /process raft request|applied index is now|bolt db|marshal mvccpb|compare|compact revision/,
    "slow-writes",
  ],
  [/in-memory index|assemble the response|filter and sort|get authentication/, "slow-reads"],
];

export const SLOW_REQUEST =
  /took too long|trace\[\d|"request stats"|finished (defragmenting|scheduled compaction)/;

/** The text from which times and sizes are read. Only the line of a slow request keeps its fields. */
export function measuredText({ text, own }: { readonly text: string; readonly own: string }): string {
  return SLOW_REQUEST.test(own) || /Trace\[\d/.test(own) ? withPlainKeys(text) : own;
}

/** At most one cause for etcd, and one for the API server. */
export function slowCauses(lines: readonly string[]): SlowCause[] {
  const plain = lines.map((line) => line.replaceAll("\\", ""));
  return [etcdCause(plain), apiCause(plain)].filter((cause) => cause !== undefined);
}

/** The size of the response that etcd logs with a slow request. */
export function responseBytes(line: string): number {
  return Number(/(?:range_response_count:\d+ size:|"response size": ?)(\d+)/.exec(line)?.[1] ?? 0);
}

function etcdCause(lines: readonly string[]): SlowCause | undefined {
  const all = lines.flatMap((line, at) => etcdRequest(line, at) ?? []);
  // Compactions are rare, so they are the cause if requests are slow only right after one begins.
  const followsCompaction = ({ at }: Request): boolean =>
    lines.slice(Math.max(0, at - COMPACTION_LINES), at).some((line) => COMPACTION_BEGINS.test(line));
  const requests = all.every(followsCompaction)
    ? all.map((one) => (["", "slow-writes"].includes(one.id) ? { ...one, id: "slow-compaction" } : one))
    : all;
  const pauses = ["slow-defragment", "slow-compaction"];
  const total = secondsIn(requests.filter(({ id }) => !pauses.includes(id)));
  const hasHuge = lines.some((line) => responseBytes(line) >= HUGE_BYTES);
  // In the order in which they explain each other: reads wait for writes, and writes wait for the rest.
  const id = [
    pauses[0],
    "slow-large-reads",
    "slow-large-writes",
    pauses[1],
    "slow-writes",
    "slow-reads",
    "slow-agreement",
  ].find((one) => {
    const seconds = secondsIn(requests, one);
    if (one === "slow-large-reads" && hasHuge) return true;
    return seconds > 0 && seconds >= total * (one === "slow-writes" ? CAUSE_SHARE / 4 : CAUSE_SHARE);
  });
  return causeOf(requests, id);
}

function etcdRequest(line: string, at: number): Request | undefined {
  if (!SLOW_REQUEST.test(line)) return undefined;
  const seconds = secondsOf(
    /(?:"(?:took|duration|time spent)": ?"|too long [([]|\(took )([\w.µ]+)/.exec(line)?.[1],
  );
  const key = /(?:key:"|range_begin:)([^";]{1,500})/.exec(line)?.[1] ?? "";
  const prefix = key.slice(0, prefixLength(Buffer.from(key, "latin1")));
  const request = requestAt(at, seconds);
  if (line.includes("finished defragmenting")) return seconds < 1 ? undefined : request("slow-defragment");
  if (line.includes("finished scheduled"))
    return seconds < COMPACTION_SECONDS ? undefined : request("slow-compaction");
  const steps = [...line.matchAll(/'([^']{1,100})' {1,2}\(duration: ([\w.µ]+)/g)];
  const step = longest(steps.map(([, name, time]) => ({ name: name!, seconds: secondsOf(time) })));
  const stepId = ETCD_STEPS.find(([names]) => names.test(step?.name ?? ""))?.[1];
  const bytes = responseBytes(line);
  const count = Number(/(?:response_count:|"response count": ?)(\d+)/.exec(line)?.[1] ?? 0);
  const isLarge = bytes >= LARGE_BYTES || (count >= LARGE_COUNT && !line.includes("count_only"));
  if (isLarge && stepId !== "slow-agreement")
    return request(
      "slow-large-reads",
      prefix,
      count ? countOf(count, "key") : "",
      bytes ? bytesText(bytes) : "",
    );
  const valueBytes = Number(/(?:value_size|req_size):(\d+)/.exec(line)?.[1] ?? 0);
  if (valueBytes >= LARGE_VALUE_BYTES) return request("slow-large-writes", prefix, bytesText(valueBytes));
  const isWrite = /header:[<{]|apply entries took|KV\/(Txn|Put)|Lease\/LeaseGrant/.test(line);
  return request(stepId ?? (isWrite ? "slow-writes" : ""));
}

function apiCause(lines: readonly string[]): SlowCause | undefined {
  const traces = new Map<string, { text: string; at: number }>();
  for (const [at, line] of lines.entries()) {
    const id = /Trace\[(\d+)\]: /.exec(line)?.[1];
    if (id !== undefined) traces.set(id, { text: `${traces.get(id)?.text ?? ""}${line}\n`, at });
  }
  const requests = [...traces.values()].flatMap(({ text, at }) => apiRequest(text, at) ?? []);
  const storage = secondsIn(requests, "slow-storage");
  // Before Kubernetes 1.26 the time of a webhook appears again, as storage time, in the trace of its request.
  if (secondsIn(requests, "slow-webhook") > storage * 2 * CAUSE_SHARE)
    return causeOf(requests, "slow-webhook");
  // A list of unknown size is blamed only if requests for single objects are fast.
  const unsized = storage === 0 ? "slow-lists" : "slow-storage";
  const sorted = requests.map((one) => (one.id === "" ? { ...one, id: unsized } : one));
  return causeOf(sorted, secondsIn(sorted, "slow-lists") > storage / 2 ? "slow-lists" : "slow-storage");
}

function apiRequest(trace: string, at: number): Request | undefined {
  const name = /Trace\[\d+\]: "([^"]*)"/.exec(trace)?.[1] ?? "";
  if (/^(Proxy via|Reflector|DeltaFIFO)/.test(name)) return undefined;
  const steps = [
    ...[...trace.matchAll(/(?:---|\[)"([^"]{1,100})".{0,1000}? (\d{1,9}ms) \(/g)].map(([, step, time]) => [
      step,
      time,
    ]),
    // Before Kubernetes 1.19.
    ...[...trace.matchAll(/\] \[([\w.µ]{1,20})\] (?!END)(.{1,100})/g)].map(([, time, step]) => [step, time]),
  ].map(([step, time]) => ({ name: step!, seconds: secondsOf(time) }));
  const step = longest(steps);
  // A line that was cut off has lost its total. The API server traces requests from 500 ms.
  const seconds = secondsOf(/total time: ([\w.]+)/.exec(trace)?.[1]) || (step?.seconds ?? 0.5);
  const request = requestAt(at, seconds);
  if ([{ name, seconds }, ...steps].some((one) => / webhook$/.test(one.name) && one.seconds >= seconds / 2))
    return request("slow-webhook", /[ ,]webhook:([\w.-]+)/.exec(trace)?.[1]);
  const isResponse = /Writing http|Write call|SerializeObject|Transformed response|writing response/.test(
    step?.name ?? "",
  );
  const isList = /^(List|cacher list|SerializeObject)/.test(name);
  if (!isList) return isResponse ? undefined : request("slow-storage");
  const url = /(?:url:|List |key:)"?(\/[^ ,"?]{1,300})/.exec(trace)?.[1];
  const resource = /[ ,]resource:([\w.]+)/.exec(trace)?.[1] ?? url?.split("/").findLast(Boolean);
  const count = /count:(\d+)/.exec(trace)?.[1];
  const client = /user-agent:([^ ,/]{1,100})/.exec(trace)?.[1];
  const id =
    isResponse || Number(count) >= LARGE_COUNT ? "slow-lists" : count === undefined ? "" : "slow-storage";
  return request(id, resource, count && `${count} objects`, client && `listed by ${client}`);
}

function requestAt(at: number, seconds: number): (id: string, ...what: (string | undefined)[]) => Request {
  return (id, ...what) => ({ id, seconds, what: what.filter(Boolean).join(", "), at });
}

function longest<T extends Pick<Step, "seconds">>(all: readonly T[]): T | undefined {
  return all.toSorted((a, b) => b.seconds - a.seconds)[0];
}

function secondsIn(requests: readonly Request[], id?: string): number {
  return requests.reduce((sum, one) => sum + (id === undefined || one.id === id ? one.seconds : 0), 0);
}

function causeOf(requests: readonly Request[], id: string | undefined): SlowCause | undefined {
  const own = requests.filter((one) => one.id === id);
  const slowest = longest(own);
  if (slowest === undefined) return undefined;
  // One request is logged on several lines, and the longest description has the size or the client.
  const { what } = own
    .filter(({ seconds }) => seconds >= slowest.seconds * 0.8)
    .sort((a, b) => b.what.length - a.what.length)[0]!;
  const named = what === "" || id === "slow-storage" ? "" : `${what}, `;
  return {
    id: slowest.id,
    count: own.length,
    detail: `${named}up to ${secondsText(slowest.seconds)}`,
    at: own.at(-1)!.at,
  };
}
