// The accidents of data and membership: those that precede the procedures of docs/recovery.md, the states of the
// recovery plans, and the states of a single member. Each is injected into a running cluster without keys.

import type { FindingId } from "../../../src/tools/host/finding-ids.ts";
import type { Remedy } from "../../../test/framework/literal-operator.ts";
import { ACCIDENTS, NEWEST } from "../../../test/framework/machines/accidents.ts";
import { injectFault, PLANS, statesOf } from "../../../test/framework/machines/plans.ts";
import {
  dataFiles,
  initialCluster,
  type Site,
  succeed,
  wipe,
  write,
} from "../../../test/framework/machines/site.ts";
import { realPeer } from "../../../test/framework/peers/go-programs.ts";
import type { Fault } from "../fault.ts";
import { QUIET_CLUSTER, type QuietScene } from "../rig/quiet-cluster.ts";
import { on, type Premise, type Truths } from "../truth.ts";

type DataFault = Fault<QuietScene>;
type Ids = readonly FindingId[];

const DIVERGED: Ids = ["data.hash-differs", "data.corrupt-alarm", "data.revision-fell"];
/**
 * What is true of a member in each state, and what of its cluster. A member that `serves` takes part in the cluster
 * that most of the members which serve belong to.
 */
const STATES: Readonly<Record<string, { own?: Ids; all?: Ids; serves?: boolean; premise?: Premise }>> = {
  well: { serves: true },
  stopped: { own: ["quorum.not-serving"] },
  behind: {},
  frozen: { premise: "silence" },
  // Packets to a machine that is switched off, or has left its address, are dropped.
  gone: { own: ["net.peer-path"], premise: "silence" },
  moved: {
    own: ["net.peer-path", "member.peer-url", "member.cannot-start", "member.advertise"],
    premise: "closed path",
  },
  wiped: { own: ["member.wiped"] },
  damaged: {
    own: ["member.cannot-start", "disk.lock", "data.wal-broken", "data.no-snapshot-db", "data.damaged"],
  },
  // Each side belongs to another cluster than the other.
  foreign: { own: ["member.wiped", "member.cannot-start"], all: ["member.cluster-id", "config.differs"] },
  restored: { own: ["data.revision-fell"], all: ["member.cluster-id"] },
  forked: { all: DIVERGED, serves: true },
  emptied: { own: ["member.wiped"], all: DIVERGED, serves: true },
  // Members may exit when they notice one of the next two.
  mixed: {
    own: ["member.down", "member.cannot-start"],
    all: [...DIVERGED, "quorum.lost", "quorum.no-spare"],
    serves: true,
  },
  deleted: { own: ["data.directory-lost", "member.wiped"] },
  "without-clients": {
    premise: "closed path",
    own: ["net.client-path", "member.advertise", "member.down"],
    all: ["config.differs"],
    serves: true,
  },
  "without-peers": {
    premise: "closed path",
    own: ["member.peer-url"],
    all: ["config.differs", "net.peer-path", "net.asymmetric", "net.link-down", "net.partition"],
  },
  misnamed: { own: ["member.advertise"], all: ["config.differs"], serves: true },
};
const NO_QUORUM: Ids = [
  "quorum.lost",
  "quorum.not-serving",
  "request.fails",
  "load.proposals-failed",
  "load.grpc-errors",
  "read.index-slow",
];

/** `states` has one word for each member. With `isRestarted`, each member has started after the accident. */
function accident(
  name: string,
  states: string,
  strike: (site: Site) => Promise<unknown>,
  isRestarted = false,
): DataFault {
  const members = statesOf(states).map((word) => STATES[word.replace("?", "")]!);
  const spare = members.filter(({ serves }) => serves).length - (Math.floor(members.length / 2) + 1);
  const truths: Truths = [
    ...members.flatMap(({ own = [], all = [], serves }, at) => [
      ...on(`cp${at + 1}`, ...own, ...(serves ? [] : ["member.down" as const])),
      ...all,
    ]),
    ...(spare < 0 ? NO_QUORUM : spare === 0 ? ["quorum.no-spare" as const] : []),
    ...(members.length % 2 === 0 ? ["member.even" as const] : []),
  ];
  const premises = members.flatMap(({ premise }) => premise ?? []);
  return {
    ...{ name, rig: QUIET_CLUSTER, needs: { size: members.length } },
    inject: ({ site }) => strike(site).then(() => ({ text: "" })),
    // etcd responds to no client until it has had a quorum since its start.
    key: ({ server }) =>
      server === "etcd" && isRestarted && spare < 0
        ? { effects: [...truths, "member.down"], premises: [...premises, "silence"] }
        : { effects: truths, premises },
  };
}

/** An operator who has logged in to the machine knows its new address. */
function setAddress({ site }: QuietScene): Remedy {
  const command = `cairn member set-address ${new URL(site.machines[2]!.url).hostname} --apply`;
  return { action: /set-address/, objects: [/cp3/], apply: () => site.machines[2]!.run({ command }) };
}

