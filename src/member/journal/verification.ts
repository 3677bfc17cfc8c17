// Decides how far a replica may trust a peer's message (docs/design/journal.md). A message is verified if this replica's
// database has the sender's mark, and the message names this process's mark. Nothing from a replica on a copy of the
// database may ever count as verified.
import { EntryType } from "../../storage/log/contract.ts";
import type { Marks } from "./marks.ts";
import { type Envelope, type JournalMessage, shortMark } from "./messages.ts";
import { isRegistryChange } from "./registry.ts";
import type { Row } from "./row.ts";

export type Accepted =
  | JournalMessage
  /** The position of an unverified replica that cannot read its database. It may cause a wait, but never an alarm. */
  | { readonly kind: "claim"; readonly seq: number }
  /** A row from a known leader that has not admitted this process. It is evidence (split-brain.ts), and is never applied. */
  | { readonly kind: "overheard row"; readonly row: Row };

/** Returns what the engine may act on, or undefined if it must ignore the message. */
export function verify(envelope: Envelope, generation: number, marks: Marks): Accepted | undefined {
  if (envelope.generation !== generation) return undefined;
  const { from, mark, receiverMark, message } = envelope;
  const isKnown = marks.knows(from, mark);
  // A copy of the database has the marks of the original's replicas, so it is not enough to know the sender.
  const isVerified = isKnown && receiverMark === shortMark(marks.own);
  switch (message.kind) {
    case "question":
      // A blind replica cannot tell a copy from a promoted standby that lacks its rows. A copy that waits does less harm
      // than a standby that forks.
      return isKnown || (marks.isBlind && !marks.isRejected(mark)) ? message : undefined;
    case "position":
      if (isVerified) return message;
      return message.isBlind ? { kind: "claim", seq: message.position?.seq ?? 0 } : undefined;
    case "registration":
      // A new replica has not heard from the leader yet, so it cannot name the leader's mark.
      return isKnown && isRegistryChange(message.proposal) ? message : undefined;
    case "proposals":
      if (!isVerified) return undefined;
      return {
        kind: "proposals",
        proposals: message.proposals.filter(
          (each) => each.type === EntryType.Normal || isRegistryChange(each),
        ),
      };
    case "row":
      if (isVerified) return message;
      return isKnown ? { kind: "overheard row", row: message.row } : undefined;
    case "read":
    case "read response":
      return isVerified ? message : undefined;
  }
}
