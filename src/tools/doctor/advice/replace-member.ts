// The steps that replace a member whose data directory is unusable: remove it, and add it again with an empty
// directory.
import { changeMembers } from "../facts/cluster-facts.ts";
import { hasLostData, nodeOf } from "../facts/node-facts.ts";
import type { Step } from "../finding.ts";
import type { ListedMember, Observation } from "../observation.ts";
import { startStep, stopStep } from "./member-commands.ts";

/**
 * `listed` is the member as the healthy members list it; absent if it has been removed.
 */
export function replaceSteps(
  seen: Observation,
  name: string,
  listed: ListedMember | undefined,
  peerUrls: readonly string[] = listed?.peerUrls ?? [],
): Step[] {
  const directory = directoryOf(seen, name);
  const peers = peerUrls.length === 0 ? "" : ` --peer-urls=${peerUrls.join(",")}`;
  return [
    stopStep(seen, name),
    ...(listed === undefined
      ? []
      : [
          {
            text: `remove ${name} from the cluster.`,
            command: changeMembers(seen, `member remove ${listed.id}`),
            destructive: true,
          },
        ]),
    {
      text: `add it again${peers === "" ? ", with its peer URL" : ""}.`,
      ...(peers === "" ? {} : { command: changeMembers(seen, `member add ${name}${peers}`) }),
    },
    ...(hasLostData(seen, name)
      ? []
      : [
          {
            text: "move its data directory away; nothing in it is needed.",
            ...(directory === undefined ? {} : { command: `mv ${directory} ${directory}.old` }),
            on: name,
          },
        ]),
    {
      text: "set --initial-cluster-state=existing, and --initial-cluster as `member add` printed it.",
      on: name,
    },
    startStep(seen, name),
  ];
}

/** A member's data directory, if it is known. */
export function directoryOf(seen: Observation, name: string): string | undefined {
  return nodeOf(seen, name)?.dataDirectory;
}
