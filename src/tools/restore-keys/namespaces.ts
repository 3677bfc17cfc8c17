// Finds where the deletion of each Kubernetes namespace began. Each has its own restore point: an earlier one would bring
// back old secrets and revoked permissions.
import { BackupError } from "../backup/errors.ts";
import type { Change } from "./changes.ts";
import { metadataOf } from "./kubernetes.ts";

export class NamespaceDeletions {
  /** The revision at which the latest deletion began, by the namespace's key. */
  readonly began = new Map<string, number>();
  /** The namespaces that are Terminating or gone after the last change. */
  readonly deleting = new Set<string>();
  readonly #namespaces: ReadonlySet<string>;
  readonly #advice: string;

  constructor(namespaces: readonly string[], advice: string) {
    this.#namespaces = new Set(namespaces);
    this.#advice = advice;
  }

  add({ key, kv, revision, isDeletion }: Change): void {
    if (!this.#namespaces.has(key)) return;
    const isDeleting = isDeletion || metadataOf(kv.value)?.isTerminating;
    if (isDeleting === undefined)
      throw new BackupError(`${key} is encrypted or in an unknown format; ${this.#advice}`);
    if (isDeleting && !this.deleting.has(key)) this.began.set(key, revision);
    if (isDeleting) this.deleting.add(key);
    else this.deleting.delete(key);
  }
}
