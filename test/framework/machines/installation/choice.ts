// Chooses an installation for an accident. The dimensions are independent, except where a combination cannot exist.

import type { Pick } from "../../random.ts";
import type { Accident } from "../accidents.ts";
import type { Step } from "../machine.ts";
import { HISTORIES, UPGRADED, WITH_V2_KEYS } from "./histories.ts";
import type { Flaw, History, Installation, Situation } from "./installation.ts";
import { LAYOUTS } from "./layouts.ts";
import { LEFTOVERS } from "./leftovers.ts";
import { URL_STYLES } from "./urls.ts";
import { oldestOf, pickVersions, predecessorOf, type Version } from "./versions.ts";
import { VOLUMES } from "./volumes.ts";

export function pickInstallation(
  pick: Pick,
  accident: Accident,
  size: number,
  steps: readonly Step[],
): Installation {
  const versions = pickVersions(pick, accident, size);
  const situation = { accident, size, steps, versions, layout: pick(pick(LAYOUTS)) };
  const possible = <T extends Flaw | History>(choices: readonly T[]): T =>
    pick(choices.filter(({ appliesTo }) => appliesTo?.(situation) ?? true));
  return {
    ...situation,
    urls: pick(URL_STYLES),
    history: possible(HISTORIES),
    predecessor: predecessorOf(oldestOf(versions), pick),
    hasRaftSnapshots: pick([false, true]),
    leftover: possible(LEFTOVERS),
    volume: possible(VOLUMES),
    flawed: pick(steps.filter(({ command }) => !command.includes("member stop"))).on,
  };
}

/** The nodes that would join a cluster in which all members are newer, and which has therefore raised its version. */
export function outdatedNodes({ steps, versions }: Situation): number[] {
  const isRestored = steps.some(({ command }) => command.startsWith("cairn restore"));
  const staying = (on: number): Version[] => versions.filter((_, at) => (isRestored ? at === 0 : at !== on));
  return steps
    .filter(
      ({ command, on }) =>
        command.includes("member join") && oldestOf(staying(on)).minor > versions[on]!.minor,
    )
    .map(({ on }) => on);
}

export function lacksCaKey({ accident, layout }: Situation): boolean {
  return accident.name === "new address" && layout.tls !== undefined && layout.tls("").caKey === undefined;
}

export function bringsV2KeysToCairn({ accident, history }: Installation): boolean {
  return accident.to === "cairn" && history === WITH_V2_KEYS;
}

/** On a sound installation, no command of the right procedure may refuse. */
export function isSound(installation: Installation): boolean {
  const { leftover, volume } = installation;
  const isHindered =
    outdatedNodes(installation).length > 0 || lacksCaKey(installation) || bringsV2KeysToCairn(installation);
  return !(leftover.isUnsound || volume.isUnsound || isHindered);
}

export function describe(installation: Installation): string {
  const { size, versions, layout, urls, history, predecessor, hasRaftSnapshots, leftover, volume } =
    installation;
  const names = versions.map(({ name }) => name);
  return [
    new Set(names).size === 1 ? `${size} × ${names[0]}` : names.join(" + "),
    layout.name,
    urls.name,
    history === UPGRADED ? `upgraded from ${predecessor.name}` : history.name,
    ...(hasRaftSnapshots ? ["Raft snapshots"] : []),
    leftover.name,
    volume.name,
    isSound(installation) ? "sound" : "unsound",
  ].join("; ");
}
