// A model of a cluster's keys: the list of all events. The tools' tests compare their results with it, so it must
// never use the tools' own code.
import { errors } from "../../../base/errors.ts";
import { RpcError } from "../../../client/errors.ts";
import type { GetOptions } from "../../../client/services/kv.ts";
import { createKeyValue, type Event, EventType, type KeyValue } from "../../../wire/generated/mvccpb.ts";

/** A change without a value is a deletion. */
export type Change = { readonly key: string; readonly value?: string; readonly lease?: bigint };

export function rpcError({ code, message }: { readonly code: number; readonly message: string }): RpcError {
  return new RpcError(code, message);
}

export class History {
  /** In the order in which they happened. */
  events: Event[] = [];
  revision = 1;
  compacted = 0;

  /** Makes one revision, and returns it. Each key may occur once. */
  write(...changes: readonly Change[]): number {
    const keys = this.keysAt(this.revision);
    const modRevision = ++this.revision;
    for (const { key, value, lease = 0n } of changes) {
      const { createRevision = modRevision, version = 0 } = keys.get(key) ?? {};
      const named = { ...createKeyValue(), key: Buffer.from(key), modRevision };
      const [type, kv] =
        value === undefined
          ? [EventType.DELETE, named]
          : [
              EventType.PUT,
              { ...named, value: Buffer.from(value), createRevision, version: version + 1, lease },
            ];
      this.events.push({ type, kv, prevKv: undefined });
    }
    return modRevision;
  }

  keysAt(revision: number): Map<string, KeyValue> {
    const keys = new Map<string, KeyValue>();
    for (const { type, kv } of this.between(1, revision)) {
      if (type === EventType.DELETE) keys.delete(`${kv!.key}`);
      else keys.set(`${kv!.key}`, kv!);
    }
    return keys;
  }

  between(first: number, last: number): Event[] {
    return this.events.filter(({ kv }) => kv!.modRevision >= first && kv!.modRevision <= last);
  }

  /** The history as it was at a revision. */
  copy(revision = this.revision): History {
    const compacted = Math.min(this.compacted, revision);
    return Object.assign(new History(), { events: this.between(1, revision), revision, compacted });
  }

  /** Answers a read of all keys, which is the only range that the tools compare. */
  range({ revision: wanted }: GetOptions = {}): { kvs: KeyValue[]; count: number; more: boolean } {
    const revision = this.readable(wanted);
    const kvs = [...this.keysAt(revision).values()];
    return { kvs, count: kvs.length, more: false };
  }

  /** Returns the revision that a request means, or throws etcd's error. */
  readable(wanted = 0): number {
    if (wanted > this.revision) throw rpcError(errors.futureRevision);
    if (wanted > 0 && wanted < this.compacted) throw rpcError(errors.compacted);
    return wanted || this.revision;
  }
}
