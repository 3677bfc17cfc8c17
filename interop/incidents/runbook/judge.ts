// Judges the default report of one cell. The answer key follows from what was injected and from what independent clients
// measured, and must never be adapted to what the doctor reports. It reads only the text and the documented JSON.
import type { FindingId } from "../../../src/tools/host/finding-ids.ts";
import { BUSY_HOST, OF_EVERY_INSTALLATION, SIGNS_OF_SLOWNESS } from "../reports.ts";
import type { Injected, Truth } from "./cell.ts";

type Claim = { readonly id: FindingId; readonly subject?: string };
type Finding = Claim & {
  readonly severity: string;
  readonly summary: string;
  readonly isShown?: boolean;
};
type Report = {
  readonly status: string;
  readonly verdict: string;
  readonly findings: readonly Finding[];
  readonly explanations?: readonly Readonly<Record<"causes" | "effects", readonly Claim[]>>[];
};

export const MEDIAN_LINES_MAX = 22;

/** The findings that name each fault. */
const NAMES: Readonly<Record<Injected["kind"], readonly FindingId[]>> = {
  "full-disk": ["disk.full"],
  "slow-disk": ["disk.fsync-slow", "disk.fsync-stall"],
  partition: ["net.partition", "net.peer-path", "net.link-down"],
  reads: ["read.big"],
  writes: ["writes.flood"],
  quota: ["db.nospace"],
  down: ["member.down", "quorum.lost"],
};
/** What is true of a member that is out of service, whatever the reason. */
const ABSENCE: readonly FindingId[] = [
  "member.down",
  "member.degraded",
  "quorum.lost",
  "quorum.not-serving",
  "snapshot.loop",
  "load.apply-lag",
];
/** Further effects on the member that has the fault. */
const OWN_EFFECTS: Readonly<Record<Injected["kind"], readonly FindingId[]>> = {
  "full-disk": ["member.degraded", "member.cannot-start", "snapshot.loop"],
  "slow-disk": ["member.degraded", "disk.commit-slow"],
  partition: ["member.degraded", "client.stuck"],
  reads: [],
  writes: [],
  quota: [],
  down: ["client.stuck"],
};
const OVERLOAD: readonly FindingId[] = ["cpu.starved", "member.degraded", "load.shedding", "db.who"];
/** Further effects on any member. */
const SHARED_EFFECTS: Partial<typeof OWN_EFFECTS> = {
  reads: OVERLOAD,
  writes: [...OVERLOAD, "disk.commit-slow", "db.full-soon", "db.quota"],
  quota: ["member.degraded", "db.who", "db.hot-key", "db.fragmented"],
};
/** A member times these itself, so they include its wait for a CPU. A report may show them if it calls them effects. */
const STRETCHED: readonly FindingId[] = [
  "disk.fsync-slow",
  "disk.fsync-stall",
  "disk.commit-slow",
  "net.rtt",
];
/** A write takes a few milliseconds on a sound cluster, and tens of them on a busy host. */
const DELAYED_MILLIS = 100;
/** The median write that waits for a slow disk takes at least this share of its mean delay. */
const WAITING_SHARE = 0.8;

function isLoad({ kind }: Injected): boolean {
  return kind === "reads" || kind === "writes";
}

function has({ injected }: Truth, ...kinds: readonly Injected["kind"][]): boolean {
  return injected.some(({ kind }) => kinds.includes(kind));
}

/** Under a full quota every write fails, so the clients do not show whether a member serves. */
function isOut(truth: Truth, member: string): boolean {
  if (truth.injected.some((one) => one.member === member && ["down", "partition"].includes(one.kind)))
    return true;
  const { succeeded, failed } = truth.clients[member]!;
  return !has(truth, "quota") && (succeeded === 0 || failed > succeeded);
}

function hasLostQuorum(truth: Truth): boolean {
  const members = Object.keys(truth.clients);
  return 2 * members.filter((member) => isOut(truth, member)).length > members.length;
}

function affectsUser(truth: Truth, fault: Injected): boolean {
  const { succeeded, failed, medianMillis } = truth.clients[fault.member]!;
  if (fault.kind === "slow-disk") return succeeded > 0 && medianMillis >= WAITING_SHARE * fault.millis;
  if (isLoad(fault)) return !hasLostQuorum(truth) && (succeeded === 0 || medianMillis >= DELAYED_MILLIS);
  // A full disk that the doctor can see is always a fault, because the next writes will fail.
  if (fault.kind === "full-disk") return fault.member === truth.askedOn || succeeded === 0 || failed > 0;
  return true;
}

