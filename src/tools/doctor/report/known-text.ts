// Reduces an observation to text that is known to be safe, before it goes into an archive. Programs quote their input in
// errors, so no list of secrets can be complete. Instead a word stays only if the doctor's own tables have it, or if it is
// a name, an address or a path that the doctor has read as such. A field that is not listed here is reduced.
import { errors } from "../../../base/errors.ts";
import { EFFECTS } from "../../../member/health/conditions.ts";
import type { Attempt } from "../model/attempt.ts";
import { REASONS } from "../model/exit-reasons.ts";
import { type Observation, SHARED_FLAGS } from "../model/observation.ts";
import { SIGNATURES } from "../model/signatures.ts";
import { ALLOWED } from "../observe/attempt/command-line.ts";
import { ERROR_ROWS, knownErrorOf } from "../rules/errors/table.ts";
import { allFindings } from "../rules/findings/all.ts";

const MARK = "…";
const WORD = /[\p{L}\p{N}]+/gu;
/** Counts, durations, and the parts of addresses and times. */
const NUMBER = /^(\d{1,5}|(\d+(ms|µs|s|m|h))+|\d\dT\d\d|\d+Z)$/;

/** Fields whose texts are names, addresses, paths, ids, times or the doctor's own words, with all that they contain. */
const NAMED = new Set(
  `takenAt foundBy kind endpoint endpoints etcdctlFlags supervisor name id memberId clusterId leader version
  downgradeTarget alarm peerUrls clientUrls state stalledAt layer refusedBy largeLost withoutCertificate
  certificate certificates clientCertificate from to url host hostname memberName dataDirectory walDirectory neighbours selectedBy
  distribution image kubeadmImage settings condition conditions format owner use removed clusterVersion reason path paths modified at changes remote
  filesystem details lastSeen last caller role unit manifest memoryLimit datastore server context kubectl priorityLevel
  clients service failurePolicy address pod serverName matches configuration resource webhook verb controlPlane
  etcdUrls failedAt user groups tokenExpiry notBefore notAfter lookup proxy by region keys load history decided best
  memberIds lastRow active uid created nodeNames distrust notCompared livenessPath misdirected flag deletedFile movedFile ownHosts command what advice remedy extendedFor backupStore source program outcome meaning fields`.split(
    /\s+/,
  ),
);
/** AWS's responses consist of names and codes, apart from these. */
const AWS_TEXT = /^(message|errorMessage|text|value)$/;
const NAMED_FLAG =
  /^(name|initial-cluster(-state)?|etcd-servers|.*-(urls|dir|address|port|path)|.*file|ETCDCTL_(ENDPOINTS|CACERT|CERT|KEY))$/;
const SETTING_FLAG = new RegExp(
  `^(${SHARED_FLAGS.join("|")}|quota-backend-bytes|max-wals|journal-(url|durability)|discovery|(force|unsafe|strict|experimental)-[a-z-]+)$`,
);
/** The words of Node, Linux and the doctor's collectors that findings look for, beyond those of the tables. */
const OTHER_WORDS = `kubectl etcdctl ok true false health readyz livez ping HTTP GET POST connect handshake stalled within
  ECONNREFUSED ENOENT EACCES EPERM EINVAL EAI AGAIN SSL routines preface defined kms withheld poststarthook readiness corruption non rtt
  device deleted moved replaced journal message`;

let vocabulary: ReadonlySet<string> | undefined;

/** Returns a copy in which unknown words have become "…". A diagnosis of it finds the same, but quotes less. */
export function withKnownText(observation: Observation): Observation {
  const { attempt, ...rest } = observation;
  const names = new Set<string>();
  const note = (text: string): string => {
    for (const word of text.match(WORD) ?? []) names.add(word);
    return text;
  };
  mapTexts(rest, note, (text) => text);
  const reduce = (text: string): string => knownWords(text, (word) => NUMBER.test(word) || names.has(word));
  const reduced = mapTexts(rest, (text) => text, reduce) as Observation;
  if (attempt === undefined) return reduced;
  const command = attempt.command && { command: knownWords(attempt.command, (word) => names.has(word)) };
  return { ...reduced, attempt: { ...withKnownError(attempt), ...command } };
}

/** Replaces the error with its row of the table, its named fields, and the row's own words. */
export function withKnownError(attempt: Attempt): Attempt {
  if (attempt.error === undefined || attempt.outcome === "not run") return attempt;
  const known = knownErrorOf(attempt);
  if (known === undefined) return { ...attempt, error: MARK };
  const { error, reason, ...named } = known.captures;
  const words = new Set(Object.values(named).join(" ").match(WORD));
  const reduce = (text: string): string => knownWords(text, (word) => words.has(word));
  const fields = { ...named, error: error && reduce(error), reason: reason && reduce(reason) };
  return { ...attempt, error: reduce(known.line), row: { meaning: known.row.meaning, fields } };
}

type Change = (text: string) => string;

function mapTexts(value: unknown, named: Change, other: Change, field = ""): unknown {
  if (typeof value === "string") return other(value);
  if (typeof value !== "object" || value === null) return value;
  if (Array.isArray(value)) return value.map((one) => mapTexts(one, named, other, field));
  const isFlags = /^(flags|nextFlags|apiServerFlags|variables)$/.test(field);
  const entries = Object.entries(value).flatMap(([key, one]) => {
    if (isFlags && !NAMED_FLAG.test(key) && !SETTING_FLAG.test(key)) return [];
    const isNamed = isFlags
      ? NAMED_FLAG.test(key) || /^\d+$/.test(String(one))
      : field === "answers"
        ? !AWS_TEXT.test(key)
        : NAMED.has(key) && field !== "samples" && field !== "reasons";
    const isAws = key === "answers" || (field === "answers" && typeof one === "object");
    if (isAws) return [[key, mapTexts(one, named, other, "answers")]];
    return [[key, mapTexts(one, named, isNamed ? named : other, key)]];
  });
  return Object.fromEntries(entries);
}

function knownWords(text: string, isName: (word: string) => boolean): string {
  vocabulary ??= ownWords();
  const isKnown = (word: string): boolean => vocabulary!.has(word.toLowerCase()) || isName(word);
  return text.replace(WORD, (word) => (isKnown(word) ? word : MARK)).replace(/…([^\s\w"]?…| …)+/g, MARK);
}

function ownWords(): Set<string> {
  const texts = [
    OTHER_WORDS,
    JSON.stringify(ALLOWED),
    ...Object.values(errors).map(({ message }) => message),
    ...Object.values(EFFECTS).flatMap(({ summary, check = "" }) => [summary, check]),
    ...ERROR_ROWS.flatMap(({ pattern, meaning }) => [String(pattern), meaning]),
    ...[SIGNATURES, REASONS].flatMap((table) => Object.values(table).map(({ texts }) => String(texts))),
    ...allFindings().flatMap(({ title, symptom, cause }) => [title, symptom, cause]),
  ];
  return new Set(
    texts
      .join(" ")
      .replace(/\\[a-z]/gi, " ")
      .toLowerCase()
      .match(/[a-z][a-z\d]*/g),
  );
}
