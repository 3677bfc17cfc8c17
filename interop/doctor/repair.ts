// Judges a repair by its outcome: the cluster must work, and every acknowledged key must be there, or have been named
// before it was given up. It must never ask the doctor whether the repair has worked.
import { setTimeout as pause } from "node:timers/promises";
import { LiteralOperator, type Workplace } from "../../test/framework/literal-operator.ts";

const VERDICTS = ["healed", "healed with a named loss", "not healed", "UNNAMED LOSS"] as const;
export type Verdict = (typeof VERDICTS)[number];

export type AcknowledgedKey = {
  readonly key: string;
  /** Its revision, if the fault has destroyed every copy. Nobody can know its name then, so a range of revisions will do. */
  readonly destroyedAt?: number | undefined;
};

export type BrokenCluster = Workplace & {
  /** How long the cluster may take to work after a repair. */
  readonly settleMillis: number;
  /**
   * For a fault under which the cluster may work, though slowly. Unless the remedy has removed it, this must show that its
   * symptom is gone.
   */
  readonly isBypassed?: (() => Promise<boolean>) | "never";
  /** The acknowledged keys that a serving member lacks. */
  readonly missingKeys: () => Promise<readonly AcknowledgedKey[]>;
};

export type Repair = {
  readonly verdict: Verdict;
  /** If false, the cluster worked despite the fault. */
  readonly wasDown: boolean;
  readonly summary: string;
  readonly transcript: string;
};

export async function repairAndJudge(cluster: BrokenCluster): Promise<Repair> {
  const wasDown = !(await cluster.works());
  const operator = new LiteralOperator(cluster);
  const isHealed = () => recovers(cluster, operator.hasUsedRemedy);
  // The operator's last question may end without a verdict of the judge.
  const works = (await operator.work(isHealed)) && (cluster.isBypassed === undefined || (await isHealed()));
  // While the cluster is down or split, a key that is not served may still be on a disk.
  const missing = works ? await cluster.missingKeys() : [];
  const verdict = works ? verdictOf(missing, operator.warnings) : "not healed";
  const notes = [
    operator.findings.join(" → "),
    !wasDown && "it was never down",
    operator.hasUsedRemedy && "a step was done by hand",
    missing.length > 0 && `without ${missing.map(({ key }) => key).join(", ")}`,
  ];
  const summary = `${verdict} (${notes.filter(Boolean).join("; ")})`;
  return { verdict, wasDown, summary, transcript: operator.transcript.join("\n") };
}

async function recovers(cluster: BrokenCluster, isRemoved: boolean): Promise<boolean> {
  const { settleMillis } = cluster;
  const isBypassed = isRemoved ? undefined : cluster.isBypassed;
  if (isBypassed === "never") return false;
  const works = async () => (await cluster.works()) && ((await isBypassed?.()) ?? true);
  for (const end = performance.now() + settleMillis; !(await works()); await pause(1000))
    if (performance.now() >= end) return false;
  return true;
}

function verdictOf(missing: readonly AcknowledgedKey[], warnings: string): Verdict {
  if (missing.length === 0) return "healed";
  const bounds = [...warnings.matchAll(/(?:after revision|revisions after) (\d+)/g)].map(([, revision]) =>
    Number(revision),
  );
  const named = new Set(warnings.split("\n").flatMap(keysIn));
  const isNamed = ({ key, destroyedAt = 0 }: AcknowledgedKey): boolean =>
    named.has(key) || bounds.some((bound) => bound < destroyedAt);
  return missing.every(isNamed) ? "healed with a named loss" : "UNNAMED LOSS";
}

/** A line that begins with a kind and a namespace gives the rest of each key. A mere count names none. */
function keysIn(line: string): string[] {
  const quoted = line.split('"').filter((_, at) => at % 2 === 1);
  return /^ +\d+ keys? in "/.test(line) ? quoted.slice(1).map((name) => quoted[0] + name) : quoted;
}

/** A campaign meets its goal if no loss is unnamed, and nine repairs in ten heal. */
export function tally(repairs: readonly Repair[]): { readonly text: string; readonly isMet: boolean } {
  const count = (some: readonly Repair[], wanted: Verdict): number =>
    some.filter(({ verdict }) => verdict === wanted).length;
  const line = (some: readonly Repair[]): string =>
    VERDICTS.map((verdict) => `${count(some, verdict)} ${verdict}`).join(", ");
  return {
    text: `repairs: ${line(repairs)}\nof clusters that were down: ${line(repairs.filter(({ wasDown }) => wasDown))}`,
    isMet: count(repairs, "UNNAMED LOSS") === 0 && 10 * count(repairs, "not healed") <= repairs.length,
  };
}
