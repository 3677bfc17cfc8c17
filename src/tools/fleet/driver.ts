// The frame of a command with --ssh: it checks the hosts, and makes a plan whose steps are the commands of the nodes.
// Whether a step is safe is decided by that command alone. The driver keeps no state, so it can always be run again.

import { hostname } from "node:os";
import type { Invocation } from "../../cli/command.ts";
import { credentialsOf } from "../../cli/connection/context.ts";
import { variableName } from "../../cli/connection/environment.ts";
import { Exit, fail, SilentExit } from "../../cli/exit.ts";
import {
  argv,
  type Command,
  commandOn,
  flagOf,
  type Next,
  type Words,
  withArguments,
  withFlag,
  withFlags,
} from "../host/command.ts";
import { outliveTerminal } from "../host/procedure/hang-up.ts";
import type { Line, LineKind } from "../host/procedure/lines.ts";
import { asDryRun, type Print, Refusal, type Run, type Step, waitUntil } from "../host/procedure/plan.ts";
import { type MemberJson, PROCEDURE_FLAGS, UNCHANGED } from "../host/procedure/procedure.ts";
import { printError, printNextAfterRefusal, type Recording, withResult } from "../host/procedure/result.ts";
import { typedFlags } from "../host/procedure/typed-flags.ts";
import { destinationsOf, hostOf } from "./destinations.ts";
import { Executables } from "./executables.ts";
import { type Answer, Host, type Link } from "./host.ts";
import { forOperator } from "./next-lines.ts";
import { sessionOf } from "./session/session.ts";
import { ssh } from "./session/ssh.ts";

export type Driver = Run & {
  readonly invocation: Recording;
  readonly hosts: readonly Host[];
  /** Connects to a further host, which the command must check itself. */
  readonly open: (destination: string) => Host;
  /** Turns the lines of the hosts' commands into commands for this machine. */
  readonly checked: (next: readonly Next[]) => Promise<readonly Next[]>;
  /** The typed flags for a host's command: all but those of `without`, and those that only the driver uses. */
  readonly flagsBut: (...without: readonly string[]) => Words;
  /** The typed flags that find and reach a member, which every command has. */
  readonly memberFlags: Words;
  /** Changes the command that continues an interrupted run: it has these flags in the place of the typed ones. */
  readonly continueWith: (flags: Readonly<Record<string, Words>>) => void;
};

export const DRIVER_FLAGS: readonly string[] = ["ssh", "executable", "apply", "user"];

export type Options = {
  readonly connect?: Link["connect"];
  /** --executable is what the command installs, and may be of another release. */
  readonly installsExecutable?: boolean;
  /** The destinations that the command adds or removes. They may be dead, so they do not count as hosts of --ssh. */
  readonly subjects?: (invocation: Invocation) => readonly string[];
};

type Hosts = Pick<Driver, "hosts" | "open"> & { readonly opened: readonly Host[] };

/** Calls `use` with the hosts of --ssh, and then waits until each has cleaned up. */
export async function withHosts<T>(
  invocation: Invocation & { readonly print: Print },
  use: (hosts: Hosts) => Promise<T>,
  {
    connect = (destination, supply) => sessionOf(ssh(destination), supply),
    installsExecutable,
    subjects,
  }: Options = {},
): Promise<T> {
  const { flags, print } = invocation;
  const apart = subjects?.(invocation).map(hostOf) ?? [];
  const names = destinationsOf(flags.strings("ssh")).filter((name) => !apart.includes(hostOf(name)));
  if (names.length === 0) fail(Exit.BadArgs, "--ssh must name the hosts that stay in the cluster");
  const executables = new Executables(flags.string("executable"), installsExecutable);
  const text = (name: string): string =>
    flags.lookup(name) === undefined ? "" : flags.string(name) || (process.env[variableName(name)] ?? "");
  const login = await credentialsOf(text("user"), text("password"), "Password: ", process.stderr);
  if (login.password === "")
    fail(
      Exit.BadArgs,
      `${login.username} was given no password: type it on a terminal, or set ETCDCTL_PASSWORD`,
    );
  const opened: Host[] = [];
  const open = (name: string): Host =>
    opened[opened.push(new Host(name, { connect, executables, login, print })) - 1]!;
  try {
    return await use({ hosts: names.map(open), open, opened });
  } finally {
    await Promise.all(opened.map((host) => host.close()));
  }
}

export function withDriver(
  body: (driver: Driver) => Promise<void>,
  options?: Options,
): (invocation: Invocation) => Promise<void> {
  return withResult((invocation) =>
    withHosts(invocation, (hosts) => drive(driverOf(invocation, hosts), body), options),
  );
}

