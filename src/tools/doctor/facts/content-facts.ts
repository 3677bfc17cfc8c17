// What fills the database, and which client wrote it: from the sample of the keys or, without one, from the API
// server's estimates. A client is blamed only for a prefix that is known to have grown, never for the largest one.

import { countOf } from "../../../base/count-of.ts";
import { sh } from "../../../base/shell.ts";
import { type GrownRow, standingOut } from "../../../wire/load.ts";
import { bytesText, evidence, percentText, secondsText } from "../model/evidence.ts";
import type { Evidence, Step } from "../model/finding.ts";
import type { KeysView, Observation } from "../model/observation.ts";
import { storedResources } from "./api-load.ts";
import { apiMetrics } from "./api-view.ts";
import { etcdctl } from "./cluster-facts.ts";
import { fullest, isAllCairn, quotaOf } from "./space-facts.ts";

/** Why a kind of object becomes numerous, and how to reduce it. */
const ADVICE: readonly (readonly [resource: RegExp, text: string])[] = [
  [
    /\bevents\b/,
    "Find the object that produces the events (`kubectl get events -A`), and lower the API server's --event-ttl.",
  ],
  [/\bleases?\b/, "Something creates leases and never deletes them, or renews them too often."],
  [
    /(policy|vulnerability|audit|admission|scan|sbom)reports/,
    "Keep fewer reports of the scanner or policy engine, or store them elsewhere.",
  ],
  [/\bsecrets\b/, "Helm keeps a Secret for each release; set its --history-max."],
  [/\b(jobs|pods)\b/, "Set ttlSecondsAfterFinished on Jobs, and the history limits of CronJobs."],
  [/\b(minions|nodes|ciliumnodes)\b/, "Something updates the status of nodes too often."],
];

export type Content = {
  /** A key prefix, or a resource of Kubernetes. */
  readonly name: string;
  /** 0 if only the keys were counted. */
  readonly bytes: number;
  /** A clause that can stand alone. */
  readonly text: string;
  readonly evidence: Evidence;
};

/** Largest first. */
export function contentOf(observation: Observation): Content[] {
  const { keys } = observation;
  if (keys !== undefined)
    return keys.prefixes
      .map((one) => prefixContent(one, keys, writerOf(one.prefix, observation)))
      .sort((a, b) => b.bytes - a.bytes);
  return storedResources(apiMetrics(observation)).map(({ resource: name, bytes }) => ({
    name,
    bytes,
    text: `${name} take about ${bytesText(bytes)}`,
    evidence: evidence(`size of ${name}, as the API server estimates it`, bytesText(bytes)),
  }));
}

function prefixContent(
  one: KeysView["prefixes"][number],
  { prefixes, sinceRevision }: KeysView,
  client: string | undefined,
): Content {
  const { prefix: name, keys, writes, bytes = 0, liveBytes = 0, largest } = one;
  const allWrites = prefixes.reduce((sum, other) => sum + other.writes, 0);
  const parts = [
    `${name} takes about ${bytesText(bytes)}`,
    ...(liveBytes < bytes / 2 ? ["mostly in old revisions"] : []),
    ...(largest === undefined ? [] : [`with large objects (${largest.key} has ${bytesText(largest.bytes)})`]),
    ...(client === undefined ? [] : [`written by ${client}`]),
  ];
  const counts = `${countOf(keys, "key")}, ${countOf(writes, "write")}`;
  return {
    name,
    bytes,
    text:
      bytes > 0
        ? parts.join(", ")
        : `${percentText(writes / Math.max(1, allWrites))} of the writes since the last compaction went to ${name}`,
    evidence: evidence(
      name,
      bytes > 0 ? `about ${bytesText(bytes)}, ${counts}` : counts,
      undefined,
      writesSpan(sinceRevision),
    ),
  };
}

/** Only a scan has a `sinceRevision`. Unlike Cairn's own figures, it cannot see the history of deleted keys. */
export function writesSpan(sinceRevision: number | undefined): string {
  if (sinceRevision === undefined) return "in the stored revisions";
  return `since ${sinceRevision > 0 ? `revision ${sinceRevision}` : "each key's creation"}, without deleted keys`;
}

