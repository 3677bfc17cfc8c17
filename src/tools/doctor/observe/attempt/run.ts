// Runs the user's command, or kubectl get nodes. A failure that is caused only by the way in which the doctor runs the
// command must never be reported as a failure of the request.

import { existsSync, statSync } from "node:fs";
import { delimiter, resolve } from "node:path";
import { errorText } from "../../../../base/error-text.ts";
import { type Environment, programsNamed, trustedProgram } from "../../../../node/programs.ts";
import type { Attempt } from "../../model/attempt.ts";
import { type ChildOptions, runChild } from "../collect/child.ts";
import { known } from "../collect/known.ts";
import { providerToken } from "../collect/kubernetes/auth-provider.ts";
import { foreignWriter, leadsElsewhere, readKubeconfig } from "../collect/kubernetes/kubeconfig.ts";
import type { ExecPlugin } from "../collect/kubernetes/kubeconfig-access.ts";
import { WITHOUT_KUBERC } from "../collect/kubernetes/kubectl.ts";
import { ownKubeconfig, sudoCaller } from "../collect/kubernetes/own-kubeconfig.ts";
import type { Scope } from "../kubernetes-target.ts";
import { type CommandLine, parseCommand } from "./command-line.ts";
import { errorIn } from "./error-output.ts";

/** How much longer than its time limit a command may take if it is short of CPU. */
const STARVED_MILLIS = 15_000;
const FINALIZERS_MAX = 10;
/** With `true` as its diff program, kubectl diff exits with 0 even if objects differ. */
const KUBECTL_VARIABLES = { ...WITHOUT_KUBERC, KUBECTL_EXTERNAL_DIFF: "true" };

export function notRun({ program, shown }: CommandLine, why: string): Attempt {
  const error = `${why}; run it yourself, and give its error to cairn doctor --error`;
  return known<Attempt>({ source: "given", program, command: shown, outcome: "not run", error });
}

/** Never rejects. */
export async function tryCommand(
  line: CommandLine,
  waitMillis: number,
  environment: Environment = process.env,
): Promise<Attempt> {
  if ("refusal" in line) return notRun(line, line.refusal);
  const { program, argv } = line;
  const user =
    program === "kubectl" ? kubectlUser(line.flags.get("kubeconfig"), environment) : { env: environment };
  const ended = await runChild(argv, { ...user, waitMillis, totalMillis: waitMillis + STARVED_MILLIS }).catch(
    errorText,
  );
  if (typeof ended === "string") return notRun(line, `${program} cannot be started here (${ended})`);
  const { code, exceeded, waitedMillis } = ended;
  const isLate = exceeded === "wait";
  if (code === null && !isLate)
    return notRun(line, exceeded ? `${program} got too little CPU time to finish` : `${program} was killed`);
  const error = code === 0 ? "" : errorIn(ended.err, line.secrets);
  if (error.includes("cannot support interactive mode"))
    return notRun(line, "its credential plugin needs a terminal");
  if (user.uid !== undefined && error.includes("getting credentials: "))
    return notRun(line, "its credential plugin fails under sudo, which removes your environment variables");
  const silent =
    argv[2] === "can-i" ? 'kubectl auth can-i responds with "no"' : `${program} exits with code ${code}`;
  return known<Attempt>({
    source: "given",
    program,
    command: line.shown,
    outcome: isLate ? "timeout" : code === 0 ? "works" : "fails",
    isDryRun: line.isDryRun || undefined,
    deletion: code === 0 && argv[1] === "delete" ? await deletionOf(argv, user, waitMillis) : undefined,
    millis: waitedMillis || undefined,
    error: error || (code ? silent : undefined),
  });
}

