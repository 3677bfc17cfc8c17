// What `cairn member switch` and `join` must know about versions. An etcd that is older than its cluster, or that is given a flag of
// another version, exits at its start, after the member has already been removed. So both are settled before that.

import { errors } from "../../base/errors.ts";
import { RpcError } from "../../client/errors.ts";
import type { ServiceClient } from "../../client/services/service-client.ts";
import { experimentalFlag } from "../../config/experimental-flags.ts";
import { OLDEST_PEER } from "../../core/cluster/versions.ts";
import { DowngradeAction } from "../../wire/generated/etcdserverpb.ts";
import { type Access, networkOf, orProblem, releaseOf, withClient } from "../host/cluster/ask.ts";
import { nameOf, type Peer } from "../host/cluster/peer.ts";
import { firstToAgree, minorOf } from "../host/cluster/versions.ts";
import type { DirectoryFacts } from "../host/data-directory/facts.ts";
import { Refusal, type Step, waitUntil } from "../host/procedure/plan.ts";
import type { Procedure } from "../host/procedure/procedure.ts";
import { tryProgram } from "../host/procedure/programs.ts";
import { allPeers, type Surroundings, waysToQuorum } from "../host/procedure/surroundings.ts";
import { flagsIn } from "../host/settings/flags.ts";
import type { MemberSettings } from "../host/settings/member-settings.ts";
import type { Serving } from "./cluster.ts";

/** The leader decides on the cluster's version every four seconds. */
const DOWNGRADE_SECONDS = 60;

/**
 * Returns the image's tag, which begins with the version for etcd's images. An image cannot be run with --version here.
 */
export function versionOfImage(image: string): string {
  return image.replace(/@.*/, "").split(":").at(-1)!;
}

/** Without the version, neither the flags nor the cluster's version could be checked before the member is removed. */
export function checkImageVersion(image: string): Refusal | undefined {
  if (minorOf(versionOfImage(image)) !== undefined) return undefined;
  return new Refusal(
    `the name ${image} does not show its version of etcd. Give --image a tag that does, such as etcd:3.6.5-0 or etcd:3.6.5-0@sha256:DIGEST`,
  );
}

/** `about` is the output of --version. */
export function versionIn(about: string): string {
  return /Version: (\S+)/.exec(about)?.[1] ?? "";
}

/**
 * The version of the installed program, or else of the running one. It is "" if neither can be told, and if
 * it does not matter, because a downgrade keeps the cluster's version from rising.
 */
export async function joiningVersion(
  { local, access }: Pick<Procedure, "local" | "access">,
  cluster: Serving,
  own: Peer | undefined,
): Promise<string> {
  const { image, launcher } = local.settings;
  const { downgradeInfo } = await cluster.call(({ maintenance }) =>
    maintenance.status({ timeoutMillis: access.timeoutMillis }),
  );
  if (downgradeInfo?.enabled) return "";
  const about = launcher && (await tryProgram([launcher.program, "--version"]));
  const installed = image !== undefined ? versionOfImage(image) : about?.ok ? versionIn(about.output) : "";
  return minorOf(installed) === undefined ? (own?.status?.version ?? "") : installed;
}

export async function serverOf(access: Access, peer: Peer): Promise<"etcd" | "cairn" | undefined> {
  const release = await releaseOf(access, peer);
  return release === undefined ? undefined : release.startsWith("Cairn") ? "cairn" : "etcd";
}

async function clusterMinorAt(access: Access, { endpoint }: Peer): Promise<number | undefined> {
  const page = await networkOf(access).httpGet(
    `${endpoint}/version`,
    access.timeoutMillis,
    access.options.tls,
  );
  return minorOf((page.ok && /"etcdcluster":"([\d.]+)"/.exec(page.body)?.[1]) || "");
}

/** The step that lowers the cluster's version to that of the program, if it is higher. */
export async function downgradeSteps(
  procedure: Procedure,
  minor: number | undefined,
  found: Surroundings,
  facts: DirectoryFacts,
): Promise<Step[]> {
  const { access } = procedure;
  if (minor === undefined) return [];
  if (minor < OLDEST_PEER.minor)
    throw new Refusal(
      `etcd 3.${minor} cannot take over from Cairn: use etcd 3.${OLDEST_PEER.minor} or later`,
    );
  const peers = allPeers(found);
  const via = peers.find(({ state }) => state === "serving");
  const current = (via && (await clusterMinorAt(access, via))) ?? minorOf(facts.clusterVersion ?? "");
  if (current === undefined || minor >= current) return [];
  const problem = `etcd 3.${minor} cannot join a cluster of version 3.${current}, and the version can be lowered only while all members`;
  const down = peers.filter(({ state }) => state !== "serving");
  if (via === undefined || down.length > 0)
    throw new Refusal(
      `${problem} serve. Use etcd 3.${current}, or start the members with Cairn first`,
      ...waysToQuorum(procedure, down),
    );
  for (const peer of peers)
    if ((await serverOf(access, peer)) !== "cairn")
      throw new Refusal(
        `${problem} run Cairn. Use etcd 3.${current}, or switch ${nameOf(peer)} to Cairn first`,
      );
  return [
    {
      text: `Lower the cluster's version from 3.${current} to 3.${minor}, so that etcd 3.${minor} can join.`,
      run: (report) => waitUntil(() => lower(access, peers, minor), DOWNGRADE_SECONDS, report),
    },
  ];
}

