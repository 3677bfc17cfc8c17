// The hosts of `cairn cluster`, and the cluster that their members serve. Every command begins by reading both, so it can
// always be run again.

import { hostOf } from "../fleet/destinations.ts";
import { apply, type Driver, relay } from "../fleet/driver.ts";
import type { Host } from "../fleet/host.ts";
import { type Listed, nameOf, type PeerState, sharesUrl } from "../host/cluster/peer.ts";
import { argv, type Command, commandOn, type Next, type Words } from "../host/command.ts";
import { type Print, Refusal, type Step } from "../host/procedure/plan.ts";
import { UNCHANGED } from "../host/procedure/procedure.ts";
import type { Found, Survey } from "./node/survey.ts";
import type { Tasks } from "./node/tasks.ts";

/** `name` is the destination without its user. `behindMillis` compares the host's clock with this machine's. */
export type Node = Survey & { readonly host: Host; readonly name: string; readonly behindMillis: number };

/** A row of `cairn member list`. */
export type Entry = Listed & {
  readonly state: PeerState;
  readonly release: string | null;
  readonly isLeader: boolean;
  readonly countsForQuorum: boolean;
};

export type Cluster = {
  readonly id: string;
  readonly members: readonly Entry[];
  readonly databaseBytes: number;
  /** A node whose member serves. */
  readonly via: Node;
};

export async function task<Name extends keyof Tasks>(
  host: Host,
  name: Name,
  request: Parameters<Tasks[Name]>[0],
  report?: Print,
): Promise<Awaited<ReturnType<Tasks[Name]>>> {
  type Own = { value: Awaited<ReturnType<Tasks[Name]>> };
  const answer = await host.ask<Own>(
    argv`cluster task ${name}`,
    report && relay(host, report),
    JSON.stringify(request ?? {}),
  );
  return host.require(answer).value!;
}

/** Waits for all, so that none is still at work after a failure, and one refusal names every host that has a problem. */
export async function onAll<Item, T>(
  items: readonly Item[],
  work: (item: Item, at: number) => Promise<T>,
): Promise<T[]> {
  const results = await Promise.allSettled(items.map(work));
  const errors = results.flatMap((result) => (result.status === "rejected" ? [result.reason as Error] : []));
  const unexpected = errors.find((error) => !(error instanceof Refusal));
  if (unexpected !== undefined) throw unexpected;
  if (errors.length > 0)
    throw new Refusal(
      [...new Set(errors.map(({ message }) => message))].join("\n"),
      ...(errors[0] as Refusal).next,
    );
  return results.map((result) => (result as PromiseFulfilledResult<T>).value);
}

export function surveyAll(hosts: readonly Host[]): Promise<Node[]> {
  return onAll(hosts, async (host) => {
    const problem = await host.problem();
    if (problem !== undefined) throw new Refusal(problem);
    const survey = await task(host, "survey", undefined);
    host.memberName = survey.member?.name;
    return { ...survey, host, name: hostOf(host.name), behindMillis: Date.now() - survey.time };
  });
}

/** Makes the plan of a command. Each of its refusals says that nothing was changed. */
export async function planning<T>(make: () => Promise<T>): Promise<T> {
  return await make().catch((error: unknown) => {
    if (!(error instanceof Refusal) || error.message.includes(UNCHANGED)) throw error;
    const joint = error.message.includes("\n") ? "\n" : ". ";
    throw new Refusal(`${error.message.replace(/\.$/, "")}${joint}${UNCHANGED}`, ...error.next);
  });
}

export function entryOf({ members }: Pick<Cluster, "members">, { member }: Node): Entry | undefined {
  return members.find(({ peerUrls }) => sharesUrl(peerUrls, member?.peerUrls ?? []));
}

/** Whether `cairn cluster` has set this member up for this cluster, which it may not have joined yet. */
export function isMadeFor({ via }: Cluster, member: Found): boolean {
  const originOf = ({ ports, flags }: Found): string =>
    `${ports[1]!.trusted} ${flags["initial-cluster-token"]}`;
  return member.isOurs && originOf(member) === originOf(via.member!);
}

export const namesOf = (nodes: readonly Node[]): string => nodes.map(({ name }) => name).join(", ");

/** Another command of `cairn` for these hosts. */
export function commandFor(driver: Driver, words: Words, nodes: readonly Pick<Node, "host">[]): Command {
  const executable = driver.invocation.flags.string("executable");
  const hosts = nodes.map(({ host }) => host.name).join(",");
  const more = [
    ...(executable === "" ? [] : [`--executable=${executable}`]),
    ...(nodes[0]?.host.userFlag ?? []),
  ];
  return commandOn(driver.again().on, argv`cairn ${words} --ssh=${hosts} ${more}`);
}

/** Throws a Refusal unless the members of `nodes` are all in one cluster, which has a quorum. */
export async function clusterOf(driver: Driver, nodes: readonly Node[]): Promise<Cluster> {
  type List = { clusterId: string | null; members: Entry[]; databaseBytes: number; isDenied: boolean };
  const doctor: Next = commandFor(driver, ["doctor"], nodes);
  let problem = "";
  for (const via of nodes.filter(({ member }) => member?.isRunning)) {
    const list = await via.host.ask<List>(argv`member list`);
    if (list.isDenied)
      throw new Refusal(
        `${via.name}: ${list.error}`,
        driver.again(via.host.userFlag.length > 0 ? [] : argv`--user=root`),
      );
    problem ||= ` (${via.name}: ${list.error})`;
    const members = list.members?.filter(({ id }) => id !== "") ?? [];
    if (!list.clusterId || entryOf({ members }, via)?.state !== "serving") continue;
    const stranger = nodes.find((node) => entryOf({ members }, node) === undefined);
    if (stranger !== undefined)
      throw new Refusal(
        `${stranger.name} has no member of the cluster that ${via.name} serves, whose members are ${members.map(nameOf).join(", ")}`,
      );
    return { id: list.clusterId, members, databaseBytes: list.databaseBytes!, via };
  }
  throw new Refusal(`the members of ${namesOf(nodes)} serve no cluster${problem}`, doctor);
}

/** Each member's host has a copy of the member list, and may run the backup. So none that serves may be left out. */
export function requireAllNamed({ members }: Cluster, nodes: readonly Node[]): void {
  const named = nodes.map((node) => entryOf({ members }, node));
  const missing = members.filter((entry) => entry.state === "serving" && !named.includes(entry));
  if (missing.length > 0)
    throw new Refusal(
      `no host of --ssh has the member ${missing.map(nameOf).join(", ")}. Name the hosts of all members`,
    );
}

/** Makes the dry run of a host's command, and throws its refusal. */
export async function plannedOn({ print }: Driver, host: Host, words: Words): Promise<void> {
  host.require(await host.ask(words, relay(host, print)));
}

export function stepOn(driver: Driver, host: Host, words: Words, text: string): Step {
  return { text, run: async (report) => void host.require(await apply(driver, host, words, report)) };
}

/** One step that works on all these hosts at once, or none if there is no host. */
export function stepsOn(nodes: readonly Node[], text: string, work: (node: Node) => Promise<void>): Step[] {
  return nodes.length === 0
    ? []
    : [{ text: `On ${namesOf(nodes)}: ${text}`, run: async () => void (await onAll(nodes, work)) }];
}
