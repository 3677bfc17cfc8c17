// The steps that restore a snapshot on all members, as a new cluster with a higher revision.
import { snapshotsIn } from "../facts/backup-facts.ts";
import { cluster } from "../facts/cluster-facts.ts";
import { nodeOf, nodesOf } from "../facts/node-facts.ts";
import type { Step } from "../finding.ts";
import type { ListedMember, Observation } from "../observation.ts";
import { startStep, stopStep } from "./member-commands.ts";

/** What etcd uses without --initial-cluster-token. */
const DEFAULT_TOKEN = "etcd-cluster";

export function restoreSteps(seen: Observation): Step[] {
  const { voters, learners } = cluster(seen);
  const members = [...voters, ...learners].filter(({ name }) => name !== "");
  const snapshot = newestSnapshot(seen);
  const file = snapshot ?? "SNAPSHOT.db";
  return [
    ...members.map(({ name }) => stopStep(seen, name, `stop ${name}, if it runs.`)),
    ...(snapshot === undefined ? [{ text: "find the newest snapshot: SNAPSHOT.db in these commands." }] : []),
    ...members.map((member) => ({
      text: `restore the snapshot on ${member.name}; copy the file to its machine first. The higher revision tells clients that their caches are old.`,
      command: restoreCommand(seen, member, members, file),
      on: member.name,
      destructive: true,
    })),
    ...members.map(({ name }) => startStep(seen, name)),
    { text: "restart the API servers, controller managers and schedulers." },
  ];
}

function restoreCommand(
  seen: Observation,
  { name, peerUrls }: ListedMember,
  members: readonly ListedMember[],
  file: string,
): string {
  const node = nodeOf(seen, name);
  const directory = node?.dataDirectory ?? "/var/lib/etcd";
  const all = members.flatMap((one) => one.peerUrls.map((url) => `${one.name}=${url}`)).join(",");
  const flags = [
    `--data-dir=${directory}`,
    `--name=${name}`,
    `--initial-cluster=${all}`,
    `--initial-advertise-peer-urls=${peerUrls.join(",")}`,
    `--initial-cluster-token=${node?.flags["initial-cluster-token"] ?? DEFAULT_TOKEN}`,
    "--bump-revision=1000000000 --mark-compacted",
  ];
  const aside = node?.hasData === false ? `rm -rf ${directory}` : `mv ${directory} ${directory}.old`;
  return `${aside} && etcdutl snapshot restore ${file} ${flags.join(" ")}`;
}

function newestSnapshot(seen: Observation): string | undefined {
  const all = nodesOf(seen).flatMap((node) => snapshotsIn({ ...seen, node }) ?? []);
  return all
    .filter(({ intact }) => intact !== false)
    .sort((a, b) => Date.parse(b.modified) - Date.parse(a.modified))[0]?.path;
}
