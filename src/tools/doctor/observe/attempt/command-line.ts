// Decides whether the user's command is harmless, and with which arguments it runs. A subcommand or a flag that is not
// listed here must never run. The arguments are rebuilt from what was parsed, so the program cannot read them differently.

import { basename } from "node:path";
import { shellWords } from "../../../../base/shell.ts";
import type { Attempt } from "../../model/attempt.ts";

export type CommandLine = {
  readonly program: Attempt["program"];
  /** For reports. Its placeholders are variables without which a shell refuses the command. */
  readonly shown: string;
  /** The values that must not appear in its error. */
  readonly secrets: readonly string[];
  /** By the name that was written, without dashes. */
  readonly flags: ReadonlyMap<string, string>;
} & ({ readonly refusal: string } | { readonly argv: readonly string[]; readonly isDryRun: boolean });

/** An operand has no name, and a switch may have no value. */
type Argument = { readonly name?: string; readonly value?: string | undefined; readonly isUnknown?: boolean };

const list = (text: string): string[] => text.split(/\s+/);

type Grammar = Readonly<Record<"reads" | "writes" | "switches" | "values", readonly string[]>>;

/** A slash separates the words of a subcommand. */
export const ALLOWED: Readonly<Record<"kubectl" | "etcdctl", Grammar>> = {
  kubectl: {
    reads:
      list(`get describe logs events explain diff version api-resources api-versions cluster-info top/node
      top/nodes top/no top/pod top/pods top/po auth/can-i auth/whoami rollout/status rollout/history`),
    writes: [
      ...list(`configmap cm secret/generic secret/tls secret/docker-registry namespace ns deployment deploy job
        cronjob ingress ing serviceaccount sa role rolebinding clusterrole clusterrolebinding quota
        service/clusterip service/nodeport service/loadbalancer`).map((kind) => `create/${kind}`),
      ...list(`create apply replace patch delete label annotate taint scale autoscale expose run set/image set/env
        set/resources`),
    ],
    switches:
      list(`i t A all-namespaces all R recursive watch watch-only follow previous show-labels show-kind
      no-headers ignore-not-found all-containers timestamps prefix list namespaced overwrite server-side
      force-conflicts save-config validate cascade wait now force command dry-run insecure-skip-tls-verify`),
    values:
      list(`kubeconfig context cluster user server n namespace as as-group as-uid token username password
      certificate-authority client-certificate client-key tls-server-name request-timeout v vmodule o output template
      l selector field-selector L label-columns sort-by chunk-size subresource raw f filename k kustomize c container
      tail since since-time for api-group verbs p patch patch-file type field-manager grace-period timeout image
      replicas port target-port protocol tcp name labels restart e env overrides from from-literal from-file
      from-env-file cert key docker-server docker-username docker-password docker-email rule class annotation schedule
      verb resource role clusterrole group serviceaccount hard min max cpu-percent limits requests`),
  },
  etcdctl: {
    reads: list(`get member/list endpoint/health endpoint/status endpoint/hashkv alarm/list lease/list
      lease/timetolive auth/status user/list user/get role/list role/get`),
    writes: [],
    switches: list(`prefix from-key keys-only count-only print-value-only keys detail cluster hex debug
      insecure-transport insecure-skip-tls-verify`),
    values:
      list(`endpoints cacert cert key user password auth-jwt-token dial-timeout command-timeout w write-out
      consistency limit rev order sort-by`),
  },
};
/** These flags are removed, because they would log requests or keep the command from exiting. */
const DROPPED = list("v vmodule debug watch watch-only follow");
const SECRET = list(
  "token auth-jwt-token password docker-password from-literal p patch overrides e env annotation",
);
/** These flags are parsed only so that a report can show the operands of kubectl exec -it. */
const INTERACTIVE = list("i t");
/** After these subcommands, an operand would select another subcommand or a plugin. */
const WITHOUT_OPERANDS = list("create apply cluster-info");
/** These subcommands are not run, but their operands are known to be only names. */
const NAMES_ONLY = list(
  "exec attach cp edit debug port-forward drain cordon uncordon rollout wait member snapshot",
);

