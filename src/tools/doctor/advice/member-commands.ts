// Commands for one member that are ready to paste, and the steps that many findings advise.

import { RESCUE_DIRECTORY, rescueFile, saveCommand } from "../../../base/rescue-file.ts";
import { recordedWords, type Shell, sh } from "../../../base/shell.ts";
import { EFFECTS } from "../../../member/health/conditions.ts";
import { mayBeAheadOfDisk } from "../../host/cluster/health.ts";
import { argv, textOf, verbOf, type Words } from "../../host/command.ts";
import { selectingFlags } from "../../host/procedure/neighbours.ts";
import type { MemberFlagName } from "../../host/settings/member-settings.ts";
import { clientCommand, cluster, etcdctl, impairmentsOf, nameOf } from "../facts/cluster-facts.ts";
import { isJournal } from "../facts/journal-facts.ts";
import type { SeriesName } from "../facts/metric-catalog.ts";
import { nodeOf, POD_LOG } from "../facts/node-facts.ts";
import type { Step } from "../model/finding.ts";
import type { MemberView, NodeView, Observation } from "../model/observation.ts";

const BY_HAND = "It has no supervisor, so do that yourself once this command has found it safe.";

type Verb = "start" | "stop" | "restart";

/** The command that shows a member's log. It is empty if nothing says where that log is. */
export function showLog(observation: Observation, name: string): Shell {
  const seen = nodeOf(observation, name)?.supervisor;
  const { kind, logs } = seen ?? observation.target.supervisor;
  if (seen === undefined && kind === "unknown") return sh``;
  return logs === POD_LOG ? POD_LOG : recordedWords(logs.replaceAll("{name}", () => sh`${name}`));
}

function superviseStep(
  observation: Observation,
  verb: Verb,
  on: string,
  text: string,
  flags: Words = [],
): Step {
  const node = nodeOf(observation, on);
  const { own } = node?.supervisor ?? observation.target.supervisor;
  // A distribution that manages etcd itself has commands of its own, which have no verb.
  if (own !== undefined) {
    const commands = own[verb].split(" && ", 2).map(recordedWords);
    return { text, command: commands.reduce((first, then) => sh`${[first]} && ${[then]}`), on };
  }
  const words = argv`member ${verb} ${flags}`;
  const isBeside = observation.node?.neighbours?.some(({ name }) => name === on);
  if (verb === "stop" || !isBareNode(node ?? (isBeside ? observation.node : undefined)))
    return { text, ...cairnCommand(observation, on, argv`${words} --apply`) };
  // No command can start a member that has no supervisor, but a dry run still checks that a start is safe.
  return { text: `${text} ${BY_HAND}`, ...cairnCommand(observation, on, words), isDryRun: true };
}

export function goneFlag(gone: readonly string[] = []): Words {
  return gone.length === 0 ? [] : argv`--gone=${gone.join(",")}`;
}

/** The fields of a step that follow from its words. */
export type CairnCommand = Required<Pick<Step, "command" | "words" | "verb" | "on">> &
  Pick<Step, "isOverSsh">;

/**
 * A command of `cairn member` or `cairn restore` for a member's own node. It finds the member and its certificates by
 * itself, unless the member has a bare configuration. `endpoint` is the client URL of another member.
 */
