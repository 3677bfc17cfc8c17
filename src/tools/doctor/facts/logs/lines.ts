// Reads single log lines. Nothing here uses JSON.parse, because pasted lines are often cut off.
import { countOf } from "../../../../base/count-of.ts";
import { evidence } from "../../model/evidence.ts";
import type { Evidence } from "../../model/finding.ts";
import type { LogView } from "../../model/observation.ts";

const QUOTE_CHARACTERS_MAX = 400;
const RUNTIME = /^\S+ std(err|out) [FP] /;
const KUBERNETES =
  /^[IWEF]\d{4} \d\d:|^Trace\[|\blevel=(?!fatal|panic)\w+ msg=|^(INFO|WARN|ERRO|DEBU)\[|^(Error from server|Unable to connect to the server)|calling webhook/;
export const ABOUT_ETCD: RegExp = /etcd|cairn|raft|mvcc|bbolt|:2379|:2380|(k3s|rke2-server)\.service/i;
export const ABOUT_TIMEOUT: RegExp = /deadline ?exceeded|timed out|\b(?<!-)timeout|leader ?election lost/i;
const MESSAGE_FIELDS = /"(?:msg|error|environment-variable)": ?"((?:[^"\\]|\\.)*)/g;
const OTHER_FIELDS =
  /"(?:took|exceeded-duration|clock-drift|remote-addr|remote-peer-(?:id|active))": ?(?:"[^"]*"|\w+)/g;
const SECONDS_BY_UNIT: Readonly<Record<string, number>> = { h: 3600, m: 60, s: 1, ms: 1e-3 };

/** Removes the prefix of a container runtime, and the quoting of k0s. */
export function unwrapped(line: string): string {
  const rest = /^[^"]*(?:(?<=time=)"[^"]*"[^"]*)?(?<= msg=)"(.*)/.exec(line)?.[1] ?? "";
  const quoted = /^(.*)" component=etcd\b/.exec(rest)?.[1];
  return quoted?.replace(/\\(["\\])/g, "$1") ?? line.replace(RUNTIME, "");
}

/** True for an unwrapped line of Kubernetes, k3s or kubectl that does not mention etcd. */
export function isForeign(line: string): boolean {
  return KUBERNETES.test(line) && !ABOUT_ETCD.test(line);
}

/** The message and its error. */
export function messageOf(line: string): string {
  if (!line.includes('"msg"')) return line;
  return [...line.matchAll(MESSAGE_FIELDS)].map(([, value]) => value!.replaceAll('\\"', '"')).join(": ");
}

/** A line as evidence. A long one loses its middle, because Go puts the cause of an error last. */
export function quoteOf(line: string): string {
  const fields = line.match(OTHER_FIELDS) ?? [];
  const message = messageOf(unwrapped(line)).replace(/^[IWEF]\d{4} [\d:.]+ +\d+ \S+\] /, "");
  const half = QUOTE_CHARACTERS_MAX / 2;
  const text = message.length > 2 * half ? `${message.slice(0, half)} … ${message.slice(-half)}` : message;
  return fields.length === 0 || !line.includes('"msg"') ? text : `${text} (${fields.join(", ")})`;
}

export function logEvidence({ counts, samples, lines }: LogView, id: string, name: string): Evidence {
  const last = samples[id] === undefined ? "" : `, last: ${quoteOf(samples[id])}`;
  return evidence(
    `log of ${name}`,
    `${countOf(counts[id] ?? 0, "time")}${last}`,
    undefined,
    `last ${countOf(lines, "line")}`,
  );
}

/** Removes the names of keys and objects for privacy, and fields that only take space. */
export function redacted(line: string): string {
  return line
    .replace(/"(request|request[- ]content|key|range_end|value|detail)":"(?:[^"\\]|\\.)*"/g, '"$1":"…"')
    .replace(/"keys": ?\[.*/, '"keys":"…"}')
    .replace(/(\bkey:\\{0,3}"?|range_end:\\{1,3}"|\/namespaces\/)[^"\\, ]+/g, "$1…")
    .replace(/(token|password)(["\\:=]+ ?)[^"\\, ]+/gi, "$1$2…");
}

/** Parses a duration of Go: `1m2.5s`, `120ms`. Microseconds count as 0. */
export function secondsOf(duration = ""): number {
  const parts = [...duration.matchAll(/([\d.]{1,20})(ms|[hms])/g)];
  return parts.reduce((sum, [, value, unit]) => sum + Number(value) * SECONDS_BY_UNIT[unit!]!, 0) || 0;
}

/** The first time in a line, in Unix milliseconds. */
export function timeIn(line: string): number | undefined {
  const stamp = /\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?(?:Z|[+-]\d\d:?\d\d)/.exec(line)?.[0];
  return Date.parse(stamp ?? "") || undefined;
}
