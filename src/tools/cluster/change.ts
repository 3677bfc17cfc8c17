// `cairn cluster add`, `remove` and `replace`. All three are one plan, of hosts that come and members that go. Whether a
// change of the membership is safe is decided by `cairn member join`, `stop` and `remove` on the hosts.

import type { Invocation } from "../../cli/command.ts";
import { Exit, fail } from "../../cli/exit.ts";
import { destinationsOf, hostOf } from "../fleet/destinations.ts";
import { type Driver, relay, withDriver } from "../fleet/driver.ts";
import { faultTolerance } from "../host/cluster/health.ts";
import { nameOf, publicUrl, sharesUrl } from "../host/cluster/peer.ts";
import { argv } from "../host/command.ts";
import { type Plan, Refusal, runPlan, type Step } from "../host/procedure/plan.ts";
import type { Flags } from "../host/settings/member-settings.ts";
import { arrivalsOf, trustOf } from "./arrivals.ts";
import { backupPlan, settingsOn } from "./backup.ts";
import { recordSteps, servingStep } from "./ending.ts";
import { goneFlag, type Leaver, leaverOf, leaveSteps, retireSteps } from "./leavers.ts";
import { listedBy } from "./member-flags.ts";
import { checkHosts, type Newcomer, setUpSteps } from "./newcomers.ts";
import {
  type Cluster,
  clusterOf,
  type Entry,
  entryOf,
  type Node,
  onAll,
  planning,
  requireAllNamed,
  stepOn,
  surveyAll,
} from "./nodes.ts";

/** Destinations. With `isInPlace`, the host that comes has had a member of this cluster. */
type Wish = {
  readonly coming: readonly string[];
  readonly going: readonly string[];
  readonly isInPlace?: boolean;
};

function wishOf({ command, args, flags }: Invocation): Wish {
  const verb = command.path().split(" ").at(-1);
  const named = destinationsOf(args, `cluster ${verb}`);
  if (verb !== "replace") return verb === "add" ? { coming: named, going: [] } : { coming: [], going: named };
  const coming = flags.changed("with") ? destinationsOf([flags.string("with")], "--with") : named;
  if (named.length > 1 || coming.length > 1) fail(Exit.BadArgs, "replace one host at a time");
  return hostOf(coming[0]!) === hostOf(named[0]!)
    ? { coming, going: [], isInPlace: true }
    : { coming, going: named };
}

export function subjects(invocation: Invocation): string[] {
  const { coming, going } = wishOf(invocation);
  return [...coming, ...going];
}

export const changeCommand = withDriver(change, { subjects });

export async function change(driver: Driver): Promise<void> {
  await runPlan(await planning(() => planOf(driver, wishOf(driver.invocation))), driver);
}

/** The hosts and members of a change. */
type Change = {
  readonly cluster: Cluster;
  readonly staying: readonly Node[];
  readonly coming: readonly Node[];
  readonly arrivals: readonly Newcomer[];
  readonly leavers: readonly Leaver[];
};

async function changeOf(driver: Driver, { going, isInPlace = false, ...wish }: Wish): Promise<Change> {
  const gone = driver.invocation.flags.strings("gone").map(hostOf);
  // A dead host takes the longest, so its connection begins first.
  const old = going.map((name) => (gone.includes(hostOf(name)) ? undefined : driver.open(name)));
  for (const host of old) void host?.problem();
  const all = await surveyAll([...driver.hosts, ...wish.coming.map(driver.open)]);
  const [staying, coming] = [all.slice(0, driver.hosts.length), all.slice(driver.hosts.length)];
  for (const node of staying) requireUnit(node, coming.length > 0);
  const cluster = await clusterOf(driver, staying);
  const leavers = await onAll(going, (name, at) => leaverOf(driver, cluster, name, old[at]));
  const goes = (entry: Entry | undefined): boolean => leavers.some((one) => one.entry === entry);
  const kept = all.find((node) => entryOf(cluster, node) !== undefined && goes(entryOf(cluster, node)));
  if (kept !== undefined)
    throw new Refusal(`${kept.name} has the member that is to go: name that host in the same way both times`);
  requireAllNamed({ ...cluster, members: cluster.members.filter((entry) => !goes(entry)) }, all);
  const arrivals = await arrivalsOf(driver, cluster, coming, { leavers, isInPlace });
  // A host that has come back with another address gets another member, and its old one goes like that of a dead host.
  const displaced = isInPlace
    ? coming.flatMap((node) => {
        const { name, peerUrls } = listedBy(flagsOn(node, arrivals));
        return cluster.members.filter((one) => one.name === name && !sharesUrl(one.peerUrls, peerUrls));
      })
    : [];
  const dead = displaced.map((entry) => ({ name: entry.name, entry, node: undefined }));
  return { cluster, staying, coming, arrivals, leavers: [...leavers, ...dead] };
}

function flagsOn(node: Node, arrivals: readonly Newcomer[]): Flags {
  return arrivals.find((one) => one.node === node)?.flags ?? node.member!.flags;
}

