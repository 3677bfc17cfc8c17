// `cairn cluster`: the commands that create, upgrade and change a whole cluster from the operator's machine.
import { args, type CommandSpec } from "../../cli/command.ts";
import type { FlagSpec } from "../../cli/flag.ts";
import { outputFlag } from "../../cli/output-flag.ts";
import { runCommands } from "../../cli/run-commands.ts";
import { bool, duration, lazily, string, strings } from "../../cli/specs.ts";
import { STORE_FLAGS } from "../backup/store/flags.ts";
import { SSH_FLAGS } from "../fleet/flags.ts";
import { ACCEPT_LOSS, APPLY, GONE, PROCEDURE_FLAGS, withLocalMember } from "../host/procedure/procedure.ts";
import { withResult } from "../host/procedure/result.ts";

const COMMON: readonly FlagSpec[] = [
  ...SSH_FLAGS,
  APPLY,
  outputFlag(),
  string("user", "a user of the role root, for a cluster with logins"),
  { ...string("password", "the password of --user"), hidden: true },
];
const NEW_HOSTS: readonly FlagSpec[] = [
  strings(
    "address",
    "the members' IP addresses, or their network such as 10.0.0.0/24, if a host has several",
  ),
  string(
    "keys",
    "the folder on this machine with the keys of the CAs (default: one in ~/.config/cairn/clusters)",
  ),
];

const change = lazily(
  () => import("./change.ts"),
  ({ changeCommand }) => changeCommand,
);

const COMMANDS: readonly CommandSpec[] = [
  {
    use: "create --ssh HOSTS --store STORE",
    short: "Turns bare hosts with systemd into a cluster with mutual TLS and a continuous backup",
    long: `
Checks the hosts' disks, ports and clocks. Then it installs Cairn, starts the members and an
encrypted backup, runs the doctor, and prints the settings for etcdctl, kubeadm and k3s. It changes
no host that has a member or its data.

The keys of the CAs and of the backup are created in a private folder on this machine. Keep a copy
of it. Each member's key is created on its host.`,
    example: `  cairn cluster create --ssh cp1,cp2,cp3 --store /mnt/backup --apply
  cairn cluster create --ssh cp1,cp2,cp3 --store s3://bucket/prod --backup-env aws.env --apply`,
    args: args.none,
    commonFlags: ["ssh", "store", "address", "apply"],
    flags: [
      ...COMMON,
      ...NEW_HOSTS,
      ...STORE_FLAGS.filter(({ name }) => name !== "encryption-key-file"),
      string(
        "backup-env",
        "a file on this machine with variables for the backup, such as AWS_ACCESS_KEY_ID=…",
      ),
      bool("no-backup", "set up no backup"),
    ],
    run: lazily(
      () => import("./create.ts"),
      ({ createCommand }) => createCommand,
    ),
  },
  {
    use: "upgrade --ssh HOSTS",
    short: "Moves all members and the backup to this release, or to that of --executable",
    long: `
Saves a snapshot, restarts one member at a time with the new executable and the leader last, and
then restarts the backup. A member that does not serve gets its former executable back, and the
command stops. It refuses to skip a release, and to go back to one that cannot read the data.`,
    example: "  cairn cluster upgrade --ssh cp1,cp2,cp3 --apply",
    args: args.none,
    commonFlags: ["ssh", "executable", "apply"],
    flags: [
      ...COMMON,
      string("snapshot-dir", "the directory on the first host for the snapshot (default /var/backups)"),
      duration("start-timeout", "how long a member may need to serve with the new executable", 120),
    ],
    run: lazily(
      () => import("./upgrade.ts"),
      ({ upgradeCommand }) => upgradeCommand,
    ),
  },
  {
    use: "add HOST... --ssh HOSTS",
    short: "Gives bare hosts a member of the cluster that the hosts of --ssh run",
    long: `
Checks and sets up each new host as "create" does, with the settings of the other members. The
members join one at a time, and the backup gets their endpoints.`,
    example: "  cairn cluster add cp4 cp5 --ssh cp1,cp2,cp3 --apply",
    args: args.atLeast(1),
    commonFlags: ["ssh", "address", "keys", "apply"],
    flags: [...COMMON, ...NEW_HOSTS, GONE],
    run: change,
  },
  {
    use: "remove HOST... --ssh HOSTS",
    short: "Takes the members of these hosts out of the cluster",
    long: `
Moves the backup away from each host, stops and removes its member, and disables its unit. Its data
is renamed, and not deleted. For a dead host, give the name of its member.`,
    example: "  cairn cluster remove cp4 cp5 --ssh cp1,cp2,cp3 --apply",
    args: args.atLeast(1),
    commonFlags: ["ssh", "gone", "apply"],
    flags: [...COMMON, GONE],
    run: change,
  },
  {
    use: "replace HOST [--with NEW] --ssh HOSTS",
    short: "Replaces a host with a new one, or sets up again one that was wiped",
    long: `
With --with, the new host takes the place of the old one, which may be dead. Without it, the host
itself gets a new member, because it was installed again or has lost its data. If the backup has run
on the old host, it moves.`,
    example: `  cairn cluster replace cp3 --with cp4 --ssh cp1,cp2 --apply
  cairn cluster replace cp3 --ssh cp1,cp2 --apply`,
    args: args.exactly(1),
    commonFlags: ["ssh", "with", "gone", "apply"],
    flags: [
      ...COMMON,
      ...NEW_HOSTS,
      GONE,
      ACCEPT_LOSS,
      string("with", "the new host (default: the same one)"),
    ],
    run: change,
  },
  {
    use: "task NAME",
    short: "Runs one task of the other commands on this host",
    hidden: true,
    args: args.exactly(1),
    flags: [outputFlag()],
    run: withResult(async (invocation) => (await import("./node/tasks.ts")).runTask(invocation)),
  },
  {
    use: "snapshot FILE",
    short: "Saves a snapshot of this host's member",
    hidden: true,
    args: args.exactly(1),
    flags: [...PROCEDURE_FLAGS, APPLY, bool("keep", "do nothing if the file exists")],
    run: withLocalMember("list", async (procedure) =>
      (await import("./node/snapshot.ts")).saveSnapshot(procedure),
    ),
  },
];

export const ROOT: CommandSpec = {
  use: "cairn",
  commands: [
    {
      use: "cluster <subcommand>",
      short: "Creates, upgrades and changes a cluster from this machine, through ssh",
      long: `
The hosts need systemd, sshd, and root or sudo without a password. Each command prints its plan, and
needs --apply to carry it out. If one is interrupted, run it again.`,
      example: "  cairn cluster create --ssh cp1,cp2,cp3 --store /mnt/backup",
      args: args.none,
      commands: COMMANDS,
    },
  ],
};

export const main = (words: readonly string[]): Promise<number> => runCommands(ROOT, words);
