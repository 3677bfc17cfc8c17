// What a fault consists of, the rig that it needs, and what a seed draws for one trial of it.
import { SeededRandom } from "../../src/sim/random.ts";
import type { Remedy, Terminal } from "../../test/framework/literal-operator.ts";
import type { Node as Machine } from "../../test/framework/machines/installation/node.ts";
import type { Installation } from "../../test/framework/nodes/installations.ts";
import type { BrokenCluster } from "./repair.ts";
import type { Injected, Key, Truth, Truths } from "./truth.ts";

export type Fault<S extends Scene = Scene> = {
  /** Recorded observations refer to it. */
  readonly name: string;
  readonly rig: Rig<S>;
  readonly needs?: Needs;
  /** Returns undefined for a healthy control. */
  inject(scene: S): Promise<Omit<Injected, "kind" | "member"> | undefined>;
  /** Lets the fault last until its member has restarted. A fault that has this is tried old too, and in company. */
  age?(scene: S): Promise<unknown>;
  /** What the operator does for a step in words. */
  undo?(scene: S): Remedy;
  /** For a fault under which the cluster may work: whether it counts as repaired although `undo` has not run. */
  readonly isBypassed?: { of(scene: S): boolean | Promise<boolean> }["of"] | "never";
  /** Only the report is judged. */
  readonly hasNoRepair?: boolean;
  /** The key depends on the repair, so `--no-repair` does not apply. */
  readonly needsRepair?: boolean;
  /** The keys of which no intact copy is left. */
  readonly destroyed?: string;
  /** The user's command that fails, which is passed to the doctor. */
  readonly complaint?: string;
  /** Removes what the repair has left of the fault. The doctor must then find nothing. */
  cure?(scene: S, wasRepaired: boolean): Promise<unknown>;
  key(truth: Truth, injected: Injected): Key;
};

export type Needs = {
  /** The number of members, if the fault depends on it. */
  readonly size?: number;
  /** Of real nodes. The fault is tried on each. */
  readonly installations?: readonly Installation[];
  /** "sometimes": in a third of the trials in which the fault is fresh and alone. */
  readonly apiServer?: "always" | "sometimes";
  /** The fault takes all CPUs, so no other trial may run at the same time. */
  readonly isHeavy?: boolean;
  /**
   * A fault of the runbook: each member has a volume of its own, the doctor runs on the sick machine and on a sound one,
   * and its observations are recorded.
   */
  readonly isCommon?: boolean;
  /** Nobody writes while the doctor runs. `isDrawn` is true in a third of the seeds. */
  isIdle?(trial: Omit<Trial, "isIdle">, isDrawn: boolean): boolean;
  /** The size of the sick member's volume. */
  volume?(trial: Trial): string | undefined;
  /** Runs on each machine before its member first starts. */
  prepare?(machine: Machine, isSick: boolean, trial: Trial): unknown;
};

/** One kind of machines. */
export type Rig<S extends Scene> = {
  /** The installation, in words. */
  describe(trial: Trial): string;
  /** Checks the host, and builds or downloads programs. */
  prepare(trial: Trial): Promise<unknown>;
  /** Runs `play` on a healthy cluster. */
  run<R>(trial: Trial, play: (scene: S) => Promise<R>, job: number): Promise<R>;
};

export type Witnessed = Pick<Truth, "clients" | "hasClientFailed">;

/** A running cluster, as the trial and the faults see it. */
export type Scene = Pick<BrokenCluster, "works" | "missingKeys" | "settleMillis"> & {
  readonly trial: Trial;
  /** The member that gets the fault. */
  readonly member: string;
  /** The same cluster, for the second fault. */
  readonly companion?: Scene;
  readonly ofInstallation?: Truths;
  /** The machines that are switched on. The doctor runs on the first ones, one for each of `trial.asked`. */
  terminals(): readonly Terminal[];
  /** Runs `ask` when the fault has had its effect, and says what independent clients have seen meanwhile. */
  witness?(ask: () => Promise<unknown>): Promise<Witnessed>;
  /** Whether no member serves the data of another history. */
  servesOwnData?(): Promise<boolean>;
};

export const ROLES = ["sick", "other", "sound"] as const;
export type Role = (typeof ROLES)[number];

/** What `--list` prints. The seeds go through all kinds in turn. */
export type Kind = {
  readonly table: string;
  readonly fault: Fault;
  readonly server: Truth["server"];
  readonly installation?: Installation;
  readonly age: Truth["age"];
  /** A second fault, on the other machine. */
  readonly company?: Fault | undefined;
};

export type Draw = {
  /** From 0, clearly noticeable, to 1, severe. */
  readonly degree: number;
  /** For a fault that has two forms. */
  readonly isFirstForm: boolean;
};

export type Trial = Kind & {
  readonly seed: number;
  readonly size: number;
  /** The index of the sick machine. The other one and the sound one follow it. */
  readonly sickAt: number;
  readonly leader: Role;
  /** Where the doctor runs. The repair begins on the first. */
  readonly asked: readonly Role[];
  readonly apiServerOn: Role | undefined;
  /** Of the fault, and of its company. */
  readonly draws: readonly [Draw, Draw];
  readonly isIdle: boolean;
};

/** `round` counts how often the seeds have gone through all kinds. */
export function drawTrial(kind: Kind, seed: number, round: number, members: number): Trial {
  const { fault, age, company } = kind;
  const { size = members, apiServer, isCommon, isIdle } = fault.needs ?? {};
  const random = new SeededRandom(seed);
  const asked: Role[] = random.once(3) ? ["sick", "sound"] : ["sound", "sick"];
  const mayHaveApiServer = apiServer === "sometimes" && age === "fresh" && company === undefined;
  // The forms alternate, so that one round has both at each age, and two rounds have both in each kind.
  const isFirstForm = (round + Number(company?.name === "down") + Number(age === "fresh")) % 2 === 0;
  const trial = {
    ...{ ...kind, seed, size },
    sickAt: random.below(size),
    leader: random.pick<Role>(["sick", ...ROLES]),
    asked: asked.slice(0, isCommon ? 2 : 1),
    apiServerOn:
      apiServer === "always" || (mayHaveApiServer && random.once(3)) ? random.pick(ROLES) : undefined,
    draws: [
      { degree: random.fraction(), isFirstForm },
      { degree: random.fraction(), isFirstForm: random.once(2) },
    ] as const,
  };
  return { ...trial, isIdle: isIdle?.(trial, random.once(3)) ?? false };
}

/** A whole number on a logarithmic scale. */
export function scale({ degree }: Draw, noticeable: number, severe: number): number {
  return Math.round(noticeable * (severe / noticeable) ** degree);
}