async function planOf(driver: Driver, wish: Wish): Promise<Plan> {
  const { cluster, staying, coming, arrivals, leavers } = await changeOf(driver, wish);
  const [fresh, leaving] = [arrivals.map(({ node }) => node), leavers.flatMap(({ node }) => node ?? [])];
  const joining = coming.map((node) => listedBy(flagsOn(node, arrivals)));
  const remaining = cluster.members.filter(
    (entry) =>
      !leavers.some((one) => one.entry === entry) &&
      !joining.some(({ peerUrls }) => sharesUrl(peerUrls, entry.peerUrls)),
  );
  const members = [...remaining, ...joining];
  const alive = leavers.filter(({ entry }) => entry?.state === "serving");
  if (members.length < 2 && alive.length > 0)
    throw new Refusal(
      "the last two members need each other for a quorum, so neither can be stopped and removed",
    );
  const trust =
    arrivals.length === 0 ? { ports: [] } : trustOf(driver, [cluster.via, ...staying], arrivals[0]!);
  const serving = staying.filter((node) => entryOf(cluster, node)!.state === "serving");
  await checkHosts(driver, arrivals, serving, cluster.databaseBytes);
  const endpoints = members.flatMap((member) => publicUrl(member) ?? []).sort();
  // A host that replaces another also takes its backup.
  const hosts =
    wish.going.length > 0 || wish.isInPlace
      ? [...coming, ...serving, ...staying]
      : [...serving, ...staying, ...coming];
  // A host that is dead or wiped cannot say whether it has run the backup.
  const mayBegin =
    leavers.some(({ entry, node }) => entry !== undefined && node?.backup === undefined) ||
    (wish.isInPlace === true && coming[0]!.backup === undefined);
  const settings = settingsOn([...staying, ...coming, ...leaving]);
  const backup = await backupPlan(driver, {
    settings,
    staying: [...new Set(hosts)],
    fresh,
    leaving,
    endpoints,
    mayBegin,
  });
  const joins = await onAll(coming, (node) => joinPlan(driver, cluster, node, fresh.includes(node), leavers));
  // A dead member goes first, because the cluster adds none while one is missing. One that serves goes last.
  const steps = [
    ...(await setUpSteps(arrivals, () => trust)),
    ...backup.early,
    ...(await leaveSteps(
      driver,
      cluster,
      leavers.filter((one) => !alive.includes(one)),
    )),
    ...joins.flatMap(({ steps }) => steps),
    ...backup.late,
    ...(await leaveSteps(driver, cluster, alive)),
    ...retireSteps(leavers),
    ...recordSteps(
      [...staying, ...coming],
      fresh,
      members.filter(({ name }) => name !== ""),
    ),
  ];
  driver.record({ endpoints });
  const isWhole = remaining.every(({ state }) => state === "serving");
  const unknown = leavers.find(
    ({ entry, node }) => !entry && !node && joins.every((join) => join.steps.length === 0),
  );
  if (members.length !== cluster.members.length)
    driver.print(
      `The cluster has ${cluster.members.length} members, and will have ${members.length}, of which ${faultTolerance(members.length, members.length)} may fail.`,
    );
  return {
    steps: steps.length > 0 && isWhole ? [...steps, servingStep(cluster.via)] : steps,
    loss: joins.flatMap(({ loss }) => loss ?? []).join(" ") || undefined,
    lostKeys: joins.flatMap(({ lostKeys = [] }) => lostKeys),
    // A repeated removal must succeed, but a mistyped name must not look like one that has worked.
    ...(unknown && {
      warning: `the cluster has no member ${unknown.name} to remove. It has ${cluster.members.map(nameOf).join(", ")}.`,
    }),
    reminder: () =>
      steps.length === 0 || (wish.isInPlace && leavers.length === 0)
        ? undefined
        : `Give the clients, such as kube-apiserver, these endpoints: ${endpoints.join(",")}`,
    next: () => [],
  };
}

function requireUnit({ name, member }: Node, isModel: boolean): void {
  if (member === undefined)
    throw new Refusal(`${name} has no member. --ssh names the hosts that stay in the cluster`);
  if (member.manager !== undefined)
    throw new Refusal(
      `${member.manager} manages the member of ${name}: add and remove nodes with its own commands, and see docs/add-member.md`,
    );
  if (member.flags["journal-url"])
    throw new Refusal(`${name} is a replica on PostgreSQL, which has no members to change`);
  if (isModel && member.isEtcd)
    throw new Refusal(
      `${name} runs etcd, and a new host would get Cairn. Use "cairn member join", or first "cairn member switch cairn"`,
    );
}

/** A host that is not set up yet cannot make its own plan. Nor can any while a dead member is still listed. */
async function joinPlan(
  driver: Driver,
  { via, ...cluster }: Cluster,
  node: Node,
  isFresh: boolean,
  leavers: readonly Leaver[],
): Promise<Pick<Plan, "steps" | "loss" | "lostKeys">> {
  const { host } = node;
  const consent = driver.acceptsLoss ? ["--accept-loss"] : [];
  const words = argv`member join --endpoints=${publicUrl(entryOf(cluster, via)!)} ${goneFlag(driver)}`;
  const isBlocked = leavers.some(({ entry }) => entry !== undefined && entry.state !== "serving");
  const planned =
    isFresh || isBlocked || !node.member!.hasData
      ? undefined
      : host.require(await host.ask(words, relay(host, driver.print)));
  if (planned?.plan.length === 0) return { steps: [] };
  const text = `On ${node.name}: join the cluster as a learner, and become a voter.`;
  const { run } = stepOn(driver, host, [...words, ...consent], text);
  const way = `To give this member up, run "cairn cluster remove ${host.name}" with the same --ssh`;
  const step: Step = {
    text,
    details: planned?.plan ?? [],
    run: (report) =>
      run(report).catch((error: unknown) => {
        throw error instanceof Refusal ? new Refusal(`${error.message}. ${way}`, ...error.next) : error;
      }),
  };
  return { steps: [step], loss: planned?.loss ?? undefined, lostKeys: planned?.lostKeys ?? [] };
}
