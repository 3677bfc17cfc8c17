// A doubly linked list whose nodes belong to its user, so that any of them is removed in constant time and without a
// lookup. An iteration visits the nodes that are added meanwhile, and skips those that are removed.

export type Linked<Node> = {
  /** A removed node keeps this field, so that an iteration finds its way back into the list. */
  older: Node | undefined;
  newer: Node | undefined;
  isRemoved: boolean;
};

export class LinkedList<Node extends Linked<Node>> {
  #oldest: Node | undefined = undefined;
  #newest: Node | undefined = undefined;

  get first(): Node | undefined {
    return this.#oldest;
  }

  get last(): Node | undefined {
    return this.#newest;
  }

  /** The node must be new. */
  push(node: Node): void {
    node.older = this.#newest;
    if (node.older === undefined) this.#oldest = node;
    else node.older.newer = node;
    this.#newest = node;
  }

  /** The node must be in this list. */
  remove(node: Node): void {
    const { older, newer } = node;
    if (older === undefined) this.#oldest = newer;
    else older.newer = newer;
    if (newer === undefined) this.#newest = older;
    else newer.older = older;
    node.newer = undefined;
    node.isRemoved = true;
  }

  /** The next node, also if this one has been removed. */
  after(node: Node): Node | undefined {
    let kept: Node | undefined = node;
    while (kept?.isRemoved === true) kept = kept.older;
    return kept === undefined ? this.#oldest : kept.newer;
  }
}