/** An accident without a strike is planned work, in which the doctor has nothing to find. */
const accidents = ACCIDENTS.filter(({ strike }) => strike !== undefined).map(
  ({ name, states, prepare, strike }): DataFault => ({
    ...accident(`accident: ${name}`, states!, async (site) => {
      await write(site, "a");
      await prepare(site);
      await write(site, NEWEST);
      await strike!(site);
    }),
    ...(name === "new address" && { undo: setAddress }),
  }),
);

const plans = PLANS.map(
  (plan): DataFault => ({
    ...accident(`plan: ${plan}`, plan, (site) => injectFault(site, plan), true),
    destroyed: /well|stopped/.test(plan) ? "" : plan.includes("behind") ? "c" : "bc",
  }),
);

function state(name: string, states: string, strike: (site: Site) => Promise<unknown>): DataFault {
  return accident(`state: ${name}`, states, (site) => write(site, "a").then(() => strike(site)));
}

async function restartWith({ machines }: Site, flag: string, value: string): Promise<void> {
  await machines[2]!.stop();
  machines[2]!.setFlags({ [flag]: value });
  await machines[2]!.start();
}

function wrongUrl(name: string, third: string, flag: string, wrong: (site: Site) => string): DataFault {
  return {
    ...state(name, `well well ${third}`, (site) => restartWith(site, flag, wrong(site))),
    isBypassed: "never",
    undo: ({ site }) => ({
      action: /\b(set|correct|change|add|fix)\b/i,
      objects: [new RegExp(flag), /cp3/],
      apply: () => restartWith(site, flag, site.machines[2]![flag.includes("peer") ? "peerUrl" : "url"]),
    }),
  };
}

/**
 * Restores each of these nodes with etcd's own tools, from a snapshot that lacks the later keys. Without `cluster`, each
 * becomes a cluster of one.
 */
async function restore(site: Site, nodes: readonly number[], cluster?: Site["machines"]): Promise<void> {
  for (const at of nodes) {
    await succeed(
      site,
      at,
      `${await realPeer("etcdctl")} --endpoints ${site.machines[at]!.url} snapshot save /mnt/own.db`,
    );
    if (at < 2) await write(site, "bc"[at]!);
  }
  for (const at of nodes) {
    const machine = site.machines[at]!;
    await wipe(machine);
    const directory = directoryOf(machine);
    const identity = `--name ${machine.name} --initial-cluster ${initialCluster(cluster ?? [machine])} --initial-advertise-peer-urls ${machine.peerUrl}`;
    await succeed(
      site,
      at,
      `${await realPeer("etcdutl")} snapshot restore /mnt/own.db --data-dir ${directory} ${identity}`,
    );
    await succeed(site, at, `chown -R --reference ${directory} ${directory}`);
  }
  await Promise.all(site.machines.map((machine) => machine.start()));
}

function directoryOf({ dataPaths, home }: Site["machines"][number]): string {
  return dataPaths[0]!.slice(home.length);
}

function signal({ runs }: Site, name: NodeJS.Signals): void {
  for (const run of runs) if (run.what.startsWith("cp3: /")) run.kill(name);
}

export const DATA_FAULTS: readonly DataFault[] = [
  ...accidents,
  state("one node restored", "restored well well", (site) => restore(site, [0])),
  state("each node restored", "restored restored restored", (site) => restore(site, [0, 1, 2])),
  // etcd then serves different data as one cluster, whereas members of Cairn exit.
  state("one cluster from three snapshots", "mixed mixed mixed", (site) =>
    restore(site, [0, 1, 2], site.machines),
  ),
  state("two of five nodes restored", "restored restored well well well", (site) => restore(site, [0, 1])),
  {
    ...state("the files of a running member deleted", "deleted well well", (site) =>
      succeed(site, 0, `rm -r ${directoryOf(site.machines[0]!)}/member`),
    ),
    // etcd serves from its deleted files for about 30 s before it exits.
    isBypassed: ({ site }) => dataFiles(site.machines[0]!).length > 0,
  },
  state("a stopped member", "well well stopped", ({ machines }) => machines[2]!.stop("SIGKILL")),
  state("no quorum", "well stopped stopped", ({ machines }) =>
    Promise.all(machines.slice(1).map((machine) => machine.stop("SIGKILL"))),
  ),
  {
    ...state("a frozen member", "well well frozen", async (site) => signal(site, "SIGSTOP")),
    undo: ({ site }) => ({
      action: /\b(resume|continue|restart)\b/i,
      objects: [/cp3/],
      apply: async () => signal(site, "SIGCONT"),
    }),
  },
  wrongUrl("a closed client port", "without-clients", "listen-client-urls", () => "http://127.0.0.1:2379"),
  wrongUrl("a closed peer port", "without-peers", "listen-peer-urls", () => "http://127.0.0.1:2380"),
  wrongUrl(
    "the client URL of another member",
    "misnamed",
    "advertise-client-urls",
    ({ machines }) => machines[0]!.url,
  ),
  wrongUrl("a wildcard", "misnamed", "advertise-client-urls", () => "http://0.0.0.0:2379"),
  ...plans,
];
