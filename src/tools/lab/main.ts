// The entry of `cairn lab`: its commands and flags.

import { errorText } from "../../base/error-text.ts";
import { args, type CommandSpec, type Invocation } from "../../cli/command.ts";
import { Exit, ExitError } from "../../cli/exit.ts";
import { outputFlag } from "../../cli/output-flag.ts";
import { runCommands } from "../../cli/run-commands.ts";
import { bool, duration, int, lazily, string } from "../../cli/specs.ts";
import { MEMBER_NAMES } from "../lab-state/layout.ts";
import type { RepairCause } from "./engine/repairs.ts";

/** A copy of the list in engine/repairs.ts, which is not loaded for help texts. */
const REPAIR_CAUSES: readonly RepairCause[] = [
  "network",
  "clock",
  "disk",
  "client",
  "certificates",
  "flags",
  "backup",
  "webhook",
  "database",
];

type Commands = typeof import("./commands.ts");

const commands = (): Promise<Commands> => import("./commands.ts");
const lessons = async (): Promise<string[]> => (await commands()).lessonChoices();

const SERVER = string(
  "etcd",
  "path of an etcd binary to run instead of Cairn; the tools in its directory are also used",
);
const API_SERVER = string(
  "kube-apiserver",
  "path of a kube-apiserver to run on the cluster; a kubectl in its directory is also used",
);
const SHARED = bool("no-isolation", "run the members on loopback, without namespaces");
const SEED = int("seed", "seed for all random choices (default: random)");

const LONG = `
Runs a cluster of three members on this machine with one injected fault. You find and fix the fault,
and the lab checks the result. It touches nothing outside of its directory, and does not need root.

  cairn lab list                 list the lessons
  cairn lab start disk-full      start the first lesson of the course
  cairn lab hint                 show the next steps
  cairn lab shell m2             open a shell on the node of member m2
  cairn doctor                   on the node: diagnose the fault and print the fix
  cairn lab dashboard            on the host: look at the cluster in a browser
  cairn lab repair network       simulate a manual repair, such as replacing a cable
  cairn lab check                check whether the fault is fixed
  cairn lab stop                 stop the lab and delete its files

cairn lab run --all injects each fault, lets the doctor find and fix it, and checks the result.`;

const command = (
  use: string,
  short: string,
  run: (commands: Commands) => (invocation: Invocation) => void | Promise<void>,
  more: Partial<CommandSpec> = {},
): CommandSpec => ({
  use,
  short,
  args: args.none,
  run: async (invocation) => {
    try {
      await lazily(commands, run)(invocation);
    } catch (error) {
      // Errors of the lab are written for the user and need no prefix.
      throw error instanceof ExitError ? error : new ExitError(1, errorText(error));
    }
  },
  ...more,
});

const NAME = { args: args.exactly(1) };
const MEMBER_NAME = { ...NAME, choices: MEMBER_NAMES };

const MEMBER: CommandSpec = {
  use: "member",
  short: "Starts, stops and restarts members, and shows their logs",
  args: args.none,
  commands: [
    command(
      "start NAME",
      "Starts a member, and waits until it serves requests",
      ({ member }) => member("start"),
      MEMBER_NAME,
    ),
    command("stop NAME", "Stops a member", ({ member }) => member("stop"), MEMBER_NAME),
    command(
      "restart NAME",
      "Stops a member and starts it again",
      ({ member }) => member("restart"),
      MEMBER_NAME,
    ),
    command("logs NAME", "Prints the last lines of a member's log", ({ logs }) => logs, MEMBER_NAME),
  ],
};

const DATABASE: CommandSpec = {
  use: "database",
  short: "Controls PostgreSQL in the database-failover lesson",
  args: args.none,
  commands: [
    command("status", "Shows the primary and the standby", ({ database }) => database("status")),
    command("promote", "Makes the standby the primary", ({ database }) => database("promote")),
    command("attach", "Starts a new synchronous standby", ({ database }) => database("attach")),
    command("crash", "Crashes the primary", ({ database }) => database("crash")),
    command("serve", "Runs both servers", ({ database }) => database("serve"), { hidden: true }),
  ],
};