async function drive(
  driver: Driver & Hosts & { readonly hasBegun: () => boolean },
  body: (driver: Driver) => Promise<void>,
): Promise<void> {
  // Node forgets that nohup has set SIGHUP to be ignored, and the checks before the plan can take minutes.
  if (!process.stdout.isTTY) outliveTerminal();
  // The operator is told how to continue, and the shell still sees the signal.
  const interrupt = (): void => {
    for (const host of driver.opened) host.abandon();
    process.once("exit", () => process.kill(process.pid, "SIGINT"));
  };
  process.once("SIGINT", interrupt);
  const typed = driver.again();
  try {
    const problems = (await Promise.all(driver.hosts.map((host) => host.problem()))).filter(Boolean);
    const { flags } = driver.invocation;
    const way = flags.lookup("gone")
      ? ["If a host is off or destroyed, leave it out of --ssh, and name its member in --gone."]
      : [];
    if (problems.length > 0) throw new Refusal([...problems, ...way, UNCHANGED].join("\n"));
    if (["cacert", "cert", "key"].some((name) => flags.lookup(name)?.changed))
      driver.print(
        "--cacert, --cert and --key are read on each host. Without them, a host uses its member's certificates.",
      );
    await body(driver);
  } catch (error) {
    if (!(error instanceof Refusal)) throw error;
    printError(error.message, driver.invocation);
    const isRepeated = error.next.some(({ words = [] }) => words.map(flagOf).includes("ssh"));
    const again = driver.again();
    // Clients may write again before it is repeated, and nobody has accepted the loss of that.
    const repetition = driver.hasBegun() && again.words.includes("--accept-loss") ? asDryRun(again) : again;
    printNextAfterRefusal(
      await driver.checked(isRepeated ? error.next : [...error.next, repetition]),
      driver.hasBegun() ? undefined : typed,
      driver,
    );
    throw new SilentExit(Exit.Error);
  } finally {
    process.off("SIGINT", interrupt);
  }
}

function driverOf(invocation: Recording, all: Hosts): Parameters<typeof drive>[0] {
  const { command, args, flags, print, record } = invocation;
  const typed = typedFlags(flags);
  const flagsBut = (...without: readonly string[]): Words =>
    typed((name) => ![...DRIVER_FLAGS, ...without].includes(name));
  let replaced: Readonly<Record<string, Words>> = {};
  let hasBegun = false;
  const again = (...more: readonly Words[]): Command => {
    const own = [...typed((name) => !(name in replaced)), ...Object.values(replaced).flat()];
    return commandOn(hostname(), [
      ...command.path().split(" "),
      ...withArguments(args, withFlags(own, more.flat())),
    ]);
  };
  return {
    invocation,
    ...all,
    checked: async (next) =>
      forOperator(
        next,
        all.opened,
        typed((name) => name === "executable"),
      ),
    flagsBut,
    memberFlags: typed((name) => name !== "user" && PROCEDURE_FLAGS.some((flag) => flag.name === name)),
    continueWith: (changes) => {
      replaced = changes;
    },
    print,
    record,
    applies: flags.lookup("apply") !== undefined && flags.bool("apply"),
    acceptsLoss: flags.lookup("accept-loss") !== undefined && flags.bool("accept-loss"),
    onStep: () => {
      hasBegun = true;
    },
    hasBegun: () => hasBegun,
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
  words: Words,
  report: Print,
): Promise<Answer<Own>> {
  const answer = await host
    .ask<Own>(withFlag(words, "--apply"), relay(host, report, "loss", "progress"))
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

/** An API server that has lost etcd reconnects with a backoff of up to two minutes. */
const API_SERVER_SECONDS = 180;

/** The end of every plan, as in the runbook. A command that needs no login itself does not fail for the lack of one. */
export function healthSteps({ hosts, memberFlags }: Driver, needsLogin = true): Step[] {
  const first = hosts[0]!;
  const members: Step["run"] = async (report) => {
    const list = await first.ask<{ isDenied: boolean }>(
      argv`member list ${memberFlags}`,
      relay(first, report, "note"),
    );
    if (list.isDenied && !needsLogin && first.login.username === undefined)
      report("Skipped, because that needs --user.");
    else first.require(list);
  };
  const controlPlane = hosts.filter(({ greeting }) => greeting.hasKubectl);
  const failure = async (report: Print): Promise<string | undefined> => {
    const problems: string[] = [];
    for (const host of controlPlane) {
      const { code, stdout, problem } = await host.kubectl("get", "nodes");
      if (code === 0)
        return void stdout
          .split("\n")
          .filter(Boolean)
          .map((line) => report(`${host.name}: ${line}`));
      problems.push(`on ${host.name}, ${problem}`);
    }
    return problems[0];
  };
  const nodes: Step["run"] = (report) => waitUntil(() => failure(report), API_SERVER_SECONDS, report);
  return [
    { text: "Check that all members serve.", run: members, changesNothing: true },
    ...(controlPlane.length === 0
      ? []
      : [{ text: "Run kubectl get nodes.", run: nodes, changesNothing: true }]),
  ];
}