/**
 * Refuses to begin a mix of Cairn and an etcd that would apply requests which Cairn rejects. The patch releases
 * differ only in what they check for a user or under an alarm, so a cluster with neither may go on. So may one that is mixed already, which
 * a refusal would keep so. `version` is that of the etcd to which the member switches, if it does.
 */
export async function refuseDisagreeingEtcd(
  { access }: Pick<Procedure, "access">,
  { others }: Pick<Surroundings, "others">,
  version: string | undefined,
): Promise<void> {
  const serving = others.filter(({ state }) => state === "serving");
  const versions = version === undefined ? serving.map(({ status }) => status?.version ?? "") : [version];
  const old = versions.find((each) => firstToAgree(each) !== undefined);
  if (old === undefined || serving.length === 0) return;
  for (const peer of serving)
    if ((await serverOf(access, peer)) === (version === undefined ? "cairn" : "etcd")) return;
  const options = { timeoutMillis: access.timeoutMillis };
  const ask = <T>(call: (client: ServiceClient) => Promise<T>): Promise<T | RpcError> =>
    orProblem(withClient(access, serving[0]!.endpoint!, call));
  const [auth, alarms] = await Promise.all([
    ask((client) => client.auth.status(options)),
    ask((client) => client.maintenance.alarmList(options)),
  ]);
  const hasUsers =
    auth instanceof RpcError ? auth.is(errors.userEmpty) || auth.is(errors.permissionDenied) : auth.enabled;
  const hasAlarm = !(alarms instanceof RpcError) && alarms.alarms.length > 0;
  if (!hasUsers && !hasAlarm) return;
  const fix = version === undefined ? "Upgrade the other members to" : "Use";
  throw new Refusal(
    `etcd ${old} applies some requests that Cairn rejects ${hasUsers ? "for lack of a permission" : "under an alarm"}, so the members' data could differ. ` +
      `${fix} etcd ${firstToAgree(old)} or a later patch release${hasUsers ? "" : ", or end the alarm"} first`,
  );
}

/** Requests the next lower version, and returns what is still missing. */
async function lower(access: Access, peers: readonly Peer[], minor: number): Promise<string | undefined> {
  const minors = await Promise.all(peers.map((peer) => clusterMinorAt(access, peer)));
  if (minors.includes(undefined)) return `${nameOf(peers[minors.indexOf(undefined)]!)} does not respond`;
  const highest = Math.max(...(minors as number[]));
  if (highest <= minor) return undefined;
  const outcome = await orProblem(
    withClient(access, peers[0]!.endpoint!, ({ maintenance }) =>
      maintenance.downgrade(DowngradeAction.ENABLE, `3.${highest - 1}`, {
        timeoutMillis: access.timeoutMillis,
      }),
    ),
  );
  return `the cluster has version 3.${highest}${outcome instanceof RpcError ? ` (${outcome.message})` : ""}`;
}

/** etcd 3.6 renamed the --experimental-* flags. Cairn and 3.6 accept both names, 3.5 only the old, and 3.7 only the new. */
export function refuseUnknownFlags(
  { flags, nextFlags = flags, pod, launch }: Pick<MemberSettings, "flags" | "nextFlags" | "pod" | "launch">,
  minor: number | undefined,
): void {
  const isUnknown = (name: string): boolean =>
    minor === 5
      ? name === "feature-gates" || experimentalFlag(`experimental-${name}`)?.flag !== undefined
      : minor !== undefined && minor >= 7 && experimentalFlag(name) !== undefined;
  // etcd ignores an unknown variable, and an unknown key of its configuration file.
  const unknown = Object.keys(nextFlags).filter(
    (name) => isUnknown(name) && (pod !== undefined || name in flagsIn(launch?.().args ?? [])),
  );
  if (unknown.length > 0)
    throw new Refusal(
      `etcd 3.${minor} would exit, because it has no --${unknown.join(" and no --")}. Change ${pod?.manifest ?? "the unit"} first, as docs/migration.md describes`,
    );
  // An unknown gate is fatal wherever it is set. etcd 3.5 has no gates, and so ignores the variable and the key.
  const gates = (nextFlags["feature-gates"] ?? "").split(",").map((pair) => pair.split("=")[0]!.trim());
  if (minor !== 5 && gates.includes("EarlyCommit"))
    throw new Refusal(
      `etcd would exit, because it has no feature gate EarlyCommit. First remove that gate from ${pod?.manifest ?? "the unit, or from its environment or configuration file"}`,
    );
}