export function cairnCommand(
  observation: Observation,
  name: string,
  args: Words,
  endpoint?: string,
): CairnCommand {
  const words = argv`cairn ${args}`;
  const node = nodeOf(observation, name);
  const isBare = node !== undefined && isBareNode(node);
  const selecting =
    node === undefined && isBareNode(observation.node)
      ? selectingFlags(name, observation.node?.neighbours)
      : node?.selectedBy === "data-dir"
        ? [sh`--data-dir=${node.dataDirectory}`]
        : selectingFlags(node?.selectedBy ? name : "");
  const etcdctlFlags = observation.target.etcdctlFlags.filter((flag) => isBare || flag.startsWith("--user="));
  // Another node's shell may lack the variables, so the command sets them.
  const variables = Object.fromEntries(
    Object.keys(observation.target.variables ?? {}).map((key) => [key, ""]),
  );
  const command = clientCommand(
    { ...observation, target: { ...observation.target, etcdctlFlags, variables } },
    sh`${[textOf(words), ...(isBare ? describingFlags(node) : selecting.map((word) => textOf([word])))]}`,
    endpoint === undefined ? [] : [endpoint],
    sh``,
  );
  const step = { command, words, verb: verbOf(words)!, on: name };
  if (node?.ssh === undefined) return step;
  // A restore with --ssh is for the whole cluster.
  const hosts = node.ssh.hosts.slice(0, step.verb === "restore" ? undefined : 1);
  const ssh = textOf(argv`--ssh=${hosts.join(",")} ${node.ssh.flags}`);
  return { ...step, command: sh`${[command, ssh]}`, isOverSsh: true };
}

/** True if the member is started by hand, in which case its machine may run several members. */
export function isBareNode(node: NodeView | undefined): boolean {
  return node?.supervisor?.kind === "unknown" && node.distribution === undefined;
}

/**
 * The flags that identify the member to a command, even when its process has exited. Their values may come from another
 * machine.
 */
function describingFlags({ flags, dataDirectory, directory }: NodeView): Shell[] {
  // The commands cannot read the member's URLs from a damaged directory before they salvage it.
  const stored = directory?.salvage && directory.members?.find(({ id }) => id === directory.memberId);
  const values: NodeView["flags"] = {
    "initial-advertise-peer-urls": stored?.peerUrls.join(",") ?? "",
    ...flags,
    "data-dir": dataDirectory,
  };
  const names: MemberFlagName[] = flags["config-file"]
    ? ["config-file"]
    : ["name", "data-dir", "wal-dir", "initial-advertise-peer-urls", "advertise-client-urls"];
  return names.flatMap((name) => (values[name] ? sh`--${name}=${values[name]}` : []));
}

export function logStep(
  observation: Observation,
  name: string,
  text = `read what ${name} says in its log.`,
): Step {
  const command = showLog(observation, name);
  if (command) return { text, command, on: name };
  if (nodeOf(observation, name)?.supervisor)
    return { text: `${text} It logs to its standard error.`, on: name };
  return { text: `${text} To find that log, run \`cairn doctor\` there.`, on: name, askAgainOn: name };
}

export function doctorStep(on: string): Step {
  return {
    text: `run the doctor on ${on}, and follow its steps there.`,
    command: sh`cairn doctor`,
    on,
    askAgainOn: on,
  };
}

/**
 * For a symptom whose cause is on the member's machine. If the doctor has just run there, the step shows the log
 * instead.
 */
export function examineStep(observation: Observation, name: string): Step {
  return nodeOf(observation, name) === undefined ? doctorStep(name) : logStep(observation, name);
}

/** A member that starts on an empty disk has lost its data, so no advice to change a disk may omit the copy. */
export function moveDataStep(observation: Observation, on: string): Step {
  const directory = nodeOf(observation, on)?.dataDirectory ?? "its data directory";
  const [stop, start] = [stopStep, startStep].map((step) => step(observation, on).command);
  const text = `to move ${on} to another disk, run \`${stop}\`, copy ${directory} to that disk with \`cp -a\`, mount the copy in its place, and run \`${start}\`.`;
  const outage = isNeeded(observation, on) ? " The cluster is down meanwhile." : "";
  return { text: text + outage, on, needsSpare: true };
}

export function startStep(
  observation: Observation,
  name: string,
  text = `start ${name}.`,
  gone = observation.decided?.gone ?? [],
): Step {
  const others = gone.filter((one) => one !== name);
  return {
    ...superviseStep(observation, "start", name, text, goneFlag(others)),
    ...(others.length > 0 && { gone: others }),
  };
}

