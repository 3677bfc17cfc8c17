// `cairn restore --ssh`: stops the other members, restores the first host, and joins the others to it. When it is run
// again it must never restore a second time, which would give up the writes made since.
import { type Shell, sh } from "../../base/shell.ts";
import { sharesUrl } from "../host/cluster/peer.ts";
import { type Candidate, type Data, mayBeAhead, mayHaveData, relationOf } from "../host/copies/choice.ts";
import { copyTable } from "../host/copies/copy-table.ts";
import { fullLines, summaryLines } from "../host/copies/lost-keys.ts";
import type { Skipped } from "../host/copies/search.ts";
import { asDryRun, type Plan, type Print, Refusal, runPlan, type Step } from "../host/procedure/plan.ts";
import { type MemberJson, UNCHANGED } from "../host/procedure/procedure.ts";
import {
  apply,
  type Driver,
  healthSteps,
  membersOf,
  relay,
  requireSupervised,
  withDriver,
} from "./driver.ts";
import type { Answer, Host } from "./host.ts";
import { withFileOn } from "./upload.ts";

/** What restore/evidence.ts adds to the result of a command without a source. */
export type Copies = {
  /** The member's own data is among them, unless it has none. */
  readonly copies: readonly Candidate[];
  readonly skipped: readonly Skipped[];
  readonly hasData: boolean;
  readonly clusterId?: string | undefined;
  /** The id of the source, if the member's data is the result of a restore on this node. */
  readonly restoredFrom?: string | undefined;
};

/** What `cairn restore` adds to its result. */
type Restoring = {
  /** True once the source is the member's data, although the restore may not have finished. */
  readonly restored: boolean;
  /** The time of that restore on its host's clock, and the cluster that it has made. */
  readonly restoredAt: number;
  readonly restoredClusterId: string;
  /** The restored cluster has been in use, which the command reports as an error. */
  readonly writtenSince: boolean;
  /** The other members of the old cluster. After the restore, only their names are known. */
  readonly others: readonly { readonly name: string; readonly peerUrls?: readonly string[] }[];
  /** With --evidence. */
  readonly source: Data;
  readonly sourceId: string;
  readonly loginProblem: string;
  readonly alternative: readonly string[];
};

type Node = Copies & { readonly host: Host; readonly member: MemberJson };

export const restoreCommand = withDriver(restoreFleet);

export async function restoreFleet(driver: Driver): Promise<void> {
  const { hosts, memberFlags, invocation, print } = driver;
  const found = await Promise.all(
    hosts.map(async (host) =>
      host.require(await host.ask<Copies>(sh`restore --evidence ${memberFlags}`, relay(host, print))),
    ),
  );
  const members = membersOf(hosts, found);
  requireSupervised(hosts, members);
  const nodes = hosts.map((host, at): Node => ({ ...(found[at] as Copies), host, member: members[at]! }));
  const [file] = invocation.args;
  if (file === undefined) return await restore(driver, nodes, sh`restore`);
  await withFileOn(hosts[0]!, file, print, (path) => restore(driver, nodes, sh`restore ${path}`));
}

