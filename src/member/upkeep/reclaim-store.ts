// Adapts the revision store to the log's reclaim: a cursor over the rows of given files, and the relocation
// of values.

import type { FileNumber, Slot, SlotList } from "../../core/mvcc/contract.ts";
import { newSlotList } from "../../core/mvcc/slot-list.ts";
import type { Store } from "../../core/mvcc/store.ts";
import type { ReclaimCursor, ReclaimStore } from "../../storage/log/contract.ts";

export function reclaimStore(store: Store): ReclaimStore {
  return {
    get files(): readonly FileNumber[] {
      return store.files;
    },
    liveBytesOf: (file) => store.liveBytesOf(file),
    rowsInFiles: (files) => new RowsInFiles(store, files),
    get relocatable(): boolean {
      return !store.checkpointing;
    },
    relocate: (relocation) => {
      store.relocate(relocation);
    },
  };
}

class RowsInFiles implements ReclaimCursor {
  readonly #store: Store;
  readonly #files: ReadonlySet<FileNumber>;
  readonly #rows: SlotList = newSlotList();
  #from: Uint8Array | undefined = undefined;
  #ended = false;

  constructor(store: Store, files: ReadonlySet<FileNumber>) {
    this.#store = store;
    this.#files = files;
  }

  next(max: number, visit: Parameters<ReclaimCursor["next"]>[1]): boolean {
    if (this.#ended) return false;
    const store = this.#store;
    this.#rows.length = 0;
    this.#from = store.rowsInFiles(this.#files, this.#from, max, this.#rows);
    this.#ended = this.#from === undefined;
    for (let i = 0; i < this.#rows.length; i++) {
      const slot = this.#rows.slots[i]! as Slot;
      visit(
        store.mainOf(slot),
        store.subOf(slot),
        store.fileOf(slot),
        store.offsetOf(slot),
        store.valueLengthOf(slot),
      );
    }
    return !this.#ended;
  }
}
