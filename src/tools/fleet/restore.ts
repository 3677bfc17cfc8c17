// `cairn restore --ssh`: stops the members, restores the first host, and joins the others to it. When it is run again it
// must never restore a second time, which would give up the writes made since.

import { parseTime } from "../../cli/time.ts";
import { argv, commandOn, flagOf, type Next, type Words, withFlags } from "../host/command.ts";
import { type Plan, type Print, Refusal, runPlan, type Step } from "../host/procedure/plan.ts";
import { UNCHANGED } from "../host/procedure/procedure.ts";
import { apply, type Driver, healthSteps, relay, withDriver } from "./driver.ts";
import type { Answer, Host } from "./host.ts";
import { readinessProblem } from "./readiness.ts";
import {
  isRestoredFrom,
  type Node,
  nodesOf,
  printCopies,
  type Restoring,
  requireWholeCluster,
  restoredElsewhere,
} from "./restore-hosts.ts";
import { consentFlags, firstLoss, laterLoss, ownRevision } from "./restore-loss.ts";
import { Stops } from "./stops.ts";
import { storeHostFirst } from "./store-host.ts";

export const restoreCommand = withDriver(restoreFleet);

export async function restoreFleet(given: Driver): Promise<void> {
  const driver = { ...given, hosts: await storeHostFirst(given) };
  const [nodes, source] = await Promise.all([nodesOf(driver), sourceOn(driver, driver.hosts[0]!)]);
  await restore(driver, nodes as [Node, ...Node[]], source);
}

/** The host's command, without any consent. With --accept-loss, a repeated restore could count as a new decision. */
async function sourceOn(
  { invocation: { args, flags }, flagsBut, print }: Driver,
  host: Host,
): Promise<Words> {
  const file = args[0] === undefined ? [] : argv`${await host.lend(args[0], print)}`;
  // The host may read the abbreviation of a zone differently.
  const time = flags.changed("time")
    ? argv`--time=${new Date(parseTime(flags.string("time"))!).toISOString()}`
    : [];
  return argv`restore ${file} ${flagsBut("accept-loss", "accept-loss-up-to", "time")} ${time}`;
}

async function restore(driver: Driver, nodes: readonly [Node, ...Node[]], source: Words): Promise<void> {
  const { print, acceptsLoss, invocation } = driver;
  const { host } = nodes[0];
  // Its copies and its plan become part of the driver's.
  const dryRun = (...more: Words) =>
    host.ask<Restoring>([...source, ...more, "--evidence"], relay(host, print, "note"));
  const stops = new Stops(driver, nodes[0]);
  let [planned] = await Promise.all([dryRun(), stops.plan(nodes)]);
  if (acceptsLoss && !planned.restored && planned.error !== null) planned = await dryRun("--accept-loss");
  // The order of the hosts must not turn a repeated command into a second restore.
  const isDecided = planned.restored === true || invocation.flags.bool("again");
  const done = isDecided ? undefined : restoredElsewhere(nodes, planned);
  if (done !== undefined)
    return await restore(driver, beginningWith(done, nodes), await sourceOn(driver, done.host));
  const leader = isDecided
    ? undefined
    : nodes.find((node) => stops.isLeader(node) && isRestoredFrom(node, planned));
  const [first, ...rest] = beginningWith(leader ?? nodes[0], nodes);
  if (leader !== undefined) {
    const others = rest.map(({ member }) => member);
    planned = {
      ...planned,
      restored: true,
      writtenSince: true,
      restoredClusterId: leader.clusterId!,
      others,
    };
  }
  if (planned.restored)
    print(
      `${first.name} is restored from this source already, so only the rest is done. --again restores once more.`,
    );
  else printCopies(nodes, planned.source, print);
  const run = { driver, first, rest, source, planned, stops };
  if (!planned.writtenSince) requireRestored(run, planned);
  requireWholeCluster(driver, rest, planned);
  const plan = planned.restored ? await continuedPlan(run) : firstPlan(run);
  const gone = invocation.flags
    .strings("gone")
    .filter((name) => !rest.some(({ member }) => member.name === name));
  const join = argv`cairn member join --endpoints=${first.member.endpoint ?? ""} ${first.host.userFlag}`;
  const next = (): Next[] => gone.map((name) => commandOn(`${name} or its replacement`, join));
  await runPlan({ ...plan, steps: [...plan.steps, ...healthSteps(driver)], next }, driver);
}

function beginningWith(first: Node, nodes: readonly Node[]): [Node, ...Node[]] {
  return [first, ...nodes.filter((node) => node !== first)];
}

type Run = {
  readonly driver: Driver;
  readonly first: Node;
  readonly rest: readonly Node[];
  readonly source: Words;
  readonly planned: Answer<Restoring>;
  readonly stops: Stops;
};

