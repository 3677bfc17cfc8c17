// The hosts that `cairn cluster add` and `replace` bring into a running cluster: which must be set up, and with what.

import { resolve } from "node:path";
import { CAIRN_RELEASE } from "../../base/version.ts";
import { clusterFolders } from "../cert/cluster-folders.ts";
import type { Driver } from "../fleet/driver.ts";
import { nameOf } from "../host/cluster/peer.ts";
import { argv } from "../host/command.ts";
import { Refusal } from "../host/procedure/plan.ts";
import { issuersOf, signerFor } from "./keys.ts";
import type { Leaver } from "./leavers.ts";
import { flagsOf, hostIn, initialCluster, listedBy } from "./member-flags.ts";
import { addressesOf, memberNameOf, type Newcomer, requireBare, type Trust } from "./newcomers.ts";
import { PORTS } from "./node/layout.ts";
import type { Found } from "./node/survey.ts";
import { type Cluster, commandFor, type Entry, entryOf, isMadeFor, type Node } from "./nodes.ts";
import { mixProblem } from "./releases.ts";

/** `isInPlace` means that the host is to replace its own member. */
export type Purpose = { readonly leavers: readonly Leaver[]; readonly isInPlace: boolean };

const addressOf = ({ peerUrls }: Entry): string => hostIn(peerUrls[0]!);

/** Returns those of the hosts that must be set up. The others have been, by an earlier run or by hand. */
export async function arrivalsOf(
  driver: Driver,
  cluster: Cluster,
  coming: readonly Node[],
  purpose: Purpose,
): Promise<Newcomer[]> {
  const bare = coming.filter((node) => !isSetUp(cluster, node));
  if (bare.length === 0) return [];
  for (const node of bare) requireBare(node, { mayHaveRemoved: true });
  const problem = cluster.members
    .map(({ release }) => release && mixProblem(release, CAIRN_RELEASE))
    .find(Boolean);
  if (problem) throw new Refusal(`${problem}. Run this command with the cluster's release`);
  const addresses = await addressesOf(driver, bare, cluster.members.map(addressOf));
  return bare.map((node, at) => {
    const address = addresses[at]!;
    const earlier = cluster.members.find(
      (entry) => [address, node.name].includes(addressOf(entry)) || entry.name === memberNameOf(node),
    );
    requireMeant(driver, cluster, node, earlier, purpose);
    const own = flagsOf(
      (purpose.isInPlace && earlier?.name) || memberNameOf(node),
      address,
      cluster.via.member!.flags,
    );
    const others = cluster.members.filter(({ name }) => name !== "" && name !== own["name"]);
    const flags = {
      ...own,
      "initial-cluster": initialCluster([...others, listedBy(own)]),
      "initial-cluster-state": "existing",
    };
    return { node, address, flags };
  });
}

function isSetUp(cluster: Cluster, node: Node): boolean {
  const { member } = node;
  return member?.isDisabled === false && (entryOf(cluster, node) !== undefined || isMadeFor(cluster, member));
}

/** `earlier` is the member that this host has had, or whose name or address it takes. */
function requireMeant(
  driver: Driver,
  { members }: Cluster,
  node: Node,
  earlier: Entry | undefined,
  { leavers, isInPlace }: Purpose,
): void {
  if (earlier?.state === "serving")
    throw new Refusal(
      `${node.name} has no member, but ${nameOf(earlier)} serves under its name or address, at ${earlier.peerUrls}`,
    );
  // A host that was wiped looks new. If it were added, the cluster would wait for its old member forever.
  if (earlier !== undefined && !isInPlace && !leavers.some(({ entry }) => entry === earlier))
    throw new Refusal(
      `${node.name} is the host of the member ${nameOf(earlier)}, and has lost its data`,
      commandFor(
        driver,
        argv`cluster replace ${node.host.name}`,
        driver.hosts.map((host) => ({ host })),
      ),
    );
  // A host is set up before the old member is removed. So this is a mistyped name, and no interrupted command.
  if (isInPlace ? earlier === undefined : leavers.some(({ entry }) => entry === undefined))
    throw new Refusal(
      `the cluster has no member ${leavers[0]?.name ?? `at ${node.name}`}. Its members are ${members.map(nameOf).join(", ")}. For a further one, use "cairn cluster add"`,
    );
}

/** The first of `nodes` is the model. */
export function trustOf(
  { invocation: { flags } }: Driver,
  nodes: readonly Node[],
  newcomer: Newcomer,
): Trust {
  const places = flags.string("keys") === "" ? clusterFolders() : [resolve(flags.string("keys"))];
  const members = [...new Set(nodes)].map(({ member }) => member!);
  const model = members[0]!;
  // A name that all members have is a login, or one that their peers require.
  const shared = (nameIn: (member: Found) => string | undefined): string | undefined =>
    members.every((one) => nameIn(one) === nameIn(model)) && (members.length > 1 || nameIn(model) === "root")
      ? nameIn(model)
      : undefined;
  const ports = PORTS.map(({ prefix }, at) => {
    if (newcomer.flags[`${prefix}cert-file`] === undefined) return undefined;
    const { trusted: own, leaf, commonName } = model.ports[at]!;
    const trusted = own.length > 0 ? own : issuersOf(leaf ?? "", places);
    const isRequired = prefix === "peer-" && Boolean(model.flags["peer-cert-allowed-cn"]);
    return {
      trusted,
      signer: signerFor(trusted, places),
      commonName: isRequired ? commonName : shared(({ ports }) => ports[at]!.commonName),
    };
  });
  return { ports, login: shared(({ login }) => login) };
}
