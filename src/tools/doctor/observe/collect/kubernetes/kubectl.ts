// Asks an installed kubectl what its kubeconfig files mean, and lets it log in. It must never get a file that a less
// privileged user can change, because a kubeconfig can make it run any program.
import { delimiter } from "node:path";
import { type Environment, lastLine } from "../../../../../node/programs.ts";
import { type Ended, runChild } from "../child.ts";
import { type Fields, fieldsIn } from "./fields.ts";

export type Kubectl = { readonly program: string; readonly environment: Environment };

/** A kuberc file could add flags that were not checked. */
export const WITHOUT_KUBERC = { KUBERC: "off", KUBECTL_KUBERC: "false" };
const VIEW_MILLIS = 2000;
const LOGIN_MILLIS = 5000;
/** How much longer it may take if it is short of CPU. */
const STARVED_MILLIS = 8000;

/**
 * The merged content of the files, with their paths as written, or kubectl's reason for refusing one. Undefined if
 * kubectl gives no answer about the content: it may be a wrapper, or a snap that cannot open the files.
 */
export async function viewConfig(
  kubectl: Kubectl,
  paths: readonly string[],
): Promise<Fields | string | undefined> {
  // The command ignores the context. With a real one, the kubectl of gcloud would first log in to that cluster.
  const ended = await run(
    kubectl,
    paths,
    ["config", "view", "--raw", "--output=json", "--context=-"],
    VIEW_MILLIS,
  );
  const view = ended?.code === 0 ? fieldsIn(ended.out) : undefined;
  if (view?.["kind"] === "Config") return view;
  const reason = /error loading config file "[^"]*": (?!open )(.*)/.exec(ended?.err ?? "")?.[1];
  // After a duplicate name, kubectl prints all entries with their credentials.
  return reason && lastLine(reason.split(" in list: ")[0]!);
}

/** Sends a request, for which kubectl renews the token of an auth-provider and saves it. Returns kubectl's error, or "". */
export async function renewToken(
  kubectl: Kubectl,
  paths: readonly string[],
  context: string,
): Promise<string> {
  const ended = await run(kubectl, paths, ["get", "--raw=/version", `--context=${context}`], LOGIN_MILLIS);
  if (ended === undefined || ended.exceeded) return "kubectl did not finish in time";
  return ended.code === 0 ? "" : lastLine(/^(?:error|Unable to).*/m.exec(ended.err)?.[0] ?? ended.err);
}

function run(
  { program, environment }: Kubectl,
  paths: readonly string[],
  args: readonly string[],
  waitMillis: number,
): Promise<Ended | undefined> {
  // The flag takes only one file, but also overrides the one that a wrapper such as microk8s.kubectl adds.
  const flags = paths.length === 1 ? [`--kubeconfig=${paths[0]}`] : [];
  const env = { ...environment, ...WITHOUT_KUBERC, KUBECONFIG: paths.join(delimiter) };
  const options = { env, waitMillis, totalMillis: waitMillis + STARVED_MILLIS, keepsStdout: true };
  return runChild([program, ...args, ...flags], options).catch(() => undefined);
}
