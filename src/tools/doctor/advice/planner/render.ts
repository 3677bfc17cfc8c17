// Turns the planner's actions into steps: a sentence, a node and one command. It decides nothing.

import { countOf } from "../../../../base/count-of.ts";
import { rescueFile } from "../../../../base/rescue-file.ts";
import { type Shell, sh } from "../../../../base/shell.ts";
import { publicUrl, removalName, sharesUrl } from "../../../host/cluster/peer.ts";
import { argv, textOf, type Words } from "../../../host/command.ts";
import {
  type Candidate,
  chooseCopy,
  type Data,
  precedes,
  relationOf,
  rivalsOfMember,
} from "../../../host/copies/choice.ts";
import { compareKnownParts } from "../../../host/copies/compare.ts";
import { copyTable } from "../../../host/copies/copy-table.ts";
import { SALVAGED_FILE, salvageWords } from "../../../host/data-directory/salvage.ts";
import type { Step } from "../../model/finding.ts";
import type { DirectoryView, Observation } from "../../model/observation.ts";
import {
  cairnCommand,
  goneFlag,
  isBareNode,
  rescueSteps,
  saveStep,
  startStep,
  stopStep,
} from "../member-commands.ts";
import { type Action, type Copy, type Loss, type Situation, wasRestored } from "./plan.ts";
import type { Machine } from "./situation.ts";

export type Scene = {
  readonly observation: Observation;
  readonly machines: readonly Machine[];
  readonly situation: Situation;
};

export const FIND_BACKUP =
  "Fetch a snapshot and run the doctor with `--backup-dir`, or use `cairn restore --store` with a store of `cairn backup`. If there is none, `kubeadm upgrade` may have left a copy in /etc/kubernetes/tmp/kubeadm-backup-etcd-*: give its etcd/member/snap/db to `cairn restore --skip-hash-check`, or for Cairn make a snapshot of it with `cairn export`.";
export const NOT_PROPOSED =
  "Restore one of these copies with `cairn restore` only if you know where it comes from:";
const CHOOSE =
  "choose the data to restore: no copy is known to be the newest of this cluster. For another one, change the path in the command";
const DRY_RUN = "This dry run names what is lost. Then run the command that it prints";
const ALL_SERVE = "all members serve";
const MAY_REFUSE = "If data may be lost, the command lists it, and changes nothing until you accept that";

export function render(actions: readonly Action[], scene: Scene): Step[] {
  const machine = (name: string) => scene.machines.find((one) => one.name === name);
  const taken = actions.flatMap((action) =>
    action.do === "stop"
      ? (machine(action.on)?.node?.flags["initial-advertise-peer-urls"]?.split(",") ?? [])
      : [],
  );
  // A server with another id may run at a member's peer URL, as after a restore on one node. A start there would only
  // start that server again.
  const isPossible = (action: Action): boolean =>
    action.do !== "start" ||
    machine(action.on)?.node !== undefined ||
    !sharesUrl(taken, machine(action.on)?.peerUrls ?? []);
  const steps = actions
    .filter(isPossible)
    .flatMap((action) => ("on" in action ? stepOf(action, scene) : question(action, scene)));
  const restore = actions.find((action) => action.do === "restore");
  if (restore?.backup !== undefined)
    steps.unshift(...fileOf(scene.observation, restore.on, restore.backup).steps);
  // A restore stops every member.
  const stopping = restore ? scene.machines : [];
  return [...stopping.flatMap(({ view }) => rescueSteps(scene.observation, view)), ...steps];
}

export function tableOf({ candidates = [], unsearched }: Situation, chosen?: Data): string[] {
  return copyTable(candidates, chosen, unsearched);
}

/** The table has only the copies that no member uses, but the answer may be what is left of a member's own data. */
function damagedLines({ copies }: Situation, machines: readonly Machine[], chosen: Data): string[] {
  return copies.flatMap((copy) => {
    const { name, state, hasDatabase, active } = copy;
    const path = machines.find((one) => one.name === name)?.node?.dataDirectory;
    if (state !== "damaged" || !hasDatabase || path === undefined || precedes(copy, chosen)) return [];
    const time = active === undefined ? "" : `, was last active at ${active},`;
    return `${path} of ${described(copy)} is damaged${time} and may have later writes: to salvage it, run the doctor with \`${sh`--keep ${name}`}\``;
  });
}

/** A restore needs a snapshot file, so a directory is exported first. */
export function fileOf(observation: Observation, on: string, { path, isDirectory, walDirectory }: Candidate) {
  if (!isDirectory) return { file: path, steps: [] };
  const text = `if ${path} is this member's data and was only moved, put it back while the member is stopped, and run the doctor again. Otherwise make a snapshot of it.`;
  const wal = walDirectory === undefined ? [] : [sh` --wal-dir ${walDirectory}`];
  const step = saveStep(observation, on, text, sh`cairn export --data-dir ${path}${wal}`);
  return { file: rescueFile(observation.takenAt), steps: [step] };
}

