// Formats the headings and paragraphs of reports.
import { printable } from "../../../base/printable.ts";
import type { Found } from "../model/finding.ts";

const EFFECTS_MAX = 3;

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