async function restore(driver: Driver, nodes: readonly Node[], source: Shell): Promise<void> {
  const { print, flagsBut, memberFlags, acceptsLoss } = driver;
  const [first, ...rest] = nodes as [Node, ...Node[]];
  const { host } = first;
  // With --accept-loss, a repeated restore could count as a new decision. So it is asked without the flag first.
  const repeated = sh`${[source, ...flagsBut("accept-loss")]}`;
  const typed = sh`${[source, ...flagsBut()]}`;
  let planned = await dryRun(host, repeated, print);
  if (acceptsLoss && !planned.restored && planned.error !== null) planned = await dryRun(host, typed, print);
  const isRestored = planned.restored === true;
  const copies = nodes.flatMap((node) => node.copies.map((copy) => ({ ...copy, on: node.host.name })));
  if (!isRestored) {
    const skipped = nodes.flatMap((node) =>
      node.skipped.map((one) => ({ ...one, path: `${one.path} on ${node.host.name}` })),
    );
    const chosen = planned.source && { ...planned.source, on: host.name };
    // The search does not find a file in every place.
    const isNew =
      chosen?.modified !== undefined &&
      !copies.some(({ path, on }) => path === chosen.path && on === chosen.on);
    for (const line of copyTable(isNew ? [chosen as Candidate, ...copies] : copies, chosen, skipped))
      print(`Found     ${line}`);
  } else
    print(
      `${host.name} is restored from this source already, so only the rest is done. --again restores once more.`,
    );
  if (!planned.writtenSince) host.require(planned);
  requireWholeCluster(driver, rest, planned);
  if (isRestored) requireUntouched(driver, first, rest, planned);
  else requireFirstTime(driver, nodes, planned);
  if (planned.loginProblem !== undefined && rest.length > 0)
    throw new Refusal(`${planned.loginProblem}. ${UNCHANGED}`);

  const confirmed = [...memberFlags, ...(acceptsLoss ? [sh`--accept-loss`] : [])];
  const stop = sh`member stop --accept-outage ${confirmed}`;
  const stopping = isRestored ? [] : rest;
  const stops = await Promise.all(stopping.map(async (node) => node.host.require(await node.host.ask(stop))));
  const stopped: Host[] = [];
  // The start has its own checks, and refuses where it could form a second cluster.
  const undo = async (report: Print): Promise<void> => {
    for (const one of stopped.splice(0)) {
      const { error } = await apply(driver, one, sh`member start ${memberFlags}`, report);
      report(error === null ? `${one.name} is started again.` : `${one.name} stays stopped: ${error}`);
    }
  };
  const stopSteps = stopping.map(
    (node, at): Step => ({
      text: `On ${node.host.name}: stop ${node.member.name}.`,
      details: stops[at]!.plan,
      changesNothing: true,
      async run(report) {
        if (node.host.require(await apply(driver, node.host, stop, report)).changed) stopped.push(node.host);
      },
      undo,
    }),
  );
  const restoreStep: Step = {
    text: `On ${host.name}: restore ${first.member.name} as a cluster of one.`,
    details: planned.plan,
    changesNothing: true,
    // If the connection fails, the restore may go on, and the old cluster must not come back beside it.
    pointOfNoReturn: "before",
    async run(report) {
      const done = await apply<Restoring>(driver, host, isRestored ? repeated : typed, report);
      if (done.restored) driver.continueWith({ again: [] });
      else if (done.error !== null) await undo(report);
      host.require(done);
    },
  };
  // The endpoint comes last, so that it counts if another one was typed.
  const join = sh`member join ${confirmed} --endpoints=${first.member.endpoint ?? ""}`;
  const joinSteps = rest.map(
    (node): Step => ({
      text: `On ${node.host.name}: join ${node.member.name} to that cluster. Its old data is compared, and renamed.`,
      changesNothing: true,
      run: async (report) => void node.host.require(await apply(driver, node.host, join, report)),
    }),
  );
  const gone = driver.invocation.flags
    .strings("gone")
    .filter((name) => !rest.some(({ member }) => member.name === name));
  await runPlan(
    {
      steps: [
        ...stopSteps,
        ...(planned.writtenSince ? [] : [restoreStep]),
        ...joinSteps,
        ...healthSteps(driver),
      ],
      ...lossOf(
        driver,
        planned,
        rest.flatMap(({ host, member, copies }) =>
          copies.map((copy) => ({ ...copy, on: host.name, isOwn: copy.path === member.dataDirectory })),
        ),
      ),
      next: () =>
        gone.map((name) => ({
          on: `${name} or its replacement`,
          command: sh`cairn member join --endpoints=${first.member.endpoint ?? ""}`,
        })),
    },
    driver,
  );
}

/** Shows what the command says about the source. Its copies and its plan become part of the driver's. */
function dryRun(host: Host, words: Shell, print: Print): Promise<Answer<Restoring>> {
  return host.ask<Restoring>(sh`${[words]} --evidence`, relay(host, print, "note"));
}

