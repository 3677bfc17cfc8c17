// The queue of large responses that wait to be encoded while unread ones fill their memory (decision 048). They take turns
// in order, or those that are encoded at once would starve the others. Only clients make room, by reading or by being
// disconnected, so nothing that waits here can hold up what it waits for.
import type { HeldMemory } from "../../base/held-memory.ts";
import type { Clock } from "../../ports/clock.ts";

export type RoomWaiter = {
  /** About how much it will encode. */
  readonly bytes: number;
  /** If it has ended, the waiter is still woken in its turn, but takes no room. */
  readonly call?: { readonly done: boolean };
  /** Called once. The waiter may then encode its bytes without asking again. */
  wake(): void;
};

export class ResponseRoom {
  readonly #clock: Pick<Clock, "endOfTurn">;
  readonly #memory: HeldMemory;
  /** At most one for each call, and one for the watchers. A sweep that finds no room closes the slowest readers. */
  readonly #waiting = new Set<RoomWaiter>();
  /** What the waiters of the last turn may not have encoded yet. */
  #promisedBytes = 0;
  #isScheduled = false;

  constructor(clock: Pick<Clock, "endOfTurn">, memory: HeldMemory) {
    this.#clock = clock;
    this.#memory = memory;
    memory.onRoom = () => this.#schedule();
  }

  /** Call instead of encoding, if the memory's `hasRoom` is false. */
  wait(waiter: RoomWaiter): void {
    this.#waiting.add(waiter);
    this.#memory.waitingResponses = this.#waiting.size;
    this.#memory.wakeIfRoom();
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#clock.endOfTurn(() => this.#serve());
  }

  #serve(): void {
    const memory = this.#memory;
    let freeBytes = memory.limits.responseBytesMax - memory.responses - this.#promisedBytes;
    this.#isScheduled = false;
    this.#promisedBytes = 0;
    for (const waiter of [...this.#waiting]) {
      if (freeBytes < 0) break;
      const bytes = waiter.call?.done === true ? 0 : waiter.bytes;
      freeBytes -= bytes;
      this.#promisedBytes += bytes;
      this.#waiting.delete(waiter);
      memory.waitingResponses = this.#waiting.size;
      memory.sweepsWithoutRoom = 0;
      waiter.wake();
    }
    memory.wakeIfRoom();
  }
}
