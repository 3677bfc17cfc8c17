// Chooses the members of this machine that the doctor looks at: those of a lab, running ones, and stopped ones.
import { readText } from "../../../node/read-text.ts";
import { findMembers } from "../../../node/settings/discovery.ts";
import type { MemberSettings } from "../../../node/settings/member-settings.ts";
import { defaultDirectory, memberPaths, readState } from "../../lab-state/layout.ts";
import { parseFlags } from "../../lab-state/member-flags.ts";

export type LocalMember = Pick<MemberSettings, "flags" | "pid" | "log">;

/** `root` is the directory in which the machine's file system is mounted; "" = this one. */
export async function localMembers(root: string): Promise<readonly LocalMember[]> {
  const { members } = await findMembers(root);
  const running = members.filter(({ kind }) => kind === "process");
  const lab = labMembers(running);
  if (lab !== undefined) return lab;
  // The member that Kubernetes is configured to run here counts even if it has ended.
  const kubernetes = members.find(({ kind, source }) => kind === "static-pod" || source.includes("/k3s/"));
  const isKnown = running.some(({ flags }) => flags["data-dir"] === kubernetes?.flags["data-dir"]);
  if (kubernetes !== undefined && !isKnown) return [...running, kubernetes];
  return running.length > 0 ? running : members;
}

/** The members of labs, also stopped ones: a lab keeps their flags and logs in files. */
function labMembers(running: readonly LocalMember[]): LocalMember[] | undefined {
  const command = process.env["CAIRN_LAB_COMMAND"];
  if (command === undefined) return undefined;
  const directory = /--dir (\S+)/.exec(command)?.[1] ?? defaultDirectory();
  const state = readState(directory);
  return state?.members.map(({ name }) => {
    const paths = memberPaths(directory, name);
    const flags = parseFlags(readText(paths.flags));
    const pid = running.find((one) => one.flags["data-dir"] === paths.data)?.pid;
    return { flags, ...(pid === undefined ? {} : { pid }), log: { kind: "file", path: paths.log } };
  });
}