/** Reads the finalizers and the deletion time of the objects that a `kubectl delete` names. */
async function deletionOf(
  [kubectl, , ...words]: readonly string[],
  user: ReturnType<typeof kubectlUser>,
  waitMillis: number,
): Promise<Attempt["deletion"]> {
  const selecting = words.filter(
    (word) => !/^--(dry-run|force|now|wait|cascade|grace-period|timeout|all)(=|$)/.test(word),
  );
  const argv = [
    kubectl!,
    "get",
    ...selecting,
    "--output=jsonpath={..metadata.deletionTimestamp}|{..finalizers[*]}",
  ];
  const ended = await runChild(argv, {
    ...user,
    waitMillis,
    totalMillis: waitMillis,
    keepsStdout: true,
  }).catch(() => undefined);
  if (ended?.code !== 0) return undefined;
  const [times = "", names = ""] = ended.out.split("|");
  const since = /^\d{4}-[\dT:-]{14}Z/.exec(times)?.[0];
  return {
    finalizers: [...new Set(names.match(/[\w./-]{1,253}/g))].slice(0, FINALIZERS_MAX),
    ...(since && { since }),
  };
}

/** Under sudo, the caller's kubeconfig is used as the caller, so that its credential plugin never runs as root. */
export function kubectlUser(
  kubeconfig: string | undefined,
  environment: Environment,
): Pick<ChildOptions, "env" | "uid" | "gid"> {
  const env = { ...environment, ...KUBECTL_VARIABLES };
  const caller = sudoCaller(environment);
  if (caller === undefined || caller.uid === 0) return { env };
  const { name, uid, gid, home } = caller;
  const paths = kubeconfig ? [kubeconfig] : (ownKubeconfig("/", environment).source?.paths ?? []);
  const isCallers = (path: string): boolean =>
    resolve(path).startsWith(`${home}/`) || (existsSync(path) && statSync(path).uid === uid);
  if (process.getuid?.() !== 0 || !paths.some(isCallers)) return { env };
  return { uid, gid, env: { ...env, HOME: home, USER: name, LOGNAME: name } };
}

/** kubectl searches a PATH without other users' folders, but would run another user's file in a folder of root's. */
function isTrustedPlugin({ command, env }: ExecPlugin, environment: Environment): boolean {
  const searched = { ...environment, ...env };
  return programsNamed(command, searched)[0] === trustedProgram(command, searched);
}

/** Tries kubectl get nodes on the cluster that is examined. Returns undefined if that has no kubeconfig. */
export async function tryDefault(
  { kubernetes, isAdmin }: Scope,
  root: string,
  waitMillis: number,
  environment: Environment = process.env,
): Promise<Attempt | undefined> {
  if (kubernetes === undefined) return undefined;
  // With --root the doctor runs in a container, whose user's kubeconfig is not that of a user of the machine.
  const own = isAdmin && root === "" ? ownKubeconfig(kubernetes.paths[0]!, environment) : {};
  const source = own.source && !(await leadsElsewhere(own.source, kubernetes)) ? own.source : kubernetes;
  const flags = Object.entries({ kubeconfig: source.kubectlFlag, context: source.context }).flatMap(
    ([name, value]) => (value === "" ? [] : `--${name}=${value}`),
  );
  const read = await readKubeconfig(source, environment);
  // A mistake in the doctor's flags, or a file that only root may read, is not a fault of the cluster.
  if ("problem" in read && flags.length > 0) return undefined;
  // Shares the renewal of a token with the examination, because a refresh token may be valid only once.
  if ("access" in read && read.access.provider) await providerToken(read.access, environment);
  const line = parseCommand(["kubectl", ...flags, "get", "nodes"]);
  const examined = { ...environment, KUBECONFIG: source.paths.join(delimiter) };
  // kubectl runs whatever plugin its kubeconfig names.
  const { uid = 0 } = kubectlUser(source.kubectlFlag, examined);
  const plugin = "access" in read ? read.access.exec : undefined;
  const isSafe =
    foreignWriter(source, [uid]) === undefined &&
    (plugin === undefined || uid !== 0 || isTrustedPlugin(plugin, environment));
  if (trustedProgram("kubectl", environment) !== undefined && isSafe)
    return { ...(await tryCommand(line, waitMillis, examined)), source: "default" };
  if ("problem" in read || (read.access.exec && (!isSafe || (source === own.source && own.isAnotherUsers))))
    return undefined;
  const { listNodes } = await import("./list-nodes.ts");
  const result = await listNodes(read.access, waitMillis);
  return result && { source: "sent", program: "kubectl", command: line.shown, ...result };
}