/** The doctor's machine shows that the member is out of service, but not why. */
function isHidden({ askedOn }: Truth, fault: Injected): boolean {
  if (fault.member === askedOn) return false;
  return fault.kind === "full-disk" || (fault.kind === "partition" && fault.isTotal);
}

/** No packet passes between the doctor's machine and the others, so it can see nothing of them. */
function isCutOff({ injected, askedOn }: Truth): boolean {
  return injected.some((one) => one.kind === "partition" && one.isTotal && one.member === askedOn);
}

function membersIn(text = ""): string[] {
  return text.match(/\bcp\d\b/g) ?? [];
}

/** The members that a finding is about: those of its subject, or else those of its summary. */
function membersOf({ subject, summary }: Claim & { readonly summary?: string }): string[] {
  return membersIn(membersIn(subject).length > 0 ? subject : summary);
}

/** Whether the finding says what this fault is, or all that can be seen of it. */
function names(truth: Truth, fault: Injected, finding: Finding): boolean {
  const { id, subject, summary } = finding;
  // To a machine that is cut off, the others look as if they were switched off.
  if (isCutOff(truth) && ["quorum.lost", "quorum.not-serving"].includes(id))
    return fault.kind === "partition";
  if (id === "quorum.lost" && !hasLostQuorum(truth)) return false;
  if (!NAMES[fault.kind].includes(id) && !(isHidden(truth, fault) && ABSENCE.includes(id))) return false;
  if (isLoad(fault) || fault.kind === "quota") return true;
  if (!id.startsWith("net.") && id !== "quorum.lost") return membersOf(finding).includes(fault.member);
  // A broken path has two ends, and a lost quorum has several members, which only the steps may list.
  const members = membersIn(`${subject} ${summary}`);
  return members.length === 0 || members.includes(fault.member);
}

function isOfBusyHost({ wasHostBusy }: Truth, { id }: Claim): boolean {
  return wasHostBusy && BUSY_HOST.truths.some((one) => one === id);
}

function isEffect(truth: Truth, finding: Finding): boolean {
  const { id } = finding;
  const { injected } = truth;
  const out = Object.keys(truth.clients).filter((member) => isOut(truth, member));
  if (id === "quorum.no-spare") return out.length > 0 || has(truth, "full-disk");
  if (id === "quorum.lost") return hasLostQuorum(truth);
  if (id === "member.down") return isCutOff(truth) || membersOf(finding).every((one) => out.includes(one));
  return injected.some(
    ({ kind, member }) =>
      SIGNS_OF_SLOWNESS.includes(id) ||
      SHARED_EFFECTS[kind]?.includes(id) ||
      (OWN_EFFECTS[kind].includes(id) && membersOf(finding).every((one) => one === member)) ||
      (ABSENCE.includes(id) && out.length > 0 && membersOf(finding).every((one) => out.includes(one))),
  );
}

/** Sentences whose premise must have been true. Those about a firewall or packets may follow a machine's silence. */
function falseAdvice(truth: Truth, verdict: string, text: string): string[] {
  const isSilent = truth.injected.some((one) => one.kind === "down" && one.isSwitchedOff);
  const served = Object.values(truth.clients).filter(({ succeeded }) => succeeded > 0);
  const doAllWait =
    truth.injected.filter(({ kind }) => kind === "slow-disk").length === 1 &&
    truth.injected.some(
      (one) =>
        one.kind === "slow-disk" &&
        served.length > 0 &&
        served.every(({ medianMillis }) => medianMillis >= WAITING_SHARE * one.millis),
    );
  const rules: readonly [pattern: RegExp, within: string, isTrue: boolean][] = [
    [
      /(lower|reduce) (the|its) (write |read )?load|(slow down|stop) the client/i,
      text,
      has(truth, "reads", "writes", "quota"),
    ],
    [/firewall(?! rules that drop packets: none)/i, isSilent ? verdict : text, has(truth, "partition")],
    [/large packets|\bMTU\b/i, text, false],
    [
      /enlarge the (volume|disk)|free some space|move what is not etcd's/i,
      verdict,
      has(truth, "full-disk", "quota", "writes"),
    ],
    [/faster disk|local SSD|replace that disk/i, text, has(truth, "slow-disk")],
    [/does not wait for it/i, text, !doAllWait],
  ];
  return rules.flatMap(([pattern, within, isTrue]) => (isTrue ? [] : (pattern.exec(within)?.[0] ?? [])));
}