function stepOf(action: Extract<Action, { on: string }>, { observation, machines, situation }: Scene): Step {
  const { on } = action;
  const machine = (name: string): Machine => machines.find((one) => one.name === name)!;
  const known = situation.copies.find((one) => one.name === on)!;
  const step = (text: string, words: Words, loss?: Loss, endpoint?: string): Step => ({
    text: loss === undefined ? text : `${text} ${loss.text} ${loss.isChosen ? DRY_RUN : MAY_REFUSE}.`,
    ...cairnCommand(observation, on, loss?.isChosen ? words : argv`${words} --apply`, endpoint),
    ...("gone" in action && action.gone?.length ? { gone: action.gone } : {}),
    ...(loss?.isChosen && { isDryRun: true }),
    destructive: true,
    ...(loss !== undefined || action.do === "restore" ? { losesData: true } : {}),
  });
  switch (action.do) {
    case "start":
      if (action.cutOff !== undefined) {
        const text = `start ${on}, whose machine responds: a quorum does not need ${action.cutOff.join(", ")}. Skip this only if a cluster was restored or forced there.`;
        return startStep(observation, on, text, [...action.gone, ...action.cutOff]);
      }
      return known.state === "unseen"
        ? startStep(observation, on, `start ${on}, if its machine is up: that loses nothing.`, action.gone)
        : startStep(observation, on, undefined, action.gone);
    case "stop":
      // A plan stops a member that serves only to replace its whole cluster.
      return stopStep(observation, on, undefined, known.state === "serving");
    case "remove": {
      const { member } = action;
      const entry = machine(on).view?.memberList?.find((one) => machine(member).listed.includes(one));
      const removes = entry?.name ? removalName(entry) : member;
      return { ...step(`remove ${member} from the cluster.`, ["member", "remove", removes]), removes };
    }
    case "join": {
      const words = argv`member join ${goneFlag(action.gone)}`;
      const via = urlOf(observation, machine(action.via));
      if (known.state === "serving" && machine(on).view?.status?.isLearner && action.loss === undefined)
        return { ...step(`promote ${on} to a voting member.`, words, undefined, via), destructive: false };
      const old = known.state === "wiped" ? "" : " Its old data is renamed, not deleted.";
      const text = `join ${on} as a new member, with the data of ${action.via}.${old}`;
      const isHarmless = known.state === "wiped" && action.loss === undefined;
      return { ...step(text, words, action.loss, via), destructive: !isHarmless };
    }
    case "restore": {
      const { backup, loss } = action;
      const directory = machine(on).node?.directory;
      const hasWal = mayReplay(directory);
      const unless = hasWal ? "" : ", unless the data is only on a volume that is not mounted";
      const source =
        backup === undefined
          ? `the data of ${described(known)}`
          : `${backup.path} of ${backup.active ?? backup.modified}${unless}`;
      const file = backup && fileOf(observation, on, backup).file;
      const wordsFor = (from: Words): Words => argv`restore ${from} ${goneFlag(action.gone)}`;
      const words = wordsFor(file === undefined ? argv`--from-member` : argv`${file}`);
      // The plan restores one node, and the others join it.
      const only = isBareNode(machine(on).node) && machines.length > 1 ? ["--only-here"] : [];
      const dryRunOf = (path: string): Shell =>
        cairnCommand(observation, on, argv`${wordsFor(argv`${path}`)} ${only}`).command;
      const { candidates = [] } = situation;
      const items = tableOf(situation, backup ?? known);
      const dryRun = (text: string, flags: Words): Step => ({
        ...step(text, words),
        items,
        isDryRun: true,
        ...cairnCommand(observation, on, argv`${words} ${flags}`),
      });
      const [ahead] = backup ? [] : rivalsOfMember(candidates, known);
      const rival = ahead
        ? ` ${ahead.path} may have later writes: if it is of this cluster, restore it instead.`
        : "";
      if (backup === undefined && directory?.salvage !== undefined) {
        const flags = directory.salvage.needsLaterWrites ? ["--keep-later-writes"] : [];
        if (directory.isLogMissing) {
          const text = `salvage ${source} as a new cluster, unless its WAL is only on a volume that is not mounted.${rival} ${DRY_RUN}, which saves the rest. Move ${directory.dataDirectory}/member away while ${on} is stopped, and continue with \`${dryRunOf(SALVAGED_FILE)}\`.`;
          {
            const own = argv`cairn ${salvageWords(directory)} ${flags}`;
            return { ...dryRun(text, []), words: own, command: textOf(own) };
          }
        }
        const base = hasWal ? replayBase(situation, known) : undefined;
        const replay = base
          ? `first try the dry run \`${dryRunOf(base.path)}\`: it replays etcd's WAL onto that snapshot. If it says that nothing will be lost, follow it. Otherwise `
          : "";
        const text = `${replay}salvage ${source} as a new cluster.${rival} ${DRY_RUN}, which keeps the damaged files.`;
        return dryRun(text, flags);
      }
      const { revision } = backup ?? known;
      const later = revision === undefined ? "All later writes" : `Any writes after revision ${revision}`;
      // Only the restore reads the WAL together with the snapshot.
      const fate = hasWal ? "are replayed from etcd's WAL, if that continues this snapshot" : "are lost";
      const lost =
        known.state === "serving" && backup === undefined
          ? ""
          : ` ${later} ${backup ? fate : "may be lost"}.`;
      const text = `start a new cluster from ${source}.${lost}`;
      if (backup?.isProposed === false) {
        const damaged = damagedLines(situation, machines, backup);
        return { ...dryRun(`${CHOOSE}. ${DRY_RUN}, to ${text}`, only), items: [...items, ...damaged] };
      }
      if (ahead !== undefined) return dryRun(`${text}${rival} ${DRY_RUN}.`, only);
      // The doctor has judged the loss without the WAL, which the restore reads.
      const isOpen = hasWal && known.revision === undefined && loss?.isChosen === false;
      const told = isOpen ? `${text} ${MAY_REFUSE}.` : text;
      return { ...step(told, argv`${words} ${only}`, isOpen ? undefined : loss), items };
    }
  }
}

