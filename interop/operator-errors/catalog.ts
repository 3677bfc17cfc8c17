// The catalog of operator errors. Each changes one step of a procedure.
import type { Step } from "../../test/framework/machines/machine.ts";
import type { Pick } from "../../test/framework/random.ts";

/** Something that happens between two commands: a machine reboots, and its unit starts the member. */
export type Reboot = { readonly reboots: number };

export type OperatorError = {
  readonly name: string;
  /** The keys that the operator asks for by this mistake, in place of the wanted ones. */
  readonly wanted?: string;
  appliesTo(step: Step, steps: readonly Step[], size: number): boolean;
  /** Returns the steps to run instead of `step` and the remaining steps. */
  apply(step: Step, rest: readonly Step[], pick: Pick): (Step | Reboot)[];
};

const FLAG = / --(apply|accept-loss|(endpoints|gone|program) \S+)/g;
const always = (): boolean => true;
const hasNext = (step: Step, steps: readonly Step[]): boolean => step !== steps.at(-1);

export const OPERATOR_ERRORS: readonly OperatorError[] = [
  { name: "left out", appliesTo: (_step, steps) => steps.length > 1, apply: (_step, rest) => [...rest] },
  { name: "repeated", appliesTo: always, apply: (step, rest) => [step, step, ...rest] },
  { name: "repeated at the end", appliesTo: hasNext, apply: (step, rest) => [step, ...rest, step] },
  {
    name: "swapped with the next",
    appliesTo: hasNext,
    apply: (step, [next, ...rest]) => [next!, step, ...rest],
  },
  {
    name: "killed halfway",
    appliesTo: ({ command }) => !command.includes("--prefix"),
    apply: (step, rest, pick) => [{ ...step, killAt: pick([1, 2, 2, 3, 3, 4, 5, 6, 7, 9, 12]) }, ...rest],
  },
  {
    name: "on the wrong node",
    // Nothing can be typed on a machine that is gone. And all nodes have every loopback address, so none could refuse one.
    appliesTo: ({ command }, _steps, size) => size > 1 && !/--gone|set-address/.test(command),
    apply: (step, rest, pick) => [
      { ...step, on: (step.on + pick(step.command.includes("remove") ? [1] : [1, 2])) % 3 },
      ...rest,
    ],
  },
  {
    name: "on every node",
    appliesTo: ({ command }, _steps, size) => size > 1 && command.startsWith("cairn restore"),
    apply: (step, rest) => [...[0, 1, 2].map((on) => ({ ...step, on })), ...rest],
  },
  {
    name: "without sudo",
    appliesTo: always,
    apply: (step, rest) => [{ ...step, isUnprivileged: true }, ...rest],
  },
  {
    name: "without a flag",
    appliesTo: always,
    apply: (step, rest, pick) => [
      { ...step, command: step.command.replace(pick(step.command.match(FLAG)!), "") },
      ...rest,
    ],
  },
  {
    name: "with an older snapshot",
    wanted: "a",
    appliesTo: ({ command }) => command.includes("snapshot.db"),
    apply: (step, rest) => [{ ...step, command: step.command.replace("snapshot.db", "older.db") }, ...rest],
  },
  {
    name: "followed by the return of an old member",
    appliesTo: (_step, steps, size) =>
      size > 1 && steps.some(({ command }) => /restore|remove/.test(command)),
    apply: (step, rest, pick) => [step, { reboots: pick([1, 2, 2]) }, ...rest],
  },
  {
    name: "followed only by the Next lines",
    appliesTo: (step, steps) => hasNext(step, steps) && !step.command.includes("member stop"),
    apply: (step) => [step],
  },
];
