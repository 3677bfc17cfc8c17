// `--ssh` for a command that each node runs in turn: `member restart`, `member switch` and `cert renew`.
import { argv, commandOn, textOf, type Words, withFlags } from "../host/command.ts";
import { type Next, Refusal, runPlan, type Step } from "../host/procedure/plan.ts";
import {
  apply,
  type Driver,
  healthSteps,
  membersOf,
  relay,
  requireSupervised,
  withDriver,
} from "./driver.ts";
import { type Answer, type Host, nextOf } from "./host.ts";

type List = {
  readonly clusterId: string | null;
  readonly members: readonly { readonly peerUrls: readonly string[]; readonly countsForQuorum: boolean }[];
};

type Node = { readonly host: Host; readonly name: string; readonly isHealthy: boolean };

/** What a command adds to the typed flags, for the dry run on a host and for the real one. */
export type Additions = {
  readonly planning: (host: Host) => Promise<Words>;
  /** It is called for every host before the first change, and may refuse. */
  readonly applying: (host: Host, plan: Answer) => Words;
};

export const rollingCommand = withDriver(roll);

export async function roll(driver: Driver, additions?: Additions): Promise<void> {
  const { invocation, print, flagsBut, continueWith } = driver;
  const path = invocation.command.path().split(" ").slice(1);
  const nodes = await nodesOf(driver, path[0] === "member");
  // kubeadm's configuration may name the new image only when all members have it.
  const wordsOn = (node: Node, more: Words = []): Words => [
    ...path,
    ...invocation.args,
    ...withFlags(flagsBut(...(node === nodes.at(-1) ? [] : ["record-image"])), more),
  ];
  const added = await Promise.all(nodes.map(({ host }) => additions?.planning(host) ?? []));
  const plans = await Promise.all(
    nodes.map((node, at) =>
      node.host.ask<{ reason: string }>(wordsOn(node, added[at]), relay(node.host, print)),
    ),
  );
  // The others refuse while a member is down, and are asked again when their turn has come.
  const isRepair = path[0] === "member" && !nodes[0]!.isHealthy;
  for (const [at, { host }] of nodes.entries()) if (at === 0 || !isRepair) host.require(plans[at]!);
  let left: Next[] = [];
  const steps = nodes.map((node, at): Step => {
    const { host, name } = node;
    const { plan, error, reason } = plans[at]!;
    const words = wordsOn(node, [...added[at]!, ...(additions?.applying(host, plans[at]!) ?? [])]);
    return {
      text: `On ${host.name}: cairn ${textOf(wordsOn(node))}`,
      details:
        error !== null
          ? [`Not possible yet: ${error}`]
          : plan.length > 0
            ? plan
            : [reason ?? "Nothing is left to do."],
      // The command's own result says whether it has changed something.
      changesNothing: true,
      async run(report) {
        continueWith({
          ssh: argv`--ssh=${nodes
            .slice(at)
            .map((one) => one.host.name)
            .join(",")}`,
        });
        const { next } = host.require(await apply(driver, host, words, report));
        left = next.map(nextOf);
        if (at < nodes.length - 1 && next.some((one) => one.node === name))
          throw new Refusal(`${host.name} needs another command first`, ...left);
      },
    };
  });
  const lossOf = (kind: "loss" | "possibleLoss"): string | undefined =>
    plans
      .flatMap((plan, at) => (plan[kind] === null ? [] : `On ${nodes[at]!.host.name}: ${plan[kind]}`))
      .join(" ") || undefined;
  const executable = invocation.flags.string("executable");
  // Every host has done its part by then, so repeating the command would not help.
  const doctor = commandOn(
    driver.again().on,
    argv`cairn doctor --ssh=${nodes.map(({ host }) => host.name).join(",")} ${nodes[0]!.host.userFlag} ${executable ? argv`--executable=${executable}` : []}`,
  );
  const withLeft = ({ run, ...step }: Step): Step => ({
    ...step,
    run: (report) =>
      run(report).catch((error: unknown) => {
        throw error instanceof Refusal ? new Refusal(error.message, ...left, doctor) : error;
      }),
  });
  await runPlan(
    {
      steps: [...steps, ...healthSteps(driver, path[0] === "member").map(withLeft)],
      loss: lossOf("loss"),
      lostKeys: [...new Set(plans.flatMap(({ lostKeys }) => lostKeys))],
      unknownLoss: lossOf("possibleLoss"),
      next: () => left,
    },
    driver,
  );
}

/** A member that does not count for the quorum comes first, because an interrupted run may have left it stopped. */
async function nodesOf({ hosts, memberFlags, print }: Driver, stopsMembers: boolean): Promise<Node[]> {
  const lists: Answer<List>[] = await Promise.all(
    hosts.map((host) =>
      host.ask<List>(
        argv`member list ${memberFlags}`,
        ({ kind, text }) => kind === "waiting" && print(`${host.name}: ${text}`),
      ),
    ),
  );
  const members = membersOf(hosts, lists);
  if (stopsMembers) requireSupervised(hosts, members);
  const serving = hosts.flatMap(({ name }, at) =>
    lists[at]!.clusterId ? { name, id: lists[at]!.clusterId } : [],
  );
  const stranger = serving.find(({ id }) => id !== serving[0]!.id);
  if (stranger !== undefined)
    throw new Refusal(`${serving[0]!.name} and ${stranger.name} belong to different clusters`);
  const nodes = hosts.map((host, at): Node => {
    const { name, peerUrls } = members[at]!;
    const own = lists[at]!.members?.find((one) => one.peerUrls.some((url) => peerUrls.includes(url)));
    return { host, name, isHealthy: own?.countsForQuorum ?? false };
  });
  return nodes.toSorted((a, b) => Number(a.isHealthy) - Number(b.isHealthy));
}
