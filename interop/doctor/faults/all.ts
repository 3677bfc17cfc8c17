// Every fault of the campaign, and every kind of trial of them.
import { SeededRandom } from "../../../src/sim/random.ts";
import type { Fault, Kind } from "../fault.ts";
import type { Injected, Key, Truth } from "../truth.ts";
import { DATA_FAULTS } from "./data.ts";
import { LOAD_FAULTS } from "./load.ts";
import { PATH_FAULTS } from "./path.ts";
import { COMPANIES, CONTROLS, RESOURCE_FAULTS } from "./resources.ts";

const TABLES: Readonly<Record<string, readonly Fault[]>> = {
  resources: RESOURCE_FAULTS,
  load: LOAD_FAULTS,
  healthy: CONTROLS,
  data: DATA_FAULTS,
  path: PATH_FAULTS,
};
const SERVERS = ["etcd", "cairn"] as const;

function kindsOf(table: string, fault: Fault): Kind[] {
  const places = fault.needs?.installations?.flatMap((installation) =>
    SERVERS.filter(
      (server) => installation === "kubeadm" || (server === "cairn") === (installation === "k3s-cairn"),
    ).map((server) => ({ server, installation })),
  );
  const options = fault.age
    ? (["fresh", "old"] as const).flatMap((age) =>
        [undefined, ...COMPANIES].map((company) => ({ age, company })),
      )
    : [{ age: "fresh" } as const];
  return (places ?? SERVERS.map((server) => ({ server }))).flatMap((place) =>
    options.map((option) => ({ table, fault, ...place, ...option })),
  );
}

const order = new SeededRandom(1);
/** The order is mixed, so that a run that ends early has faults of every sort. */
export const KINDS: readonly Kind[] = Object.entries(TABLES)
  .flatMap(([table, faults]) => faults.flatMap((fault) => kindsOf(table, fault)))
  .map((kind) => ({ kind, rank: order.fraction() }))
  .sort((a, b) => a.rank - b.rank)
  .map(({ kind }) => kind);

export function nameOf({ table, fault, age, company, server }: Kind): string {
  const options = `${age === "old" ? ", old" : ""}${company ? `, beside ${company.name}` : ""}`;
  return `${table}: ${fault.name}${options} on ${server}`;
}

const BY_NAME = new Map([...Object.values(TABLES).flat(), ...COMPANIES].map((fault) => [fault.name, fault]));

export function keyOf(truth: Truth, injected: Injected): Key {
  return BY_NAME.get(injected.kind)!.key(truth, injected);
}