/** `words` begins with the program. */
export function parseCommand([path = "", ...words]: readonly string[]): CommandLine {
  const program = (["kubectl", "etcdctl"] as const).find((name) => name === basename(path));
  const { given, trailing } = split(words, program ?? "kubectl");
  const operands = given.filter(({ name }) => name === undefined);
  const options = given.filter(({ name }) => name !== undefined);
  const flags = new Map(options.map(({ name, value }) => [name!, value ?? "true"]));
  const { reads = [], writes = [] } = program === undefined ? {} : ALLOWED[program];
  const command = [...reads, ...writes].find((each) =>
    each.split("/").every((word, at) => operands[at]?.value === word),
  );

  const hasOnlyNames = program && (command !== undefined || NAMES_ONLY.includes(operands[0]?.value ?? ""));
  const isSecret = ({ name, value = "" }: Argument): boolean =>
    name === undefined
      ? value.includes("=") && (command === "set/env" || command === "annotate")
      : SECRET.includes(name) || (name === "user" && program !== "kubectl" && value.includes(":"));
  const shown = given.flatMap((one, at) => {
    const { name, value } = one;
    const mayBeValue = name === undefined && given[at - 1]?.isUnknown && given[at - 1]!.value === undefined;
    const isUnclear = !hasOnlyNames && operands.indexOf(one) >= (program === undefined ? 1 : 2);
    const isForeign = program === undefined && name !== undefined;
    const isHidden = isSecret(one) || one.isUnknown || isForeign || mayBeValue || isUnclear;
    const text = isHidden ? placeholder(name, at) : shellWords([value ?? ""]);
    if (name === undefined) return text;
    if (value === undefined) return shellWords([dashed(name)]);
    return shellWords([dashed(name)]) + (isSecret(one) || name.length === 1 ? " " : "=") + text;
  });
  if (trailing.length > 0) shown.push("--", placeholder("arguments").replaceAll('"', ""));
  const line = {
    program,
    flags,
    shown: [path.includes("=") ? placeholder("program") : shellWords([path]), ...shown].join(" "),
    secrets: given.filter(isSecret).flatMap(({ value = "" }) => [value, value.replace(/^[^=:]*[=:]/, "")]),
  };

  if (program === undefined) return { ...line, refusal: "the doctor runs only kubectl and etcdctl" };
  const rest = operands.slice(command?.split("/").length).map(({ value }) => value!);
  if (command === undefined || (WITHOUT_OPERANDS.includes(command) && rest.length + trailing.length > 0))
    return { ...line, refusal: "it is not known to be a read that ends, or a write with a dry run" };
  const refusal = options.map((one) => objectionTo(one, command)).find(Boolean);
  if (refusal !== undefined) return { ...line, refusal };
  const bare = options.find(
    ({ name, value }) => value === undefined && ALLOWED[program].values.includes(name!),
  );
  if (bare !== undefined) return { ...line, refusal: `${dashed(bare.name!)} needs a value` };
  const isWrite = writes.includes(command);
  // See kubernetes/kubernetes#125623.
  if (isWrite && rest.some((word) => /\b(istag|itag|imagestreamtag|imagetag)s?\b/i.test(word)))
    return { ...line, refusal: "OpenShift has been reported to ignore a dry run for image tags" };
  const dryRun = flags.get("dry-run") === "client" ? "client" : "server";
  const argv = [
    path,
    ...command.split("/"),
    // --dry-run comes first, so that no other flag can take it as its value.
    ...(isWrite ? [`--dry-run=${dryRun}`] : []),
    ...(command === "rollout/status" ? ["--watch=false"] : []),
    ...options
      .filter(({ name }) => !DROPPED.includes(name!) && !(isWrite && name === "dry-run"))
      .flatMap(({ name, value }) => {
        // pflag would take "-n=" for the value "=".
        if (value === "" && name!.length === 1 && ALLOWED[program].values.includes(name!))
          return [dashed(name!), ""];
        return dashed(name!) + (value === undefined ? "" : `=${value}`);
      }),
    ...rest,
    ...(trailing.length > 0 ? ["--", ...trailing] : []),
  ];
  return { ...line, argv, isDryRun: isWrite && dryRun === "server" };
}

/** Follows pflag, but continues after an unknown flag: the later ones still tell which cluster is meant. */
function split(
  words: readonly string[],
  program: keyof typeof ALLOWED,
): { given: Argument[]; trailing: string[] } {
  const { switches, values } = ALLOWED[program];
  const given: Argument[] = [];
  const queue = [...words];
  for (let word = queue.shift(); word !== undefined && word !== "--"; word = queue.shift()) {
    const [, long, short, attached = ""] = /^-(?:-([^=]{2,})(?![^=])|(.))(.*)/s.exec(word) ?? [];
    if (long === undefined && short === undefined) {
      given.push({ value: word });
      continue;
    }
    const verb = given.find(({ name }) => name === undefined)?.value;
    const name = long ?? (program === "kubectl" ? longName(short!, verb) : short!);
    const value = attached === "" ? undefined : attached.replace(/^=/, "");
    if (values.includes(name)) given.push({ name, value: value ?? queue.shift() });
    else if (!switches.includes(name)) given.push({ name, value, isUnknown: true });
    else if (!/^\w/.test(attached)) given.push({ name, value });
    else {
      given.push({ name });
      queue.unshift(`-${attached}`);
    }
  }
  return { given, trailing: queue };
}

function longName(letter: string, verb: string | undefined): string {
  const ofVerb = verb === "logs" ? { f: "follow", p: "previous" } : {};
  return ({ s: "server", w: "watch", ...ofVerb } as Record<string, string | undefined>)[letter] ?? letter;
}

function objectionTo({ name = "", value = "", isUnknown }: Argument, command: string): string | undefined {
  if ((value === "-" && /^f(ilename)?$/.test(name)) || /\/dev\/(stdin|fd\/)|\/proc\/self\//.test(value))
    return "it reads from a pipe instead of a file";
  // A raw request ignores --dry-run, and even a GET can have any effect behind a proxy.
  const isRaw =
    name === "raw" && (command !== "get" || /%|\b(proxy|exec|attach|portforward|watch|follow)\b/.test(value));
  const isUnsafe =
    isUnknown || isRaw || INTERACTIVE.includes(name) || (name === "force" && command !== "delete");
  return isUnsafe ? `${dashed(name)} is not known to be harmless here` : undefined;
}

function dashed(name: string): string {
  return name.length === 1 ? `-${name}` : `--${name}`;
}

/** `position` gives each of several values its own variable. */
function placeholder(name = "", position?: number): string {
  const variable = name.length > 1 ? name.toUpperCase().replace(/\W/g, "_") : "VALUE";
  return `"\${${variable}${position ?? ""}:?}"`;
}