const LAB: CommandSpec = {
  use: "lab",
  short: "A local cluster for practising fault diagnosis and repair",
  args: args.none,
  long: LONG,
  persistentFlags: [string("dir", "the lab's directory (default: in the system's temporary directory)")],
  commands: [
    command("list", "Lists the lessons, beginning with a course of five", ({ list }) => list, {
      flags: [SERVER, API_SERVER],
    }),
    command("start NAME", "Starts a cluster with a fault", ({ start }) => start, {
      ...NAME,
      choices: lessons,
      flags: [SERVER, API_SERVER, SHARED, SEED],
    }),
    command("status", "Shows the members, and whether a client's writes succeed", ({ status }) => status),
    command("dashboard", "Serves the cluster's dashboard on localhost", ({ dashboard }) => dashboard),
    command(
      "break",
      "Causes the fault of a lesson that begins with a healthy cluster",
      ({ breakCluster }) => breakCluster,
    ),
    command("hint", "Prints the next hint", ({ hint }) => hint),
    command(
      "repair CAUSE",
      "Simulates a manual repair, such as replacing a disk, once you have found the cause",
      ({ repair }) => repair,
      {
        args: args.all(args.exactly(1), args.oneOf(REPAIR_CAUSES)),
        choices: REPAIR_CAUSES,
        long: `
Simulates a manual repair, such as replacing a disk, and waits until all members serve requests.
It fails if the cluster needs further repairs. The cause is one of:
${REPAIR_CAUSES.join(", ")}.`,
      },
    ),
    command("check", "Checks whether the fault is fixed", ({ check }) => check),
    command("solve", "Shows the solution and applies it", ({ solve }) => solve),
    command("stop", "Stops the lab and deletes its directory", ({ stop }) => stop),
    command(
      "shell NAME [COMMAND]",
      "Opens a shell on a member's node, or runs a command there as ssh does",
      ({ shell }) => shell,
      { args: args.atLeast(1), choices: MEMBER_NAMES, flagsEndAfter: 2 },
    ),
    MEMBER,
    DATABASE,
    command("unit VERB", "Implements systemctl on a node", ({ unit }) => unit, { ...NAME, hidden: true }),
    command("run [NAMES]", "Lets the doctor find and fix faults, unattended", ({ run }) => run, {
      long: `
Lets the doctor find and fix faults, unattended. With --output json, the report is printed when all
lessons have ended, and the progress goes to standard error. If the doctor misses a fault, its
observations are saved in ./lab-missed.`,
      args: args.atLeast(0),
      choices: lessons,
      choicesRepeat: true,
      commonFlags: ["all", "etcd", "kube-apiserver"],
      flags: [
        bool("all", "run every lesson"),
        SERVER,
        API_SERVER,
        SHARED,
        SEED,
        duration("wait", "leave each lab alone for this long before the diagnosis", 0),
        outputFlag(),
      ],
    }),
    command("supervise", "Runs a lab's processes", ({ supervise }) => supervise, {
      hidden: true,
      flags: [int("owner", "stop the lab when the process with this id exits")],
    }),
    command("work WORK", "Runs a client of a lab", ({ work }) => work, { ...NAME, hidden: true }),
  ],
};

export const ROOT: CommandSpec = {
  use: "cairn",
  short: "Cairn, a server compatible with etcd",
  commands: [LAB],
};

export async function main(args: readonly string[]): Promise<number> {
  if (process.platform === "win32" && !args.some((arg) => arg === "--help" || arg === "-h")) {
    process.stderr.write(
      "Error: the lab needs Linux, because it uses a POSIX shell, signals and namespaces\n",
    );
    return Exit.Error;
  }
  return await runCommands(ROOT, args);
}
