// Checks after every event that the state of a member depends only on its applied index, whether it has got there by
// applying entries, by a restart or by a snapshot. It compares a summary; the hashes at the end compare the values.
import type { Replica } from "../../member/replica.ts";
import type { History } from "../history.ts";
import type { Machine } from "../machine.ts";

type State = Pick<Replica, "applyContext" | "lessor" | "store">;

export class SameStateCheck {
  readonly #history: Pick<History, "violation">;
  readonly #states = new Map<number, { readonly summary: string; readonly by: string }>();
  /** The applied index of each machine after the last event; undefined while it is off. */
  readonly #applied: (number | undefined)[] = [];

  constructor(history: Pick<History, "violation">) {
    this.#history = history;
  }

  look(machines: readonly Machine[]): void {
    for (let i = 0; i < machines.length; i++) {
      const machine = machines[i]!;
      const replica = machine.memberIfAny?.replica;
      const index = replica?.engine.appliedIndex;
      if (index === this.#applied[i]) continue;
      this.#applied[i] = index;
      if (replica === undefined || !index || replica.stopped) continue;
      const [summary, by] = [summaryOf(replica), machine.memberOptions.name];
      const known = this.#states.get(index);
      if (known === undefined) this.#states.set(index, { summary, by });
      else if (known.summary !== summary)
        this.#history.violation(
          `at entry ${index}, ${known.by} had ${known.summary}, but ${by} has ${summary}`,
        );
    }
  }
}

function summaryOf({ store, lessor, applyContext: { alarms } }: State): string {
  let leases = "";
  for (const { id, ttl, keys } of lessor.unsortedLeases().sort((a, b) => (a.id < b.id ? -1 : 1)))
    leases += ` ${id}:${ttl}s:${keys.size}`;
  const alarm = alarms.stopsWrites ? ", an alarm" : "";
  return `revision ${store.currentRevision}, compacted ${store.compactedRevision}${alarm}, leases [${leases} ]`;
}
