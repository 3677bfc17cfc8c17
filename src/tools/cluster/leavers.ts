// The members that `cairn cluster remove` and `replace` take out of the cluster. Their hosts may be dead.

import { hostOf } from "../fleet/destinations.ts";
import type { Driver } from "../fleet/driver.ts";
import type { Host } from "../fleet/host.ts";
import { nameOf } from "../host/cluster/peer.ts";
import { argv, type Words } from "../host/command.ts";
import { Refusal, type Step } from "../host/procedure/plan.ts";
import { hostIn } from "./member-flags.ts";
import {
  type Cluster,
  type Entry,
  entryOf,
  isMadeFor,
  type Node,
  plannedOn,
  stepOn,
  surveyAll,
  task,
} from "./nodes.ts";

/** `entry` is absent once the member is removed, and `node` if its host cannot be asked. */
export type Leaver = {
  readonly name: string;
  readonly entry: Entry | undefined;
  readonly node: Node | undefined;
};

export function goneFlag({ invocation: { flags } }: Driver): Words {
  return flags.strings("gone").length === 0
    ? []
    : argv`--gone=${flags.strings("gone").map(hostOf).join(",")}`;
}

/** `host` is absent if the operator has said that it is gone. */
export async function leaverOf(
  { print }: Driver,
  cluster: Cluster,
  destination: string,
  host: Host | undefined,
): Promise<Leaver> {
  const name = hostOf(destination);
  const problem = host === undefined ? `${name} is gone` : await host.problem();
  const [node] = problem === undefined ? await surveyAll([host!]) : [];
  const isAt = (url: string): boolean => [name, ...(node?.addresses ?? [])].includes(hostIn(url));
  const named = cluster.members.find(
    (one) => one.name === name || one.id === name || one.peerUrls.some(isAt),
  );
  const entry = node?.member === undefined ? named : entryOf(cluster, node);
  if (entry?.state === "serving" && node?.member === undefined)
    throw new Refusal(`the member ${nameOf(entry)} serves, but ${problem ?? `${name} has no member`}`);
  const { member } = node ?? {};
  // An earlier run may have removed the member, or set the host up without adding it.
  const wasOwn = member?.hasData
    ? member.clusterId === cluster.id
    : member !== undefined && isMadeFor(cluster, member);
  if (member !== undefined && entry === undefined && !wasOwn && !member.isDisabled)
    throw new Refusal(
      `${name} has a member that is not in this cluster, whose members are ${cluster.members.map(nameOf).join(", ")}`,
    );
  if (member !== undefined && member.unit === undefined)
    throw new Refusal(`systemd does not run the member of ${name}`);
  if (problem !== undefined && entry !== undefined)
    print(
      `${problem}. If it comes back, run "cairn cluster remove ${destination}" to stop its units.`,
      "warning",
    );
  return { name, entry, node: entry !== undefined || wasOwn ? node : undefined };
}

/** The first member's commands are tried now. The others' depend on what that one leaves. */
export async function leaveSteps(
  driver: Driver,
  { via }: Cluster,
  leavers: readonly Leaver[],
): Promise<Step[]> {
  const steps: Step[] = [];
  for (const { name, entry, node } of leavers) {
    const commands: [Host, Words, string][] = [];
    if (entry !== undefined && node?.member?.isRunning && entry.state === "serving")
      commands.push([node.host, argv`member stop`, `On ${name}: stop the member.`]);
    if (entry !== undefined)
      commands.push([
        via.host,
        argv`member remove ${entry.id} ${goneFlag(driver)}`,
        `Remove ${nameOf(entry)} from the cluster.`,
      ]);
    const [first] = commands;
    if (
      first !== undefined &&
      steps.length === 0 &&
      (entry!.state !== "serving" || !driver.invocation.flags.lookup("with"))
    )
      await plannedOn(driver, first[0], first[1]);
    steps.push(...commands.map((command) => stepOn(driver, ...command)));
  }
  return steps;
}

/** These come after the backup has moved, because a repeated command knows a host by its member. */
export function retireSteps(leavers: readonly Leaver[]): Step[] {
  return leavers.flatMap(({ name, node }): Step | [] => {
    if (node?.member === undefined) return [];
    const { unit, dataDirectory, isOurs, flags } = node.member;
    return {
      text: `On ${name}: disable ${unit}, ${isOurs ? "delete the member's keys and settings, " : ""}and rename its data.`,
      async run(report) {
        const kept = await task(node.host, "retire", { unit: unit!, dataDirectory });
        if (kept !== undefined)
          report(
            `Its data is in ${[kept, flags["wal-dir"] ?? []].flat().join(" and ")}, with all Secrets. Delete that when you no longer need it.`,
          );
      },
    };
  });
}