/** The text and the JSON may come from two runs, whose measurements differ, so numbers and their units are not compared. */
function letters(words: string): string {
  return words.toLowerCase().replace(/(?<!cp)\d+(\s+m?s\b)?|\W/g, "");
}

function missesOf(truth: Truth, fault: Injected, shown: readonly Finding[], text: string): string[] {
  const { kind, member } = fault;
  const isFelt = affectsUser(truth, fault);
  // A load that delays nobody must still be mentioned, unless no member can serve it.
  const isMentioned = isLoad(fault) && !hasLostQuorum(truth);
  if ((isCutOff(truth) && kind !== "partition") || !(isFelt || isMentioned)) return [];
  const naming = shown.filter((one) => names(truth, fault, one) && (!isFelt || one.severity !== "info"));
  const isOfMember = !isLoad(fault) && kind !== "quota";
  if (naming.length === 0 || (isOfMember && !membersIn(text).includes(member)))
    return [`does not ${isFelt ? "name" : "mention"} ${kind} of ${member}`];
  const isSentThere = new RegExp(
    `\\b(on|of) ${member}\\b|\\b${member}'s (machine|node|log)|\\b${member}\\b[^.]{0,80} there\\b`,
  ).test(text);
  const isDirect = naming.some(({ id }) => NAMES[kind].includes(id));
  if (!isDirect && isCutOff(truth)) return /\bnetwork\b/.test(text) ? [] : ["does not suspect the network"];
  if (!isDirect && !isSentThere) return [`does not send the reader to ${member}`];
  if (!("prefix" in fault) || text.includes(fault.prefix) || text.includes(fault.address)) return [];
  // Only its own log says which keys a member of etcd serves.
  const isClientHidden = kind === "reads" && truth.server === "etcd" && truth.askedOn !== member;
  return isClientHidden && membersIn(text).includes(member)
    ? []
    : [`does not name the client of the ${kind}`];
}

/** Returns what is wrong with the report; nothing if it is right. */
export function judge(truth: Truth, json: string, printed: string): string[] {
  const { status, verdict, findings, explanations } = JSON.parse(json) as Report;
  const text = printed.replace(/\s+/g, " ");
  const shown = findings.filter(
    ({ id, summary, isShown }) => (isShown && text.includes(id)) || letters(text).includes(letters(summary)),
  );
  const label = ({ id, subject }: Claim): string => (subject === undefined ? id : `${id} ${subject}`);
  const stated = (role: "causes" | "effects"): Finding[] =>
    (explanations ?? [])
      .flatMap((one) => one[role])
      .map(
        (claim) =>
          findings.find((one) => label(one) === label(claim)) ?? { ...claim, severity: "", summary: "" },
      );
  // A report that explains no symptom begins with its first fault.
  const first = findings.filter(({ severity }) => severity !== "info").slice(0, 1);
  const causes = stated("causes").length > 0 ? stated("causes") : first;
  const isInjected = (one: Finding): boolean => truth.injected.some((fault) => names(truth, fault, one));
  const isFelt = truth.injected.some((fault) => affectsUser(truth, fault));
  const isStarved = truth.wasHostBusy || truth.injected.some(isLoad);
  const isTrue = (one: Finding): boolean =>
    isInjected(one) ||
    isEffect(truth, one) ||
    isOfBusyHost(truth, one) ||
    [...OF_EVERY_INSTALLATION, "backup.none"].includes(one.id) ||
    (isStarved && STRETCHED.includes(one.id) && stated("effects").includes(one));
  // A busy host may be blamed beside an injected fault, but not in its place.
  const mayBlameHost = !isFelt || causes.some(isInjected);
  const misses = [
    ...truth.injected.flatMap((fault) => missesOf(truth, fault, shown, text)),
    ...causes
      .filter((one) => !isInjected(one) && !(mayBlameHost && isOfBusyHost(truth, one)))
      .map((one) => `gives ${label(one)} as the cause`),
    ...shown.filter((one) => !isTrue(one)).map((one) => `shows ${label(one)}, which is false`),
    ...falseAdvice(truth, verdict.replace(/\s+/g, " "), text).map(
      (words) => `says "${words}" without its premise`,
    ),
    ...(isFelt && status === "healthy" ? ["calls the cluster healthy"] : []),
    ...(truth.injected.length === 0 && status !== "healthy" && causes.length === 0
      ? ["raises a false alarm"]
      : []),
  ];
  return [...new Set(misses)];
}
