// The frame of a command with --ssh: it checks the hosts, and makes a plan whose steps are the commands of the nodes.
// Whether a step is safe is decided by that command alone. The driver keeps no state, so it can always be run again.
import { hostname } from "node:os";
import { type Shell, sh, shellWords } from "../../base/shell.ts";
import type { Invocation } from "../../cli/command.ts";
import { credentialsOf } from "../../cli/connection/context.ts";
import { variableName } from "../../cli/connection/environment.ts";
import { Exit, SilentExit } from "../../cli/exit.ts";
import type { FlagSet } from "../../cli/flag-set.ts";
import { outliveTerminal } from "../host/procedure/hang-up.ts";
import { KUBECONFIGS } from "../host/procedure/kubernetes.ts";
import type { Line, LineKind } from "../host/procedure/lines.ts";
import { type Next, type Print, Refusal, type Run, type Step, waitUntil } from "../host/procedure/plan.ts";
import { type MemberJson, PROCEDURE_FLAGS, UNCHANGED } from "../host/procedure/procedure.ts";
import { printError, printNextAfterRefusal, type Recording, withResult } from "../host/procedure/result.ts";
import { typedFlags } from "../host/procedure/typed-flags.ts";
import { destinationsOf } from "./flags.ts";
import { type Answer, Host } from "./host.ts";
import { ssh, type Transport } from "./ssh.ts";

export type Driver = Run & {
  readonly invocation: Invocation;
  readonly hosts: readonly Host[];
  /** The typed flags for a host's command: all but those of `without`, and those that only the driver uses. */
  readonly flagsBut: (...without: readonly string[]) => Shell[];
  /** The typed flags that find and reach a member, which every command has. */
  readonly memberFlags: readonly Shell[];
  /** Changes the command that continues an interrupted run: it has these flags in the place of the typed ones. */
  readonly continueWith: (flags: Readonly<Record<string, readonly Shell[]>>) => void;
};

export const DRIVER_FLAGS: readonly string[] = ["ssh", "apply", "user"];

export async function hostsOf(flags: FlagSet, transport: Transport = ssh): Promise<Host[]> {
  const names = destinationsOf(flags);
  const text = (name: string): string => flags.string(name) || (process.env[variableName(name)] ?? "");
  const hasLogin = flags.lookup("user") !== undefined;
  const login = hasLogin
    ? await credentialsOf(text("user"), text("password"), "Password: ", process.stderr)
    : {};
  return names.map((name) => new Host(name, transport, login));
}

export function withDriver(
  body: (driver: Driver) => Promise<void>,
  transport?: Transport,
): (invocation: Invocation) => Promise<void> {
  return withResult(async (invocation) => {
    const driver = driverOf(invocation, await hostsOf(invocation.flags, transport));
    const typed = driver.again();
    // Node forgets that nohup has set SIGHUP to be ignored, and the checks before the plan can take minutes.
    if (driver.applies && !process.stdout.isTTY) outliveTerminal();
    try {
      const problems = (await Promise.all(driver.hosts.map((host) => host.problem()))).filter(Boolean);
      if (problems.length > 0) throw new Refusal(`${problems.join("\n")}\n${UNCHANGED}`);
      await body(driver);
    } catch (error) {
      if (!(error instanceof Refusal)) throw error;
      printError(error.message, invocation);
      const isRepeated = error.next.some(({ command }) => command.includes(" --ssh="));
      const next = isRepeated ? error.next : [...error.next, driver.again()];
      printNextAfterRefusal(next, error.message.includes(UNCHANGED) ? typed : undefined, driver);
      throw new SilentExit(Exit.Error);
    }
  });
}