/** Root's own chown, mkdir or touch would follow the links of the member's user. */
export function repairDirectoryStep(observation: Observation, name: string, text: string): Step {
  return { text, ...cairnCommand(observation, name, argv`member repair-directory --apply`) };
}

/** `isOutage` is true if the step may end a quorum, which it always does in a cluster of one or two voters. */
export function stopStep(
  observation: Observation,
  name: string,
  text = `stop ${name}.`,
  isOutage = isNeeded(observation, name),
): Step {
  const flags = isOutage ? ["--accept-outage"] : [];
  return { ...superviseStep(observation, "stop", name, text, flags), destructive: true };
}

function isNeeded(observation: Observation, name: string): boolean {
  const { voters, counting } = cluster(observation);
  return voters.length < 3 && counting.some((one) => one.name === name) && !isJournal(observation);
}

/** `save` writes a snapshot to the file that is appended to it. */
export function saveStep(observation: Observation, on: string, text: string, save: Shell): Step {
  return { text, command: saveCommand(save, rescueFile(observation.takenAt)), on, savesData: true };
}

/** The error with which a member of Cairn reports that its files were deleted, moved or replaced. */
export function lostFilesError({ status }: MemberView): string | undefined {
  return status?.errors.find((text) => text.includes(EFFECTS.filesLost.summary));
}

export function saveBeforeStopStep(observation: Observation, member: MemberView): Step {
  const save = etcdctl(observation, sh`snapshot save`, member);
  return saveStep(observation, nameOf(member), "save the data before any restart.", save);
}

/** Saves the data of a member that cannot flush. Its newest writes are lost when it stops, unless another member has them. */
export function rescueSteps(observation: Observation, member: MemberView | undefined): Step[] {
  if (member === undefined || !mayBeAheadOfDisk(impairmentsOf(member))) return [];
  const text = `save a snapshot of ${nameOf(member)} before it stops: its newest writes may exist only in its memory. If ${RESCUE_DIRECTORY} is on the failing disk, run this on another member's machine.`;
  return [saveStep(observation, nameOf(member), text, etcdctl(observation, sh`snapshot save`, member))];
}

export function disarmSteps(observation: Observation): Step[] {
  const isAlarmed = observation.members.some((one) => one.alarms?.some(({ alarm }) => alarm === "CORRUPT"));
  return isAlarmed ? [{ text: "disarm the alarm.", command: etcdctl(observation, sh`alarm disarm`) }] : [];
}

/** Restarts a member that does not serve requests. */
export function stopAndStartSteps(observation: Observation, name: string, text = `stop ${name}.`): Step[] {
  return [stopStep(observation, name, text), startStep(observation, name, `start ${name} again.`)];
}

/** Restarts a member that serves requests. The command refuses unless the other members are healthy. */
export function restartStep(observation: Observation, name: string, text = `restart ${name}.`): Step {
  return { ...superviseStep(observation, "restart", name, text), destructive: true };
}

/** A command that shows one metric of a member. */
export function showMetric({ target }: Observation, { endpoint }: MemberView, name: SeriesName): Shell {
  const isSecure = target.etcdctlFlags.some((flag) => flag.startsWith("--cacert"));
  const url = /^https?:/.test(endpoint) ? endpoint : `${isSecure ? "https" : "http"}://${endpoint}`;
  return sh`curl -s ${[...curlFiles(target), sh`${url.replace(/\/$/, "")}/metrics`]} | grep ${name}`;
}

/** etcdctl's TLS flags, as curl takes them. */
export function curlFiles({ etcdctlFlags }: Observation["target"]): Shell[] {
  return etcdctlFlags.flatMap((flag) => {
    const [, name, path] = /^--(cacert|cert|key)=(.*)/s.exec(flag) ?? [];
    return name === undefined ? [] : sh`--${name} ${path}`;
  });
}
