// A replica announces lost rows in the database before it appends them again, because a replica that has only the hash
// of a later row cannot tell them from the rows of a fork. The announcement is a mark whose value is a row number. The
// marks of processes are random 64-bit numbers, so they are never mistaken for one.
import type { Journal, JournalPage } from "../../ports/journal.ts";

/** A repair costs one more commit for this many rows. If its replica dies, fewer rows of a fork pass for its own. */
export const ANNOUNCED_ROWS_MAX = 16;
/** The database keeps only the newest marks of each name, so announcements have a name of their own. */
const REPAIR = "(repair)";

/** Announces the rows up to number `last`, which must be at most ANNOUNCED_ROWS_MAX rows beyond the database's end. */
export function announceRepair(journal: Pick<Journal, "addMark">, last: number): Promise<void> {
  return journal.addMark(BigInt(last), REPAIR);
}

/** True if a repair has announced the database's last row, or the next ones. */
export function isUnderRepair({ last, marks }: Pick<JournalPage, "last" | "marks">): boolean {
  return marks.some((mark) => mark >= last && mark <= last + ANNOUNCED_ROWS_MAX);
}
