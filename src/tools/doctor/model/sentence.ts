// The wording that the verdict shares with the reports.
import type { Step } from "./finding.ts";

const PROGRAM = /^(etcd|(kube(adm|ctl|let)|systemd|cairn|containerd|crio|dockerd|haproxy|keepalived|nginx)$)/;

/** Adds a full stop, and a capital letter unless the first word is an address, a program or one of `names`. */
export function sentence(text: string, names: readonly string[] = []): string {
  const word = /^[a-z]+(?=('s)?[,:.]?(\s|$))/.exec(text)?.[0];
  const isName = word === undefined || PROGRAM.test(word) || names.includes(word);
  const begun = isName ? text : text.charAt(0).toUpperCase() + text.slice(1);
  return /[.!?:]$/.test(begun) ? begun : `${begun}.`;
}

/**
 * The warning that precedes the text of a destructive step or a bypass, so that it is read before the command is
 * pasted.
 */
export function warningOf({ destructive, losesData, caution }: Step): string | undefined {
  const bypass = caution && `CAUTION, a bypass: ${sentence(caution)}`;
  const harm = destructive && (losesData ? "DANGER, can lose data:" : "CAUTION, interrupts service:");
  return [bypass, harm].filter(Boolean).join(" ") || undefined;
}
