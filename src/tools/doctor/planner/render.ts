// Turns the planner's actions into steps: a sentence, a machine and a command. It decides nothing.
import type { Step } from "../finding.ts";
import type { Observation } from "../observation.ts";
import type { Action, Copy, Situation } from "./plan.ts";
import {
  check,
  copy,
  force,
  hostOf,
  makeDirectory,
  quoted,
  repeated,
  restore,
  start,
  stop,
} from "./shell.ts";
import type { Machine } from "./situation.ts";

export type Scene = {
  readonly seen: Observation;
  readonly machines: readonly Machine[];
  readonly situation: Situation;
};

/** Each try waits 5 s for an answer: together, time for a start and an election. */
const QUORUM_TRIES = 5;

export function render(actions: readonly Action[], scene: Scene): Step[] {
  return actions.flatMap((action) =>
    "on" in action
      ? {
          on: action.on,
          ...stepOf(
            action,
            scene,
            actions.some((one) => one.do === "join" && one.on === action.on),
          ),
        }
      : question(action, scene),
  );
}

/** `isRejoined`: the plan gives this member a new id, which is not known yet. */
function stepOf(
  action: Extract<Action, { on: string }>,
  { seen, machines, situation }: Scene,
  isRejoined: boolean,
): Step {
  const { on } = action;
  const machine = (name: string): Machine => machines.find((one) => one.name === name)!;
  const known = (name: string): Copy => situation.copies.find((one) => one.name === name)!;
  const host = hostOf(seen, machine(on), machines);
  // Unlike `endpoint health`, this needs a quorum and nothing else: it works under an alarm.
  const serves = host.client("etcdctl", machine(on), "alarm list");
  const ifGone =
    known(on).state === "unseen" ? " If its machine is gone for good, keep it off and skip its steps." : "";
  const entry = (via: string, from = host): string =>
    `${from.client("etcdctl", machine(via), "member list")} | grep -F ${quoted(`${machine(on).peerUrls[0]},`)}`;
  switch (action.do) {
    case "start":
      return { text: `start ${on}.`, command: start(host) };
    case "start-if-whole": {
      const isWhole = check(host, `--cluster-id=${quoted(known(action.like).cluster!.split("/")[0]!)}`);
      return {
        text: `start ${on}, if its data is whole: that loses nothing.${ifGone}`,
        command: `if ${isWhole}; then ${start(host)}; fi`,
      };
    }
    case "stop":
      return { text: `stop ${on}.${ifGone}`, command: stop(host), destructive: true };
    case "await":
      return { text: `wait until ${on} serves.`, command: repeated(serves) };
    case "snapshot": {
      const file = quoted(`before-repair-${on.replace(/\W/g, "-")}-${seen.takenAt.replace(/\D/g, "")}.db`);
      return {
        text: `save the data of ${described(known(on))}.`,
        command: host.client("etcdctl", machine(on), `snapshot save ${file}`),
      };
    }
    case "copy":
      return { text: `save the data of ${described(known(on))} beside its directory.`, command: copy(host) };
    case "require-no-quorum":
      return {
        text: "go on only if there is still no quorum. If this fails, the cluster serves: run the doctor again.",
        command: `! ${repeated(serves, QUORUM_TRIES)}`,
      };
    case "require-not-newer":
      return {
        text: `make sure that ${on}, which was not seen, has no newer data.${ifGone}`,
        command: check(host, `--stopped --revision-max=${action.revision}`),
      };
    case "force": {
      const text = `make ${described(known(on))} a cluster of its own. ${lossOf(known(on).revision, situation)}`;
      const command = force(host, repeated(serves));
      if (command !== undefined)
        return { text, command: `${check(host, "--stopped")} && ${command}`, destructive: true };
      // After a crash etcd's database lacks the last writes; a clean stop, or an export, does not.
      if (host.server === "cairn" || known(on).state !== "stopped")
        return { text, command: restore(host, undefined), destructive: true };
      return {
        text: `${text} Run it once with --force-new-cluster, stop it, and take the flag away.`,
        destructive: true,
      };
    }
    case "salvage":
      return {
        text: `make a new cluster from the database of ${described(known(on))}, with a higher revision. Writes that are only in its log are lost.`,
        command: restore(host, undefined),
        destructive: true,
      };
    case "restore": {
      const { path, modified, revision } = action.backup;
      return {
        text: `restore ${path} of ${modified}, unless the data is only on a volume that is not mounted. ${lossOf(revision, situation)}`,
        command: restore(host, path),
        destructive: true,
      };
    }
    case "remove": {
      const via = machine(action.via);
      const there = hostOf(seen, via, machines);
      const id = via.view?.memberList?.find((one) => machine(on).listed.includes(one))?.id;
      const words = `member remove ${id === undefined ? `$(${entry(via.name, there)} | cut -d, -f1)` : quoted(id)}`;
      return {
        text: `remove ${on} from the cluster.`,
        command: repeated(there.client("etcdctl", via, words), 15),
        on: via.name,
        destructive: true,
      };
    }
    case "join": {
      const isChosen = situation.keep === undefined ? "" : " --give-up-newer";
      const flags = `${host.place} --peer-urls=${host.peerUrls} --server=${host.server}${isChosen}`;
      const heal = host.client("cairn heal", machine(action.via), flags);
      return {
        text: `start ${on} as a new member with the data of ${action.via}. Its old data is renamed, not deleted.`,
        command: [...makeDirectory(host), heal, start(host)].join(" && "),
        destructive: true,
      };
    }
    case "promote": {
      const { view } = machine(on);
      if (view !== undefined && !isRejoined)
        return {
          text: `give ${on} a vote.`,
          command: host.client("etcdctl", machine(action.via), `member promote ${quoted(view.id)}`),
        };
      const promote = host.client("etcdctl", machine(action.via), `member promote "\${M%%,*}"`);
      return {
        text: `wait until ${on} has caught up, and give it a vote if it has none.`,
        command: repeated(
          `M=$(${entry(action.via)}) && { [ "\${M##* }" = false ] || ${promote}; } && ${serves}`,
        ),
      };
    }
  }
}

