// A restore note is an empty file beside the log. Its name says at which revision the data ended when a start gave up
// acknowledged writes, and to which the start has raised it. Only `cairn member clean` deletes it.

/** Without `raisedTo`, the start was interrupted, and the next one must raise the revision. */
export type RestoreNote = { readonly endedAt: number; readonly raisedTo: number | undefined };

export function restoreNoteName({ endedAt, raisedTo }: RestoreNote): string {
  return `RESTORED-FROM-${endedAt}${raisedTo === undefined ? "" : `-TO-${raisedTo}`}`;
}

/** The notes among the names of a log's directory, newest first. An unfinished one is the newest. */
export function restoreNotesIn(names: readonly string[]): RestoreNote[] {
  const notes = names.flatMap((name) => {
    const [, from, to] = /^RESTORED-FROM-(\d{1,16})(?:-TO-(\d{1,16}))?$/.exec(name) ?? [];
    return from === undefined
      ? []
      : { endedAt: Number(from), raisedTo: to === undefined ? undefined : Number(to) };
  });
  const rank = ({ raisedTo = Number.MAX_SAFE_INTEGER }: RestoreNote): number => raisedTo;
  return notes.sort((a, b) => rank(b) - rank(a));
}