/** The snapshot file that the WAL of a damaged member is likeliest to continue. */
function replayBase({ candidates = [] }: Situation, own: Copy): Candidate | undefined {
  const files = candidates.filter(
    (one: Candidate & { readonly on?: string }) =>
      one.on === own.name && !one.isDirectory && relationOf(one, own) !== "other",
  );
  return chooseCopy(files);
}

function mayReplay(directory: DirectoryView | undefined): boolean {
  return directory?.format === "etcd" && directory.isSalvageable === true && !directory.isLogMissing;
}

/** The advertised URL, because the doctor's own endpoint may be a loopback address. */
function urlOf({ target }: Observation, { listed, node, view }: Machine): string {
  const advertised = listed.flatMap((entry) => publicUrl(entry) ?? [])[0];
  return advertised ?? node?.flags["advertise-client-urls"] ?? view?.endpoint ?? target.endpoints.join(",");
}

function question(
  action: Exclude<Action, { on: string }>,
  { observation, machines, situation }: Scene,
): Step[] {
  if (action.do === "choose") {
    const copies = action.groups.map((group) => {
      const restored = wasRestored(group[0]!) ? `, restored ${group[0]!.index} log entries ago` : "";
      return `${group.map(described).join(" and ")}, ${group.length > 1 ? "one history " : ""}on ${group.length} of ${machines.length} members${restored}`;
    });
    const [first, ...others] = action.groups.map((group) => group[0]!);
    const losses = others.map((one) => `${compareKnownParts(one, first!).text} `).join("");
    const text = `change nothing until you have chosen the right copy: ${copies.join("; or ")}. ${losses}Run the doctor with \`--keep NAME\`: before a copy is given up, a dry run lists the keys that differ.`;
    const values = action.groups.flat().map(({ name }) => name);
    return [{ text, askAgainWith: { flag: "--keep", values, isChoice: true } }];
  }
  const { names } = action;
  const [listed, gone] = [names.join(", "), `run the doctor with \`--gone ${names.join(",")}\``];
  // `collect` replaces no file, so with a fixed name a second plan would be made from the files of the first.
  const time = observation.takenAt.slice(0, 19).replace(/\D/g, "");
  const archiveOf = (name: string): string => `${name.replace(/[^\w.-]/g, "-")}-${time}.json.gz`;
  const all = [...new Set([...names, ...machines.filter(({ node }) => node).map(({ name }) => name)])];
  const isOne = names.length === 1;
  const texts = {
    look: `look at ${isOne ? "the machine" : "the machines"} of ${listed}: a member that cannot be reached may still serve clients. Repair the network or switch the machine on, and run the doctor again. If it stays off, ${gone}.`,
    collect: `run the commands below on their machines, copy the files to one of them, and run \`${sh`cairn doctor ${all.map((name) => sh`--from ${archiveOf(name)}`)}`}\` there. The newest data may be on ${listed}. Skip this if ${ALL_SERVE}.`,
    "offer-rebuild": `only if ${isOne ? `the machine of ${listed} is` : `the machines of ${listed} are`} off for good: ${gone}. It then says how to restore the cluster from the best copy that is left, or from a backup.`,
    "find-backup": `no usable copy was found on ${listed}. Leave the directories as they are, and check that their volumes are mounted. ${FIND_BACKUP}`,
  };
  const text = texts[action.do];
  // This is one step, because an operator who takes only the first step of each report must get to the next plan.
  if (action.do === "collect") {
    const items = all.map((on) => `on ${on}: ${sh`cairn doctor collect ${archiveOf(on)}`}`);
    const askAgainWith = { flag: "--from", values: all.map(archiveOf), machines: all };
    return [{ text, items, unless: ALL_SERVE, askAgainWith }];
  }
  if (action.do !== "find-backup") return [{ text, askAgainWith: { flag: "--gone", values: names } }];
  const items = tableOf(situation);
  return [items.length === 0 ? { text } : { text: `${text} ${NOT_PROPOSED}`, items }];
}

function described({ name, revision, keys }: Copy): string {
  return revision === undefined
    ? name
    : `${name} (revision ${revision}${keys === undefined ? "" : `, ${countOf(keys, "key")}`})`;
}
