// Writes without pause on several connections and records every acknowledged write. Used to check after a
// crash or disk error that nothing was lost.

import { check } from "../case.ts";
import { callOnce } from "./closed-loop.ts";
import { Connection, type Target } from "./connection.ts";
import { fieldOf, fieldsOf } from "./protobuf.ts";
import { paths, put, range } from "./requests.ts";

const connections = 4;
const clientsPerConnection = 8;
const hotKeys = 50;
export const prefix = "crash/";

export interface Acked {
  readonly key: string;
  readonly value: string;
  readonly revision: number;
}

/** All acknowledged writes: the newest one of each key, and the revisions that were used. */
export class Ledger {
  readonly newest = new Map<string, Acked>();
  readonly #given = new Map<number, string>();
  acknowledged = 0;
  /** The write with the highest revision. No other acknowledged write follows it in the log. */
  last: Acked | undefined;

  get highest(): number {
    return this.last?.revision ?? 0;
  }

  record(acked: Acked): void {
    const before = this.#given.get(acked.revision);
    if (before !== undefined)
      throw new Error(`revision ${acked.revision} was given to ${before} and to ${acked.value}`);
    this.#given.set(acked.revision, acked.value);
    this.acknowledged++;
    if (acked.revision > this.highest) this.last = acked;
    const known = this.newest.get(acked.key);
    if (known === undefined || known.revision < acked.revision) this.newest.set(acked.key, acked);
  }
}

/** Writes until the connections break. Every value is unique, so that it can be found in the files. */
export async function load(
  target: Target,
  round: number,
  ledger: Ledger,
  sent: Set<string>,
  broken: { error?: Error },
): Promise<() => void> {
  const open: Connection[] = [];
  let next = 0;
  for (let i = 0; i < connections; i++) {
    const connection = await Connection.open(target);
    open.push(connection);
    const write = (): void => {
      const n = next++;
      const key = n % 3 === 0 ? `${prefix}hot/${n % hotKeys}` : `${prefix}${round}/${n}`;
      const value = `<${round}.${n}>${"x".repeat((n * 37) % (n % 5 === 0 ? 3_000 : 400))}`;
      sent.add(value);
      let revision = 0;
      const call = {
        onMessage: (body: Buffer): void => {
          revision = fieldOf(fieldOf(body, 1)!.bytes, 3)!.number;
        },
        onEnd: (failure: string | undefined): void => {
          if (failure !== undefined) return;
          try {
            ledger.record({ key, value, revision });
          } catch (error) {
            broken.error ??= error as Error;
            return;
          }
          sent.delete(value);
          write();
        },
      };
      connection.unary(paths.put, put(Buffer.from(key), Buffer.from(value)), call, true);
    };
    for (let c = 0; c < clientsPerConnection; c++) write();
  }
  return () => {
    for (const connection of open) connection.close();
  };
}

export interface Read {
  readonly value: string;
  readonly revision: number;
}

export async function readAll(
  target: Target,
  from: string,
  to: string,
): Promise<{ revision: number; keys: Map<string, Read> }> {
  const reply = await callOnce(target, paths.range, range(Buffer.from(from), { end: Buffer.from(to) }));
  const keys = new Map<string, Read>();
  let revision = 0;
  for (const { field, bytes } of fieldsOf(reply)) {
    if (field === 1) revision = fieldOf(bytes, 3)?.number ?? 0;
    if (field !== 2) continue;
    const key = fieldOf(bytes, 1)!.bytes.toString();
    keys.set(key, { value: fieldOf(bytes, 5)?.bytes.toString() ?? "", revision: fieldOf(bytes, 3)!.number });
  }
  return { revision, keys };
}

export function verify(
  ledger: Ledger,
  seen: { revision: number; keys: Map<string, Read> },
  inScope: (key: string) => boolean,
): void {
  check(
    seen.revision >= ledger.highest,
    `the store is at revision ${seen.revision}, but ${ledger.highest} was acknowledged`,
  );
  for (const [key, acked] of ledger.newest) {
    if (!inScope(key)) continue;
    const read = seen.keys.get(key);
    if (read === undefined) throw new Error(`${key} is lost, acknowledged at revision ${acked.revision}`);
    if (read.revision === acked.revision && read.value !== acked.value)
      throw new Error(`${key} has a different value at revision ${acked.revision}`);
    if (read.revision < acked.revision)
      throw new Error(
        `${key} is at revision ${read.revision}; the acknowledged revision is ${acked.revision}`,
      );
  }
  const owners = new Map<number, string>();
  for (const [key, { revision }] of seen.keys) {
    const other = owners.get(revision);
    if (other !== undefined) throw new Error(`revision ${revision} belongs to ${other} and to ${key}`);
    owners.set(revision, key);
  }
}
