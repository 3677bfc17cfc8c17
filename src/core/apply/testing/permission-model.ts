// A model of authorization that shares no code with the real one. It tests a range key by key, at every key where a
// permission can begin or end. It also generates txns whose verdict depends on a single position.
import { latin1FromBytes } from "../../../base/bytes.ts";
import type { SeededRandom } from "../../../sim/random.ts";
import { type Permission, PermissionType } from "../../../wire/generated/authpb.ts";
import type { Compare, TxnRequest } from "../../../wire/generated/etcdserverpb.ts";
import {
  isWithin,
  KEYS,
  type Operation,
  randomCompare,
  randomOperation,
  randomRange,
  randomSpan,
  type Span,
  spanOf,
} from "./random-requests.ts";

const BOUNDS = ["\0", ...KEYS.flatMap((key) => [key, `${key}\0`])];
const DEPTH_MAX = 3;

/** A part of a txn, or a request by itself. */
export type Part = Operation | { readonly case: "compare"; readonly value: Compare };

function contains({ key, rangeEnd }: Span, bound: string): boolean {
  return isWithin(bound, latin1FromBytes(key), latin1FromBytes(rangeEnd));
}

export function randomPermission(random: SeededRandom): Permission {
  return { ...randomSpan(random), permType: random.below(3) };
}

/** The rights of one user. */
export class Rights {
  readonly #permissions: readonly Permission[] | "root";
  readonly #keysOf: (lease: bigint) => Iterable<string>;

  constructor(permissions: readonly Permission[] | "root", keysOf: (lease: bigint) => Iterable<string>) {
    this.#permissions = permissions;
    this.#keysOf = keysOf;
  }

  may(how: "READ" | "WRITE", span: Span): boolean {
    if (this.#permissions === "root") return true;
    const types: number[] = [PermissionType[how], PermissionType.READWRITE];
    const granted = this.#permissions.filter(({ permType }) => types.includes(permType));
    return BOUNDS.every((bound) => !contains(span, bound) || granted.some((each) => contains(each, bound)));
  }

  mayUseLease(how: "READ" | "WRITE", lease: bigint): boolean {
    return [...this.#keysOf(lease)].every((key) => this.may(how, spanOf(key)));
  }

  permits(part: Part): boolean {
    switch (part.case) {
      case "compare":
      case "requestRange":
        return this.may("READ", part.value);
      case "requestDeleteRange":
        return this.may("WRITE", part.value) && (!part.value.prevKv || this.may("READ", part.value));
      case "requestPut": {
        const { key, prevKv, lease } = part.value;
        const span = spanOf(latin1FromBytes(key));
        return (
          this.may("WRITE", span) && (!prevKv || this.may("READ", span)) && this.mayUseLease("WRITE", lease)
        );
      }
      case "requestTxn": {
        const { compare, success, failure } = part.value;
        return (
          compare.every((value) => this.permits({ case: "compare", value })) &&
          [...success, ...failure].every(({ request }) => this.permits(request!))
        );
      }
    }
  }

  /** A tree of permitted compares and ranges, with one arbitrary part at an arbitrary position. */
  randomTxn(random: SeededRandom): TxnRequest {
    const txns: TxnRequest[] = [];
    const add = (part: Part, to: TxnRequest): void => {
      const branch = random.pick([to.success, to.failure]);
      if (part.case === "compare") to.compare.splice(random.below(to.compare.length + 1), 0, part.value);
      else branch.splice(random.below(branch.length + 1), 0, { request: part });
    };
    const compare = (): Part => ({ case: "compare", value: randomCompare(random) });
    for (let count = random.between(1, 1 + DEPTH_MAX); count > 0; count--) {
      const value: TxnRequest = { compare: [], success: [], failure: [] };
      if (txns.length > 0) add({ case: "requestTxn", value }, random.pick(txns));
      txns.push(value);
    }
    for (let count = random.below(10); count > 0; count--) {
      const part: Part = random.once(2) ? compare() : { case: "requestRange", value: randomRange(random) };
      if (this.permits(part)) add(part, random.pick(txns));
    }
    add(random.once(4) ? compare() : randomOperation(random), random.pick(txns));
    return txns[0]!;
  }
}