function question(
  { do: what, names }: Extract<Action, { names: unknown }>,
  { machines, situation }: Scene,
): Step[] {
  const fileOf = (name: string): string => `${name.replace(/[^\w.-]/g, "-")}.json.gz`;
  switch (what) {
    case "collect": {
      const all = [...new Set([...names, ...machines.filter(({ node }) => node).map(({ name }) => name)])];
      return [
        ...all.map((on) => ({
          text: names.includes(on)
            ? `unless all members serve now, record what ${on} holds: it was not seen, and may have the newest data.`
            : `record ${on} too.`,
          command: `cairn doctor collect ${fileOf(on)}`,
          on,
        })),
        {
          text: `copy the files to one machine, and get the next steps: \`cairn doctor ${all.map((name) => `--from ${fileOf(name)}`).join(" ")}\`.`,
        },
      ];
    }
    case "offer-rebuild":
      return [
        {
          text: `only if the machines of ${names.join(", ")} are off for good: run the doctor with \`--gone ${names.join(",")}\`. It then says how to go on from the best copy that is left (--force-new-cluster), or from a backup.`,
        },
      ];
    case "choose": {
      const copies = situation.copies.filter(({ name }) => names.includes(name)).map(described);
      return [
        {
          text: `the data does not tell which copy is right: ${copies.join(", ")}. Compare keys that you know (\`etcdctl get --consistency=s\`), then run the doctor with \`--keep NAME\`.`,
        },
      ];
    }
    case "find-backup":
      return [
        {
          text: `no usable copy was found on ${names.join(", ")}. Leave the directories as they are, and check that their volumes are mounted. Then fetch a snapshot and run the doctor with \`--backup-dir\`, or use \`cairn restore\` with a store of \`cairn backup\`.`,
        },
      ];
  }
}

function described({ name, revision, keys }: Copy): string {
  return revision === undefined
    ? name
    : `${name} (revision ${revision}${keys === undefined ? "" : `, ${keys} keys`})`;
}

function lossOf(revision: number | undefined, { copies }: Situation): string {
  if (revision === undefined) return "All later writes are lost.";
  const newer = copies.filter((one) => (one.revision ?? 0) > revision).map(described);
  return `Writes after revision ${revision} are lost${newer.length === 0 ? ", if there were any" : `; see ${newer.join(", ")}`}.`;
}
