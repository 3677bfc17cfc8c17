// A first-in, first-out queue whose operations take constant time on average. Use it wherever thousands of items can
// wait: `Array.prototype.shift` copies a long array each time, so emptying one takes quadratic time.

/** A shorter array is not worth copying. */
const COMPACTED_LENGTH_MIN = 64;

export class Fifo<T> {
  #items: (T | undefined)[] = [];
  /** The number of slots at the front whose items have left. */
  #head = 0;

  get length(): number {
    return this.#items.length - this.#head;
  }

  get first(): T | undefined {
    return this.length === 0 ? undefined : this.#items[this.#head];
  }

  get last(): T | undefined {
    return this.#items.at(-1);
  }

  push(item: T): void {
    this.#items.push(item);
  }

  shift(): T | undefined {
    const items = this.#items;
    const item = this.first;
    if (this.length <= 1) {
      // Unlike setting the length, this keeps the storage of a queue that rarely has more than one item.
      if (this.#head === 0) items.pop();
      else this.#items = [];
      this.#head = 0;
      return item;
    }
    items[this.#head++] = undefined;
    if (this.#head >= COMPACTED_LENGTH_MIN && 2 * this.#head >= items.length) {
      this.#items = items.slice(this.#head);
      this.#head = 0;
    }
    return item;
  }
}
