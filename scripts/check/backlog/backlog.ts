// `npm run sim -- --backlog`: plays a seed's outage with N and with 4 N waiting clients, and checks the rules for waiting
// work (docs/limits.md). It judges by counted steps and virtual time, never by a real clock.
import { ALLOWANCES } from "../../../src/ports/time-budget.ts";
import type { Mixed } from "../../../src/sim/etcd-member.ts";
import { FULL_TURN_MILLIS, STEP_MILLIS } from "./event-loop.ts";
import { describe, drawPlan, type Plan } from "./plan.ts";
import { type Recovery, recover } from "./recovery.ts";
import { WAITERS } from "./waiters.ts";

const WORK_GROWTH_MAX = 5;
/** Halfway between linear and quadratic growth. One place shows it long before the total does. */
const PLACE_GROWTH_MAX = 8;
/** Below this many steps per client, a place may grow faster, as a queue does that the smaller crowd hardly fills. */
const PLACE_STEPS_PER_CLIENT = 50;
const TURN_GROWTH_MAX = 1.5;
/** Only a part of a crowd has a proposal under way at one time. This many clients fill a row of the journal. */
const CLIENTS_FOR_FULL_ROW = 4 * ALLOWANCES.journalProposals.sliceItems;
const CONNECTIONS_MAX = 256;
const BYSTANDER_MILLIS_MAX = 2000;
/** Enough to remove a waiter from its queue, and too little to read a key and respond. */
const STEPS_PER_DEPARTED_CLIENT = 50;

type Log = (line: string) => void;

export type BacklogResult = {
  readonly plan: Plan;
  readonly violations: string[];
  /** The plan and its figures in one line. */
  readonly summary: string;
};

export async function simulateBacklog(seed: number, mixed: Mixed, log?: Log): Promise<BacklogResult> {
  const plan = drawPlan(seed, mixed);
  const small = await recover(plan, plan.clients, log);
  const large = await recover(plan, 4 * plan.clients, log);
  const broken = [
    ...(await judgeGrowth(plan, small, large, log)),
    ...(await judgeTurns(plan, small, large, log)),
    ...judgeDeparted(plan, small, large),
    ...judge(large),
    ...judge(small),
  ];
  const both = (figure: (recovery: Recovery) => number): string =>
    `${Math.round(figure(small))} and ${Math.round(figure(large))}`;
  const figures = [
    `${both(({ steps }) => steps)} steps`,
    `longest turn ${both(turnMillis)} ms`,
    `bystander ${both(({ bystanderMillis }) => bystanderMillis)} ms`,
    `${both(({ connectionsMax }) => connectionsMax)} connections`,
  ];
  return {
    plan,
    violations: broken.length === 0 ? [] : [[describe(plan), ...broken].join("\n    ")],
    summary: `${describe(plan)}: ${figures.join(", ")}`,
  };
}

const turnMillis = ({ longestTurnSteps }: Recovery): number => Math.round(longestTurnSteps * STEP_MILLIS);

/** Leaves out the helpers that all code uses, which would hide their callers. */
function busiest({ longestTurnPlaces }: Recovery): string {
  const places = [...longestTurnPlaces].filter(([place]) => !/ in (base|wire)\//.test(place));
  const names = places.sort(([, a], [, b]) => b - a).map(([place]) => place);
  return `most steps are in ${names.slice(0, 8).join(", ")}`;
}

function* judge({ clients, failures, bystanderMillis, connectionsMax }: Recovery): Generator<string> {
  for (const [reason, count] of failures) yield `${count} of ${clients} clients: ${reason}`;
  if (bystanderMillis > BYSTANDER_MILLIS_MAX)
    yield `beside ${clients} clients, a write and a read take ${Math.round(bystanderMillis)} ms under a leader`;
  if (connectionsMax > CONNECTIONS_MAX)
    yield `for ${clients} clients, a member opens ${connectionsMax} peer connections at once`;
}

type Cost = { readonly name: string; readonly growthMax: number; stepsOf(run: Recovery): number };

/**
 * A cost per client may grow up to a bound: that of a search until its leaf is full, that of a crowd until one batch before
 * the outage no longer serves much of it, and that of departed clients until their cancellations are several turns behind
 * their requests. Such a rise can extend beyond 4 N, so a cost fails only if it keeps its rate with 8 N and with 16 N.
 */
async function judgeGrowth(plan: Plan, small: Recovery, large: Recovery, log?: Log): Promise<string[]> {
  const runs = [small, large];
  let suspects = fastGrowing(small, large);
  for (const factor of [8, 16]) {
    if (suspects.length === 0) break;
    const half = runs.at(-1)!;
    const run = await recover(plan, factor * plan.clients, log);
    runs.push(run);
    suspects = suspects.filter(
      ({ growthMax, stepsOf }) => stepsOf(run) > Math.sqrt(growthMax) * stepsOf(half),
    );
  }
  return suspects.map(({ name, stepsOf }) => {
    const figures = runs.map((run) => `${Math.round(stepsOf(run))} steps for ${run.clients} clients`);
    return `${name} grows too fast: ${figures.join(", ")}`;
  });
}

function fastGrowing(small: Recovery, large: Recovery): Cost[] {
  const costs: Cost[] = [{ name: "the work", growthMax: WORK_GROWTH_MAX, stepsOf: ({ steps }) => steps }];
  for (const [name, steps] of large.stepsByPlace) {
    const stepsOf = (run: Recovery): number => run.stepsByPlace.get(name) ?? 0;
    // Code that only the larger run reaches, such as that for a second log segment, counts in the total alone.
    if (stepsOf(small) > 0 && steps > PLACE_STEPS_PER_CLIENT * large.clients)
      costs.push({ name, growthMax: PLACE_GROWTH_MAX, stepsOf });
  }
  return costs.filter(({ growthMax, stepsOf }) => stepsOf(large) > growthMax * stepsOf(small));
}

const turnGrows = (small: Recovery, large: Recovery): boolean =>
  turnMillis(large) > Math.max(FULL_TURN_MILLIS, TURN_GROWTH_MAX * turnMillis(small));

/** A row of the journal is applied as a whole, so there a turn must stop growing only when the rows are full. */
async function judgeTurns(plan: Plan, small: Recovery, large: Recovery, log?: Log): Promise<string[]> {
  if (plan.journal && turnGrows(small, large)) {
    small = await recover(plan, CLIENTS_FOR_FULL_ROW, log);
    large = await recover(plan, 2 * CLIENTS_FOR_FULL_ROW, log);
  }
  if (!turnGrows(small, large)) return [];
  const [from, to] = [small, large].map((run) => `${turnMillis(run)} ms for ${run.clients} clients`);
  return [`the longest turn grows from ${from} to ${to}; ${busiest(large)}`];
}

function* judgeDeparted(plan: Plan, small: Recovery, large: Recovery): Generator<string> {
  if (small.stepsForNobody === undefined || large.stepsForNobody === undefined) return;
  const perClient = (large.stepsForNobody - small.stepsForNobody) / (large.clients - small.clients);
  if (plan.kinds.every((kind) => WAITERS[kind].onlyReads) && perClient > STEPS_PER_DEPARTED_CLIENT)
    yield `each client that has left still costs ${Math.round(perClient)} steps`;
}