function driverOf(invocation: Recording, hosts: readonly Host[]): Driver {
  const { command, args, flags, print, record } = invocation;
  const typed = typedFlags(flags);
  const flagsBut = (...without: readonly string[]): Shell[] =>
    typed((name) => ![...DRIVER_FLAGS, ...without].includes(name));
  let replaced: Readonly<Record<string, readonly Shell[]>> = {};
  const again = (...more: readonly Shell[]): Next => {
    const words = [...typed((name) => !(name in replaced)), ...Object.values(replaced).flat(), ...more];
    return {
      on: hostname(),
      command: sh`${[shellWords(command.path().split(" ")), ...args.map((word) => sh`${word}`), ...new Set(words)]}`,
    };
  };
  return {
    invocation,
    hosts,
    flagsBut,
    memberFlags: typed((name) => name !== "user" && PROCEDURE_FLAGS.some((flag) => flag.name === name)),
    continueWith: (changes) => {
      replaced = changes;
    },
    print,
    record,
    applies: flags.bool("apply"),
    acceptsLoss: flags.lookup("accept-loss") !== undefined && flags.bool("accept-loss"),
    onStep: () => {},
    again,
  };
}

/**
 * Prints the lines of a host's command under its name: warnings, waits, and those of the given kinds. The driver itself
 * shows the plan and what is next.
 */
export function relay({ name }: Host, print: Print, ...kinds: readonly LineKind[]): (line: Line) => void {
  const shown: readonly LineKind[] = ["warning", "waiting", ...kinds];
  return ({ kind, text }) => {
    if (shown.includes(kind) && text.trim() !== "") print(`${name}: ${text}`);
  };
}

/** Runs a command with --apply, and returns its result even if it has failed. */
export async function apply<Own>(
  { record }: Driver,
  host: Host,
  words: Shell,
  report: Print,
): Promise<Answer<Own>> {
  const answer = await host
    .ask<Own>(sh`${[words]} --apply`, relay(host, report, "loss", "progress"))
    .catch((error: unknown) => {
      record({ changed: true });
      throw error;
    });
  if (answer.changed) record({ changed: true });
  return answer;
}

/** Returns the member of each host. Throws a Refusal if one has none, or the same as another. */
export function membersOf(hosts: readonly Host[], answers: readonly Answer[]): MemberJson[] {
  const members = answers.map((answer, at) => answer.member ?? hosts[at]!.require(answer).member!);
  for (const [at, { name, peerUrls }] of members.entries()) {
    const first = members.findIndex((one) => one.name === name && `${one.peerUrls}` === `${peerUrls}`);
    if (first !== at)
      throw new Refusal(`${hosts[first]!.name} and ${hosts[at]!.name} have the same member, ${name}`);
  }
  return members;
}

/** Nobody could start such a member between two steps. */
export function requireSupervised(hosts: readonly Host[], members: readonly MemberJson[]): void {
  const bare = hosts.filter((_, at) => members[at]!.runBy === null).map(({ name }) => name);
  if (bare.length > 0)
    throw new Refusal(
      `neither the kubelet nor systemd runs the member on ${bare.join(", ")}: specify --stop-command and --start-command`,
    );
}

const NO_KUBERNETES = 99;
const GET_NODES = `for file; do [ -e "$file" ] && command -v kubectl >/dev/null && exec kubectl --kubeconfig="$file" --request-timeout=10s get nodes; done; exit ${NO_KUBERNETES}`;
/** An API server that has lost etcd reconnects with a backoff of up to two minutes. */
const API_SERVER_SECONDS = 180;

/** The end of every plan, as in the runbook. */
export function healthSteps({ hosts, memberFlags }: Driver): Step[] {
  const first = hosts[0]!;
  const members: Step["run"] = async (report) =>
    void first.require(await first.ask(sh`member list ${memberFlags}`, relay(first, report, "note")));
  const nodes: Step["run"] = (report) =>
    waitUntil(
      async () => {
        const problems: string[] = [];
        for (const host of hosts) {
          const { code, stdout, problem } = await host.run({
            text: GET_NODES,
            args: [shellWords(KUBECONFIGS)],
          });
          if (code === 0) {
            for (const line of stdout.split("\n").filter(Boolean)) report(`${host.name}: ${line}`);
            return undefined;
          }
          if (code !== NO_KUBERNETES) problems.push(`kubectl get nodes fails on ${host.name}: ${problem}`);
        }
        return problems[0] ?? void report("No host has kubectl and a kubeconfig of kubeadm.");
      },
      API_SERVER_SECONDS,
      report,
    );
  return [
    { text: "Check that all members serve.", run: members, changesNothing: true },
    { text: "Run kubectl get nodes, if a host is a control-plane node.", run: nodes, changesNothing: true },
  ];
}
