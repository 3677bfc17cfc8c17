// What a cluster contains, beside the copies on this node: the refusal to join one that was emptied, and the count that
// ends a repair. A member that serves is no proof of a repair, because an empty store serves too.

import { countOf } from "../../../base/count-of.ts";
import { sh } from "../../../base/shell.ts";
import type { FlagSpec } from "../../../cli/flag.ts";
import { bool } from "../../../cli/specs.ts";
import { RpcError } from "../../../client/errors.ts";
import { orProblem, withClient } from "../cluster/ask.ts";
import { nameOf, type Peer } from "../cluster/peer.ts";
import { probe } from "../cluster/survey.ts";
import { argv } from "../command.ts";
import { type Candidate, newestFirst } from "../copies/choice.ts";
import { emptiedOf, emptiedText, hasTrustedData, isNewStore } from "../copies/emptied.ts";
import type { History } from "../copies/history.ts";
import { inventoryOf } from "../copies/inventory.ts";
import { kubeadmPrefix, readStore } from "../copies/served-store.ts";
import type { DirectoryFacts } from "../data-directory/facts.ts";
import { MachineFiles } from "../settings/machine-files.ts";
import { apiServerFlags } from "../settings/static-pods.ts";
import { doctorOn, listedOf, otherNode } from "./caller.ts";
import type { LocalMember } from "./local-member.ts";
import { Refusal, type Step } from "./plan.ts";
import type { Procedure, Reach } from "./procedure.ts";

type Caller = Pick<Procedure, "here">;

export const ACCEPT_EMPTY: FlagSpec = bool(
  "accept-empty",
  "join the cluster although it has started without its earlier data",
);

const EXPORTED_FILE = "exported.db";

/** `modelCopies` replaces the search in tests. */
async function copiesOn(local: LocalMember & { readonly modelCopies?: readonly Candidate[] }) {
  return local.modelCopies ?? (await inventoryOf(local)).copies;
}

async function prefixOn({ settings }: LocalMember): Promise<string | undefined> {
  return kubeadmPrefix(settings.flags, await apiServerFlags(new MachineFiles("")));
}

async function isNew({ access }: Reach, { endpoint, status }: Peer): Promise<boolean> {
  const { timeoutMillis } = access;
  const { raftIndex } = await withClient(access, endpoint!, (client) =>
    client.maintenance.status({ timeoutMillis }),
  );
  return status !== undefined && isNewStore({ revision: status.revision, raftIndex });
}

async function examine(reach: Reach, peer: Peer, copies: readonly Candidate[], isCompared: boolean) {
  const { local, access } = reach;
  const question = {
    prefix: await prefixOn(local),
    isCompared,
    serializable: false,
    timeoutMillis: access.timeoutMillis,
  };
  const store = await withClient(access, peer.endpoint!, (client) => readStore(client, question));
  const cluster = { store, isNew: await isNew(reach, peer), members: peer.members ?? [] };
  return { store, emptied: emptiedOf(cluster, copies, Date.now()) };
}

/** Throws a Refusal if `via` is known to serve a store that was emptied. `facts` are those of the local directory. */
export async function refuseEmptied(reach: Reach, via: Peer, facts: DirectoryFacts): Promise<void> {
  const { local } = reach;
  const mayBeEmptied = (await orProblem(isNew(reach, via))) === true;
  if (!mayBeEmptied && (await prefixOn(local)) === undefined) return;
  const read = await orProblem(examine(reach, via, mayBeEmptied ? await copiesOn(local) : [], mayBeEmptied));
  // The comparison of the local data reports a cluster that cannot be read.
  if (read instanceof RpcError) return;
  const { store, emptied } = read;
  const hasOnlyData = store.revision === 1 && (facts.revision ?? 0) > 1;
  if (emptied === undefined && !hasOnlyData) return;
  const sign = emptied ? emptiedText(emptied, store) : `and ${local.dataDirectory} has data`;
  const isHere = (facts.revision ?? 0) > 1 || emptied!.earlier.length > 0;
  throw new Refusal(
    `${nameOf(via)} serves a new store, ${sign}. A join would not bring that data back, and the doctor says what does. ` +
      `Only if the cluster was created again on purpose, run cairn member join with --${ACCEPT_EMPTY.name}`,
    doctorOn(isHere ? local.name : otherNode(nameOf(via))),
  );
}

/** The last step of a restore or a join. It never fails, because the repair is complete by then. */
export function countStep(reach: Reach & Caller): Step {
  let caveat: string | undefined;
  const run: Step["run"] = async (report) => {
    const copies = await copiesOn(reach.local);
    const own = await probe(listedOf(reach.local), reach.access);
    const read = own.endpoint === undefined ? undefined : await orProblem(examine(reach, own, copies, true));
    if (read === undefined || read instanceof RpcError) {
      caveat = `the keys could not be counted (${read?.message ?? own.failure?.text}). Check that the cluster has its data.`;
      return;
    }
    const { store, emptied } = read;
    const { keys = 0 } = store;
    // What the repair itself has set aside is the data that the operator wanted to replace.
    const counted = (emptied?.earlier ?? copies).filter(
      (one) => hasTrustedData(one) && one.keys !== undefined,
    );
    const [newest] = counted.sort(
      (a, b) => Number(!!a.isSetAside) - Number(!!b.isSetAside) || newestFirst(a, b),
    );
    const theirs = newest
      ? `The newest copy on this node, ${newest.path}, has ${contentsText(newest)}.`
      : "This node has no copy to compare that with.";
    report(`The cluster has ${contentsText(store)}. ${theirs}`);
    const doubt = emptied
      ? `the cluster serves a new store, ${emptiedText(emptied, store)}`
      : keys === 0
        ? "the cluster is empty"
        : 2 * keys < (newest?.keys ?? 0) && `the cluster has less than half of what ${newest!.path} has`;
    // The doctor reports only a cluster that was emptied, and not one that was restored from older data.
    const way = emptied || !newest?.keys ? "run cairn doctor on each node." : wayToRestore(reach, newest);
    if (doubt) caveat = `${doubt}. Unless that is intended, ${way}`;
  };
  return {
    text: "Count what the cluster contains, beside the newest copy.",
    run,
    changesNothing: true,
    caveat: () => caveat,
  };
}

/** Ends with a command, and so without a full stop. */
function wayToRestore({ here }: Caller, { path, isDirectory, walDirectory }: Candidate): string {
  const dryRun = (file: string): string => here(argv`restore ${file}`).command;
  if (!isDirectory) return `begin with this dry run: ${dryRun(path)}`;
  const wal = walDirectory === undefined ? [] : [sh` --wal-dir=${walDirectory}`];
  const save = sh`cairn export --data-dir=${path}${wal} ${EXPORTED_FILE}`;
  return `save that copy, and begin with a dry run: ${save} && ${dryRun(EXPORTED_FILE)}`;
}

function contentsText({ keys = 0, kubernetes }: History): string {
  if (kubernetes === undefined) return countOf(keys, "key");
  const { nodes, namespaces, pods } = kubernetes;
  return `${countOf(keys, "object")} (${countOf(nodes, "node")}, ${countOf(namespaces, "namespace")}, ${countOf(pods, "pod")})`;
}
