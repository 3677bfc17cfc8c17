// The cells of the grid, what a seed draws for one, and the truth that the judge is given.
import { SeededRandom } from "../../../src/sim/random.ts";
import { inTurn } from "../../../test/framework/campaign.ts";

const SERVERS = ["cairn", "etcd"] as const;
const FAULTS = ["full-disk", "slow-disk", "partition", "reads", "writes", "quota"] as const;
const AGES = ["fresh", "old"] as const;
const COMPANIES = ["alone", "down", "slow"] as const;

export type Kind = {
  readonly server: (typeof SERVERS)[number];
  readonly fault: (typeof FAULTS)[number] | "healthy";
  /** The last three are the states of a healthy control. */
  readonly age: (typeof AGES)[number] | "idle" | "light" | "restarted";
  /** Another member is down, or has a slow disk. */
  readonly company: (typeof COMPANIES)[number];
};

export const KINDS: readonly Kind[] = [
  ...COMPANIES.flatMap((company) =>
    AGES.flatMap((age) =>
      FAULTS.flatMap((fault) => SERVERS.map((server) => ({ server, fault, age, company }))),
    ),
  ),
  ...(["idle", "light", "restarted"] as const).flatMap((age) =>
    SERVERS.map((server) => ({ server, fault: "healthy", age, company: "alone" }) as const),
  ),
];

export type Role = "sick" | "other" | "sound";

export type Cell = Kind & {
  readonly seed: number;
  readonly name: string;
  /** The index of the sick machine. The other one and the sound one follow it. */
  readonly sickAt: number;
  /** The member that leads before the fault. */
  readonly leader: Role;
  /** Of the fault and of its company, from 0, clearly noticeable, to 1, severe. */
  readonly degrees: readonly [number, number];
  /** Chooses between the two forms of an old full disk, of a partition, and of a full quota. */
  readonly isFirstForm: boolean;
  /** The machine of a member that is down is switched off. Otherwise only its process has ended. */
  readonly isSwitchedOff: boolean;
  /** Nobody writes while the doctor runs. */
  readonly isIdle: boolean;
};

export function isOverload({ fault }: Kind): boolean {
  return fault === "reads" || fault === "writes";
}

export function needsLargeSnapshot({ fault, age, isFirstForm }: Omit<Cell, "isIdle">): boolean {
  return fault === "full-disk" && age === "old" && isFirstForm;
}

export function cellOf(seed: number, members: number): Cell {
  const kind = inTurn(KINDS, seed);
  const { server, fault, age, company } = kind;
  const random = new SeededRandom(seed);
  const round = Math.floor((seed - 1) / KINDS.length);
  const cell = {
    ...{ ...kind, seed, name: [server, fault, age, company].join("-") },
    sickAt: random.below(members),
    leader: random.pick<Role>(["sick", "sick", "other", "sound"]),
    degrees: [random.fraction(), random.fraction()] as const,
    // The forms alternate, so that one round has both at each age, and two rounds have both in each cell.
    isFirstForm: (round + COMPANIES.indexOf(company) + Number(age === "fresh")) % 2 === 0,
    isSwitchedOff: random.once(2),
  };
  // A slow disk and an overload are faults only while somebody writes.
  const mayIdle = ["full-disk", "partition", "quota"].includes(fault) && company !== "slow";
  return { ...cell, isIdle: age === "idle" || (mayIdle && (needsLargeSnapshot(cell) || random.once(3))) };
}

/** A fault as it was injected. */
export type Injected = { readonly member: string; readonly text: string } & (
  | { readonly kind: "full-disk" | "quota" }
  | { readonly kind: "slow-disk"; readonly millis: number }
  /** `isTotal`: no packet passes between the machines. Otherwise a firewall drops only those of the peer port. */
  | { readonly kind: "partition"; readonly isTotal: boolean }
  | { readonly kind: "reads" | "writes"; readonly address: string; readonly prefix: string }
  | { readonly kind: "down"; readonly isSwitchedOff: boolean }
);

/** The requests of the light client of one member while the doctor ran: writes, or reads on an idle cluster. */
export type Measured = {
  readonly succeeded: number;
  readonly failed: number;
  /** Of the requests that succeeded; 0 if there are none. */
  readonly medianMillis: number;
  readonly p90Millis: number;
};

/** All that the judge knows. Nothing in it comes from the doctor. */
export type Truth = Kind & {
  readonly seed: number;
  readonly installation: string;
  /** The member on whose machine the doctor ran. */
  readonly askedOn: string;
  readonly asked: "sick" | "sound";
  readonly leaderBefore: string;
  readonly isIdle: boolean;
  readonly injected: readonly Injected[];
  /** The members that the trial has stopped and started again. */
  readonly restarted: readonly string[];
  readonly clients: Readonly<Record<string, Measured>>;
  readonly wasHostBusy: boolean;
};