/** A mistyped host must not lose its data to another cluster's restore, and a forgotten one must not keep serving. */
function requireWholeCluster(
  { invocation }: Driver,
  rest: readonly Node[],
  { others = [], restored }: Answer<Restoring>,
): void {
  const isSame = ({ member }: Node, { name, peerUrls }: Restoring["others"][number]): boolean =>
    peerUrls === undefined ? name === member.name : sharesUrl(peerUrls, member.peerUrls);
  const stranger = rest.find((node) => node.hasData && !others.some((other) => isSame(node, other)));
  if (stranger !== undefined)
    throw new Refusal(
      `${stranger.host.name} has the data of member ${stranger.member.name} at ${stranger.member.peerUrls}, which the cluster does not list. Leave it out of --ssh, and run cairn member join there afterwards if it belongs to this cluster`,
    );
  const gone = invocation.flags.strings("gone");
  const missing = others.filter(
    (other) => !gone.includes(other.name) && !rest.some((node) => isSame(node, other)),
  );
  if (missing.length > 0 && !restored)
    throw new Refusal(
      `no host of --ssh has the member ${missing.map(({ name }) => name).join(", ")}. Add its host, or use --gone if its machine is switched off or destroyed`,
    );
}

/** The order of the hosts must not turn a repeated command into a second restore. */
function requireFirstTime(driver: Driver, nodes: readonly Node[], { sourceId }: Answer<Restoring>): void {
  const done = nodes
    .slice(1)
    .find(({ restoredFrom }) => restoredFrom !== undefined && restoredFrom === sourceId);
  if (done === undefined || driver.invocation.flags.bool("again")) return;
  const order = [done, ...nodes.filter((node) => node !== done)].map(({ host }) => host.name);
  driver.continueWith({ ssh: [sh`--ssh=${order.join(",")}`] });
  throw new Refusal(
    `the cluster was already restored from this source, on ${done.host.name}. With that host first, the command does only what is left. To restore once more, add --again. ${UNCHANGED}`,
  );
}

/** The loss that was accepted is that of the first run. A member that has run since may have writes that no plan has shown. */
function requireUntouched(
  { again, memberFlags }: Driver,
  first: Node,
  rest: readonly Node[],
  { restoredAt = Number.POSITIVE_INFINITY, restoredClusterId, writtenSince }: Answer<Restoring>,
): void {
  const revived = rest.filter(
    ({ clusterId, copies, member }) =>
      clusterId !== undefined &&
      clusterId !== restoredClusterId &&
      copies.some(({ path, modified }) => path === member.dataDirectory && Date.parse(modified) > restoredAt),
  );
  if (revived.length === 0) return;
  const join = sh`cairn member join ${memberFlags} --endpoints=${first.member.endpoint ?? ""}`;
  throw new Refusal(
    `${revived.map(({ host }) => host.name).join(", ")} ran on the old data after ${first.host.name} was restored, and may have writes that no plan has shown. The next command shows them. ${UNCHANGED}`,
    ...(writtenSince
      ? revived.map(({ host }) => ({ on: host.name, command: join }))
      : [asDryRun(again(sh`--again`))]),
  );
}

/** The first host's plan knows neither the stopped members' data nor the files of other hosts. */
function lossOf(
  { invocation, again }: Driver,
  { loss, lostKeys, possibleLoss, source, alternative }: Answer<Restoring>,
  elsewhere: readonly (Candidate & { readonly on: string; readonly isOwn: boolean })[],
): Partial<Plan> {
  const newer = elsewhere
    .filter((one) => mayHaveData(one) && !one.distrust && !one.isSetAside)
    // A file of another history stays where it is, but a join gives up its member's data.
    .filter(
      (one) => source && (mayBeAhead(one, source) || (one.isOwn && relationOf(one, source) === "other")),
    )
    .map(({ path, on, revision }) => `${path} on ${on} (revision ${revision})`);
  const more = newer.length === 0 ? null : `Any writes that are only in ${newer.join(", ")}.`;
  return {
    loss: [loss, more].filter(Boolean).join(" ") || undefined,
    lostKeys,
    lossLines: invocation.flags.bool("list-keys")
      ? fullLines(lostKeys)
      : summaryLines(lostKeys, asDryRun(again(sh`--list-keys`)).command),
    unknownLoss: possibleLoss ?? undefined,
    alternative,
  };
}