export function contentEvidence(observation: Observation, count: number): Evidence[] {
  return contentOf(observation)
    .slice(0, count)
    .map((one) => one.evidence);
}

/** What Cairn's members have measured or, without that, what a scan shows of the writes since the last compaction. */
function grownOf(observation: Observation): { readonly rows: readonly GrownRow[]; readonly span: string } {
  const { load: { growth } = {}, keys } = observation;
  if (growth?.prefixes.length)
    return { rows: growth.prefixes, span: `within ${secondsText(growth.seconds)}` };
  const quota = fullest(observation)?.quota ?? Infinity;
  const rows = (keys?.prefixes ?? []).map(({ prefix, grownBytes = 0 }) => ({
    prefix,
    share: grownBytes / quota,
  }));
  return { rows: standingOut(rows), span: "since the last compaction" };
}

/** The end of a summary, such as "; /registry/events/ has grown by 9 % of the quota within 3 min". */
export function growthText(observation: Observation): string {
  const { rows, span } = grownOf(observation);
  const space = fullest(observation);
  const quota = (space && quotaOf(space.member)) ?? Infinity;
  const clauses = rows.map(({ prefix, share, key }) => {
    // The growth is only the latest, so it can be a small part of what the prefix holds.
    const held = (observation.keys?.prefixes.find((one) => one.prefix === prefix)?.bytes ?? 0) / quota;
    const size =
      key === undefined && held > share + 0.01 ? `, and takes about ${percentText(held)} of it` : "";
    const client = writerOf(prefix, observation);
    const name = key === undefined ? prefix || "the top level" : `the key ${key}`;
    return `; ${name} has grown by ${percentText(share)} of the quota ${span}${size}${client ? `, written by ${client}` : ""}`;
  });
  if (clauses.length > 0) return clauses.join("");
  // Free pages and deleted keys take space too, and no sample of keys shows them.
  const [top] = contentOf(observation);
  const matters = top !== undefined && top.bytes > 0.1 * (space?.inUse ?? 0);
  return `${matters ? `; ${top.text}` : ""}; it is unknown what has grown`;
}

function writerOf(name: string, { keys, load }: Observation): string | undefined {
  const manager = keys?.prefixes.find(({ prefix }) => prefix === name)?.manager;
  return manager ?? (load?.written?.name === name ? load.writers?.name : undefined);
}

/** The deletion is not ready to paste, because only the operator knows which keys can be deleted. */
export function reduceStep(observation: Observation, prefix?: string): Step {
  const { rows } = grownOf(observation);
  const grown = rows.filter((row) => row.prefix !== "" && (row.key ?? row.prefix).startsWith(prefix ?? ""));
  const name = prefix ?? grown[0]?.prefix ?? contentOf(observation)[0]?.name;
  if (name === undefined)
    return { text: "find what fills the database with `cairn doctor --count-keys --all` (db.who)." };
  const isPrefix = prefix !== undefined || grown.length > 0 || observation.keys !== undefined;
  const isKubernetes = !isPrefix || name.startsWith("/registry/");
  const deletion = isKubernetes ? "kubectl delete" : "etcdctl del";
  const sentences = [
    grown.length > 0
      ? `stop the client that writes ${grown.map((row) => row.key ?? row.prefix).join(" and ")}, and delete there what nobody needs, with \`${deletion}\`.`
      : `delete what nobody needs in ${name}, with \`${deletion}\`.${prefix ? "" : " It is the largest, but may be at rest."}`,
    isKubernetes && ADVICE.find(([resource]) => resource.test(name))?.[1],
    !prefix && isAllCairn(observation) && "--prefix-quota-bytes keeps one prefix from filling the database.",
  ];
  const text = sentences.filter(Boolean).join(" ");
  const command = etcdctl(observation, sh`get --prefix --keys-only --limit=50 -- ${name}`);
  return isPrefix ? { text: `${text} This lists its first keys.`, command } : { text };
}
