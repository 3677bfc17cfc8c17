// What each command needs from its node, as a pure function. A command refuses by it, and the doctor and the `Next` lines
// ask it before they name a command, so advice and refusal cannot disagree.

import { type Shell, sh } from "../../../base/shell.ts";
import { argv, input, type Words } from "../command.ts";
import { unsafeFlagsOf } from "../settings/hazards.ts";
import { CAIRN_PROGRAM, type Installation } from "../settings/installation.ts";
import type { MemberFlags } from "../settings/member-settings.ts";

export type NodeState = {
  readonly name: string;
  /** The flags of the next start, and the file that has them. */
  readonly flags: MemberFlags;
  readonly source: string;
  /** From `startBlockersOf`. */
  readonly blockers: readonly { readonly reason: string; readonly text: string; readonly command?: string }[];
  readonly installation: Installation | undefined;
};

export type Way = {
  /** What the operator must do first. */
  readonly preparation: Shell | undefined;
  /** The words after `cairn`. */
  readonly words: Words;
};

export type Unmet = {
  readonly message: string;
  /** Another command that does the job. Without one, the same command works once the message has been followed. */
  readonly instead?: Way;
};

/** A start would use the wrong data, or would fail after the old member is gone. The commands repair the other blockers. */
const BLOCKING = ["mount", "volume", "manifest-twice", "masked", "certificate"];
/** These commands start the installed program on the present data. */
const PLAIN_STARTS = ["start", "restart", "set-address"];
/** Any command in neither list replaces the program or the data before it starts the member. */
const WITHOUT_START = ["", "list", "remove", "stop", "clean", "repair-directory"];

export function startsMember(verb = ""): boolean {
  return !WITHOUT_START.includes(verb);
}

export function unmetFor(
  verb: string | undefined,
  { name, flags, source, blockers, installation }: NodeState,
): Unmet | undefined {
  if (verb === undefined || !startsMember(verb)) return undefined;
  const unsafe = unsafeFlagsOf(flags).find(({ severity }) => severity === "critical");
  if (unsafe !== undefined)
    return {
      message: `the settings of ${name} have --${unsafe.flag}, so ${unsafe.why}. Remove it from ${source}`,
    };
  const blocker = blockers.find(({ reason }) => BLOCKING.includes(reason));
  if (blocker !== undefined) {
    const text = blocker.reason === "masked" ? `${blocker.text} is masked` : blocker.text;
    const remedy = blocker.command === undefined ? "" : `. To correct that, run: ${blocker.command}`;
    return { message: `${name} cannot be started safely: ${text}${remedy}` };
  }
  const etcd = blockers.find(({ reason }) => reason === "cairn-directory");
  if (etcd === undefined || !PLAIN_STARTS.includes(verb)) return undefined;
  return {
    message: `${name} would exit at its start: ${etcd.text}, which cannot read Cairn's data`,
    instead: wayToCairn(installation),
  };
}

/** Unlike a switch to an older etcd, this needs no other member. Without an `installation`, the member is a static pod. */
export function wayToCairn(installation: Installation | undefined): Way {
  if (installation === undefined)
    return {
      preparation: sh`replace IMAGE in the next command with the image of Cairn that last ran here`,
      words: argv`member switch cairn --image=${input("IMAGE")} --apply`,
    };
  return {
    preparation: installation.hasProgram
      ? undefined
      : sh`put the executable into /opt/cairn, as docs/install.md describes`,
    words: argv`member switch cairn --program=${CAIRN_PROGRAM} --apply`,
  };
}
