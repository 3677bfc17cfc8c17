// Formats sentences and paragraphs of reports.
import { printable } from "../../../base/printable.ts";
import type { Found, Step } from "../finding.ts";

const EFFECTS_MAX = 3;

/**
 * The warning that precedes the text of a destructive step or a bypass, so that it is read before the command is
 * pasted.
 */
export function warningOf({ destructive, losesData, caution }: Step): string | undefined {
  const bypass = caution && `CAUTION, a bypass: ${sentence(caution)}`;
  const harm = destructive && (losesData ? "DANGER, can lose data:" : "CAUTION, interrupts service:");
  return [bypass, harm].filter(Boolean).join(" ") || undefined;
}

/** A member without --name is called "default", which does not identify a machine. */
export function machineOf(member: string): string {
  return member === "default" ? "the machine of the member named default" : member;
}

/** "The disk is slow on cp1", or "An admission webhook is slow: check.example" if the subject is not a member. */
export function headingOf({ finding, occurrence: { subject } }: Found, names: readonly string[]): string {
  if (subject === undefined) return finding.title;
  const isMember = subject.split(/,? /).some((word) => names.includes(word)) || subject.includes("://");
  if (names.includes(subject) && /^(A|The) member /.test(finding.title))
    return finding.title.replace(/^\w+ member/, () => `Member ${subject}`);
  return `${finding.title}${isMember ? " on" : ":"} ${isMember ? machineOf(subject) : subject}`;
}

/** The rest of a chain: "It leads to: a member does not answer; the cluster has lost its quorum." */
export function effectsText(effects: readonly Found[]): string {
  const titles = new Set(effects.map(({ finding: { title } }) => title[0]!.toLowerCase() + title.slice(1)));
  return titles.size === 0 ? "" : `It leads to: ${[...titles].slice(0, EFFECTS_MAX).join("; ")}.`;
}

const PROGRAM = /^(etcd|(kube(adm|ctl|let)|systemd|cairn|containerd|crio|dockerd|haproxy|keepalived|nginx)$)/;

/** Adds a full stop, and a capital letter unless the first word is an address, a program or one of `names`. */
export function sentence(text: string, names: readonly string[] = []): string {
  const word = /^[a-z]+(?=('s)?[,:.]?(\s|$))/.exec(text)?.[0];
  const isName = word === undefined || PROGRAM.test(word) || names.includes(word);
  const begun = isName ? text : text.charAt(0).toUpperCase() + text.slice(1);
  return /[.!?:]$/.test(begun) ? begun : `${begun}.`;
}

/** Makes each string of a diagnosis one printable line, before a report adds its own newlines and colours. */
export function escaped<T>(whole: T): T {
  // Parts are compared by identity, so each is copied once.
  const copies = new Map<object, unknown>();
  const copy = (value: unknown): unknown => {
    if (typeof value === "string") return printable(value.replace(/\r?\n|\t/g, " "));
    if (typeof value !== "object" || value === null) return value;
    if (!copies.has(value))
      copies.set(
        value,
        Array.isArray(value)
          ? value.map(copy)
          : Object.fromEntries(Object.entries(value).map(([name, one]) => [name, copy(one)])),
      );
    return copies.get(value);
  };
  return copy(whole) as T;
}