function firstPlan(run: Run): Omit<Plan, "next"> {
  const { driver, first, rest, planned, stops } = run;
  const { acceptsLoss, invocation } = driver;
  const denied = invocation.flags.bool("from-member") && rest.length > 0 ? stops.loginProblem() : undefined;
  const problem =
    denied ??
    readinessProblem([first, ...rest], { ...planned, username: first.host.login.username }, Date.now());
  if (problem !== undefined) throw new Refusal(`${problem}. ${UNCHANGED}`);
  const limit = invocation.flags.number("accept-loss-up-to");
  const oldRevision = (): number => {
    const revision = Math.max(stops.revision, ...[first, ...rest].map(ownRevision));
    if (limit === 0 || revision <= limit) return revision;
    throw new Refusal(
      `the cluster has revision ${revision}, but a loss was accepted only up to revision ${limit}`,
    );
  };
  oldRevision();
  // The receipt keeps the revision even without a consent, because a later run may give that.
  const flags = (): Words =>
    argv`${acceptsLoss ? ["--accept-loss"] : []} --accept-loss-up-to=${oldRevision()}`;
  // The restore itself may stop a member that `member stop` must not, because it has been given that member's data.
  const stopping = [...(stops.canStop(first) ? [first] : []), ...rest];
  return {
    steps: [
      ...stops.steps(stopping),
      restoreStep(run, flags),
      ...joinSteps(run, () => consentFlags(acceptsLoss, oldRevision())),
    ],
    ...firstLoss(driver, planned, rest),
    ...betterOrder(run),
  };
}

/** Without a leader, no member is catching up. So the one that is ahead has writes which only its own restore keeps. */
function betterOrder({ driver, first, rest, stops }: Run): Partial<Plan> {
  const nodes = [first, ...rest];
  if (!driver.invocation.flags.bool("from-member") || nodes.some((node) => stops.isLeader(node))) return {};
  const isIntact = ({ copies, member }: Node): boolean =>
    copies.some(({ path, intact }) => path === member.dataDirectory && intact);
  const [best] = rest
    .filter(
      (node) =>
        node.clusterId === first.clusterId && isIntact(node) && ownRevision(node) > ownRevision(first),
    )
    .sort((a, b) => ownRevision(b) - ownRevision(a));
  if (best === undefined) return {};
  const reordered = driver.again(
    argv`--ssh=${beginningWith(best, nodes)
      .map(({ name }) => name)
      .join(",")}`,
  );
  return {
    alternative: [`${best.name} has the newest data. To keep it, name that host first.`],
    insteadOfApply: [reordered],
  };
}

/** Plans the rest of an earlier restore, from what the hosts have now. */
async function continuedPlan(run: Run): Promise<Omit<Plan, "next">> {
  const { driver, rest, planned, stops } = run;
  const { restoredClusterId, oldRevision = 0, hadAcceptLoss = false, writtenSince, plan } = planned;
  const old = rest.filter(({ clusterId }) => clusterId !== undefined && clusterId !== restoredClusterId);
  const isServing = writtenSince || plan.length === 0;
  const revived = isServing ? old.filter((node) => ownRevision(node) > oldRevision) : [];
  const joins = await Promise.all(revived.map(({ host }) => host.ask(joinWords(run, []))));
  const running = old.filter((node) => stops.isRunning(node));
  const loss = laterLoss(driver, planned, { old, running }, [
    ...new Set(joins.flatMap(({ lostKeys }) => lostKeys)),
  ]);
  const limit = Math.max(oldRevision, driver.invocation.flags.number("accept-loss-up-to"));
  const consent = consentFlags(driver.acceptsLoss || hadAcceptLoss, limit);
  // The old members must not come back beside the restored one.
  const stopSteps = stops.steps(running).map((step) => ({ ...step, undo: undefined }));
  return {
    steps: [
      ...stopSteps,
      ...(isServing ? [] : [restoreStep(run, () => [])]),
      ...joinSteps(run, () => consent),
    ],
    ...loss,
  };
}

function restoreStep(run: Run, consent: () => Words): Step {
  const { driver, first, source, planned, stops } = run;
  return {
    text: `On ${first.name}: ${planned.restored ? "finish restoring" : "restore"} ${first.member.name} as a cluster of one.`,
    details: planned.plan,
    changesNothing: true,
    // If the connection fails, the restore may go on, and the old cluster must not come back beside it.
    pointOfNoReturn: "before",
    async run(report: Print) {
      const done = await apply<Restoring>(driver, first.host, [...source, ...consent()], report);
      // The receipt has the consent from now on.
      if (done.restored) driver.continueWith({ again: [], ...(!planned.restored && { "accept-loss": [] }) });
      else if (done.error !== null && !planned.restored) await stops.undo(report);
      requireRestored(run, done);
    },
  };
}

/** A line that repeats the host's own restore would name a file that is gone by then. The driver repeats it instead. */
function requireRestored({ driver, first, source }: Run, answer: Answer<Restoring>): void {
  try {
    first.host.require(answer);
  } catch (error) {
    const { message, next } = error as Refusal;
    const own = [...source.map(flagOf), "user", "apply", "accept-loss", "accept-loss-up-to"];
    const lines = next.flatMap((line) => {
      if (line.words?.[1] !== "restore" || !line.words.includes(source[1]!)) return line;
      const added = line.words.filter((word) => !own.includes(flagOf(word)) && flagOf(word) !== undefined);
      return added.length === 0 ? [] : driver.again(added);
    });
    throw new Refusal(message, ...lines);
  }
}

function joinWords({ driver, first }: Run, consent: Words): Words {
  return argv`member join ${withFlags(driver.memberFlags, argv`${consent} --endpoints=${first.member.endpoint ?? ""}`)}`;
}

function joinSteps(run: Run, consent: () => Words): Step[] {
  return run.rest.map(({ host, member }) => ({
    text: `On ${host.name}: join ${member.name} to that cluster. Its old data is compared, and renamed.`,
    changesNothing: true,
    run: async (report) =>
      void host.require(await apply(run.driver, host, joinWords(run, consent()), report)),
  }));
}
