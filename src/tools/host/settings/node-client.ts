// Completes a command's connection flags from the settings of this machine's member or API server. Whatever a flag or a
// variable says stays, and settings that a less privileged user can change are not used.
import { variableName } from "../../../cli/connection/environment.ts";
import { setFlag } from "../../../cli/flag.ts";
import type { FlagSet } from "../../../cli/flag-set.ts";
import { operators, otherWriters } from "../../../node/host/file-trust.ts";
import { clientFilesOf, endpointOf, isAt, type TlsFiles } from "./client-access.ts";
import { findMembers, merged } from "./discovery.ts";
import { MachineFiles } from "./machine-files.ts";
import { datastoreOf, findPrograms } from "./programs.ts";

const TLS_FLAGS = ["cacert", "cert", "key", "insecure-skip-tls-verify", "insecure-transport"];

type NodeClient = { readonly endpoints: readonly string[]; readonly files: TlsFiles };

/** Call before `openContext`. `root` is the directory in which the machine's file system is mounted; "" = this one. */
export async function useNodeSettings(flags: FlagSet, root = ""): Promise<void> {
  const variable = (name: string): string => process.env[variableName(name)] ?? "";
  const isGiven = (name: string): boolean => flags.changed(name) || variable(name) !== "";
  if (process.platform !== "linux" || isGiven("discovery-srv")) return;
  const given = flags.changed("endpoints")
    ? flags.strings("endpoints")
    : variable("endpoints").split(",").filter(Boolean);
  const hasTls = TLS_FLAGS.some(isGiven);
  if (isGiven("endpoints") && (hasTls || !given.every((url) => url.trim().startsWith("https:")))) return;
  const found = await nodeClient(given, root);
  const values = {
    ...(!hasTls && found?.files),
    endpoints: given.length === 0 && found?.endpoints.join(","),
  };
  for (const [name, value] of Object.entries(values))
    if (value) setFlag(flags.lookup(name)!, name === "endpoints" ? value : root + value);
}

async function nodeClient(given: readonly string[], root: string): Promise<NodeClient | undefined> {
  const members = merged((await findMembers(root)).members).filter(
    // An unsupervised process on a port other than the default is probably an experiment.
    ({ kind, flags, distrust }) =>
      distrust === undefined && (kind !== "process" || endpointOf(flags).endsWith(":2379")),
  );
  // Other members accept the same client certificate, and have the same CA.
  const member =
    members.find(({ flags }) => isAt(flags, given)) ??
    members.find(({ kind }) => given.length === 0 || kind !== "process");
  if (member !== undefined)
    return { endpoints: [endpointOf(member.flags)], files: clientFilesOf(member, root) };
  const files = new MachineFiles(root);
  const apiServer = (await findPrograms(files)).find(({ role }) => role === "apiserver");
  const store = apiServer && datastoreOf(apiServer, files);
  if (store?.kind !== "etcd") return undefined;
  return otherWriters(root + apiServer!.settings, operators(root)).every(({ by }) => by === "group")
    ? store
    : undefined;
}
