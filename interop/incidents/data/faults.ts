// The accidents of data and membership: those that precede the procedures of docs/recovery.md, the states of the
// recovery plans, and the states of a single member. Each is injected into a running cluster without keys.

import type { Remedy } from "../../../test/framework/literal-operator.ts";
import { realPeer } from "../../../test/framework/peers/go-programs.ts";
import { injectFault, PLANS, statesOf } from "../../cases/operations/plans.ts";
import { ACCIDENTS, NEWEST } from "../../operator-errors/accidents.ts";
import { dataFiles, initialCluster, type Site, succeed, wipe, write } from "../../operator-errors/site.ts";

export type DataFault = {
  readonly name: string;
  readonly size: number;
  /** The keys of which no intact copy is left. */
  readonly destroyed?: string;
  /** The cluster may work despite this fault. It counts as repaired only after the remedy, or when this is true. */
  readonly isBypassed?: ((site: Site) => boolean) | "never";
  readonly inject: (site: Site) => Promise<unknown>;
  readonly remedy?: (site: Site) => Remedy;
};

/** An operator who has logged in to the machine knows its new address. */
function setAddress(site: Site): Remedy {
  const command = `cairn member set-address ${new URL(site.machines[2]!.url).hostname} --apply`;
  return { action: /set-address/, objects: [/cp3/], apply: () => site.machines[2]!.run({ command }) };
}

/** An accident without a strike is planned work, in which the doctor has nothing to find. */
const accidents = ACCIDENTS.filter(({ strike }) => strike !== undefined).map(
  ({ name, prepare, strike }): DataFault => ({
    ...{ name: `accident: ${name}`, size: 3 },
    ...(name === "new address" && { remedy: setAddress }),
    async inject(site) {
      await write(site, "a");
      await prepare(site);
      await write(site, NEWEST);
      await strike!(site);
    },
  }),
);

const plans = PLANS.map(
  (plan): DataFault => ({
    ...{ name: `plan: ${plan}`, size: statesOf(plan).length },
    destroyed: /well|stopped/.test(plan) ? "" : plan.includes("behind") ? "c" : "bc",
    inject: (site) => injectFault(site, statesOf(plan), plan.includes("+backup")),
  }),
);

function state(name: string, strike: DataFault["inject"]): DataFault {
  const inject = async (site: Site): Promise<void> => {
    await write(site, "a");
    await strike(site);
  };
  return { name: `state: ${name}`, size: 3, inject };
}

async function restartWith({ machines }: Site, flag: string, value: string): Promise<void> {
  await machines[2]!.stop();
  machines[2]!.setFlags({ [flag]: value });
  await machines[2]!.start();
}

function wrongUrl(name: string, flag: string, wrong: (site: Site) => string): DataFault {
  return {
    ...state(name, (site) => restartWith(site, flag, wrong(site))),
    isBypassed: "never",
    remedy: (site) => ({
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
    const identity = `--name ${machine.name} --initial-cluster ${initialCluster(cluster ?? [machine])} --initial-advertise-peer-urls ${machine.peerUrl}`;
    await succeed(
      site,
      at,
      `${await realPeer("etcdutl")} snapshot restore /mnt/own.db --data-dir /var/lib/etcd ${identity}`,
    );
  }
  await Promise.all(site.machines.map((machine) => machine.start()));
}

function signal({ runs }: Site, name: NodeJS.Signals): void {
  for (const run of runs) if (run.what.startsWith("cp3: /")) run.kill(name);
}

export const DATA_FAULTS: readonly DataFault[] = [
  ...accidents,
  state("one node restored", (site) => restore(site, [0])),
  state("each node restored", (site) => restore(site, [0, 1, 2])),
  // etcd then serves different data as one cluster, whereas members of Cairn exit.
  state("one cluster from three snapshots", (site) => restore(site, [0, 1, 2], site.machines)),
  { ...state("two of five nodes restored", (site) => restore(site, [0, 1])), size: 5 },
  {
    ...state("the files of a running member deleted", (site) =>
      succeed(site, 0, "rm -r /var/lib/etcd/member"),
    ),
    // etcd serves from its deleted files for about 30 s before it exits.
    isBypassed: ({ machines }) => dataFiles(machines[0]!).length > 0,
  },
  state("a stopped member", ({ machines }) => machines[2]!.stop("SIGKILL")),
  state("no quorum", ({ machines }) =>
    Promise.all(machines.slice(1).map((machine) => machine.stop("SIGKILL"))),
  ),
  {
    ...state("a frozen member", async (site) => signal(site, "SIGSTOP")),
    remedy: (site) => ({
      action: /\b(resume|continue|restart)\b/i,
      objects: [/cp3/],
      apply: async () => signal(site, "SIGCONT"),
    }),
  },
  wrongUrl("a closed client port", "listen-client-urls", () => "http://127.0.0.1:2379"),
  wrongUrl("a closed peer port", "listen-peer-urls", () => "http://127.0.0.1:2380"),
  wrongUrl("the client URL of another member", "advertise-client-urls", ({ machines }) => machines[0]!.url),
  wrongUrl("a wildcard", "advertise-client-urls", () => "http://0.0.0.0:2379"),
  ...plans,
];
