// `cairn member`: the commands that stop, start, replace and move the member of this node, for Cairn and for etcd.
// Each is imported when it runs, because loading them all takes longer than `list` itself.

import { type ArgsCheck, args, type CommandSpec } from "../../cli/command.ts";
import { runCommands } from "../../cli/run-commands.ts";
import { bool, duration, string, strings } from "../../cli/specs.ts";
import { orOverSsh, SSH_FLAGS } from "../fleet/flags.ts";
import { AGENT } from "../fleet/session/protocol.ts";
import { ACCEPT_EMPTY } from "../host/procedure/contents.ts";
import { LIST_KEYS, LOSS_UP_TO } from "../host/procedure/given-up.ts";
import {
  ACCEPT_LOSS,
  ACCEPT_OUTAGE,
  APPLY,
  GONE,
  PROCEDURE_FLAGS,
  TOGETHER,
  withLocalMember,
} from "../host/procedure/procedure.ts";
import { NO_COPY } from "../host/procedure/safety-copy.ts";

const SERVERS = ["etcd", "cairn"];

const rolling = async () => (await import("../fleet/rolling.ts")).rollingCommand;

/** For `cairn cluster upgrade`. */
const INSTALL_FLAGS = [
  string("install", "first install this executable, or with an empty value the one that runs"),
  duration("start-timeout", "how long the member may need to serve again", 0),
].map((flag) => ({ ...flag, hidden: true }));

const noName: ArgsCheck = (given) =>
  given.length === 0
    ? undefined
    : "this command takes no name. Run it on the member's node, with --name if that has several members";

const COMMANDS: readonly CommandSpec[] = [
  {
    use: "list",
    short: "Shows the members, their versions and health, and the remaining fault tolerance",
    long: `
Shows the members, their versions and health, and the remaining fault tolerance. It exits with 1
unless all members are serving and can write, which it tests with a log entry that changes no data.`,
    args: args.none,
    commonFlags: ["endpoints", "cacert", "cert", "key", "user", "output"],
    run: orOverSsh(withLocalMember("list", async (procedure) => (await import("./list.ts")).list(procedure))),
  },
  {
    use: "join",
    aliases: ["add"],
    short: "Adds this node to the cluster, or adds it again after its data was lost or damaged",
    long: `
Stops the member, removes its old entry from the cluster, adds it as a learner, renames its old
data, starts it, and promotes it once it has caught up. The member's settings stay as they are:
its --initial-cluster flags are not used. The other members must have a quorum without it.

If the cluster does not contain everything that this node has, the plan lists what would be lost,
and --apply needs --accept-loss. For a member that is healthy, the command does nothing.

It refuses to join a cluster that has started without its earlier data, which needs a restore. If
that cluster was created again on purpose, add --accept-empty.`,
    example: `  cairn member join
  cairn member join --endpoints https://10.0.0.1:2379 --apply`,
    args: noName,
    commonFlags: ["apply", "endpoints", "user", "gone", "accept-loss"],
    flags: [APPLY, ACCEPT_LOSS, { ...LOSS_UP_TO, hidden: true }, ACCEPT_EMPTY, LIST_KEYS, GONE],
    run: orOverSsh(withLocalMember("join", async (procedure) => (await import("./join.ts")).join(procedure))),
  },
  {
    use: "remove NAME",
    short: "Removes a member that is stopped or whose machine is gone",
    long: `
Removes the member with this name, id or peer URL. Run it on any other node, or elsewhere with
--endpoints. The cluster must have a quorum, and the member must not be serving. If it is
unreachable from here, and the other members' metrics do not confirm that it is down, list it in
--gone.`,
    example: "  cairn member remove cp3 --apply",
    args: args.exactly(1),
    commonFlags: ["apply", "endpoints", "user", "gone"],
    flags: [APPLY, GONE],
    run: orOverSsh(
      withLocalMember("remove", async (procedure) => (await import("./remove.ts")).remove(procedure)),
    ),
  },
  {
    use: "set-address ADDRESS",
    short: "Moves this node's member to the node's new IP address or host name",
    long: `
Adds the address to the member's certificates, changes its settings, restarts it, and updates the
cluster's member list. On a kubeadm node, the API server and the kubeconfig files move with it. Old
files are kept. If all addresses have changed, run it on every node; it then prints the remaining
steps.`,
    example: "  cairn member set-address 10.0.1.3 --apply",
    args: args.exactly(1),
    commonFlags: ["apply", "ca-key"],
    flags: [
      APPLY,
      GONE,
      NO_COPY,
      strings("ca-key", "files or directories with the CAs' keys (default: beside the CA files)"),
    ],
    run: orOverSsh(
      withLocalMember("other", async (procedure) => (await import("./set-address.ts")).setAddress(procedure)),
    ),
  },
  {
    use: "restart",
    short: "Restarts this node's member, if all other voters are healthy",
    long: `
Transfers leadership if this member is the leader, restarts it, and waits until it counts toward the
quorum again. The next member can then be restarted. It refuses if another voter is down or cannot
write, and warns if one is degraded. With --ssh it restarts the members of those hosts in turn.`,
    example: "  cairn member restart --ssh cp1,cp2,cp3 --apply",
    args: noName,
    commonFlags: ["apply", "ssh", "stop-command", "start-command"],
    flags: [APPLY, GONE, NO_COPY, ...INSTALL_FLAGS],
    run: orOverSsh(
      withLocalMember("other", async (procedure) =>
        procedure.invocation.flags.changed("install")
          ? (await import("./upgrade.ts")).upgrade(procedure)
          : (await import("./lifecycle.ts")).restart(procedure),
      ),
      rolling,
    ),
  },
  {
    use: "stop",
    short: "Stops this node's member, and waits until it has exited",
    long: `
Stops this node's member, and waits until it has exited. It ends a quorum only with --accept-outage,
and refuses if the newest data may exist only in this member's memory.`,
    args: noName,
    commonFlags: ["apply", "accept-outage"],
    flags: [
      APPLY,
      ACCEPT_OUTAGE,
      TOGETHER,
      { ...ACCEPT_LOSS, usage: "stop the member even if it has data that is not on its disk" },
    ],
    run: orOverSsh(
      withLocalMember("other", async (procedure) => (await import("./lifecycle.ts")).stop(procedure)),
    ),
  },
  {
    use: "start",
    short: "Starts this node's member, unless it would form a second cluster",
    long: `
Starts this node's member. It refuses if the member has no data, if it is not in the cluster that
the others serve, or if it has data that they lack. Unless another member is known to have the same
data, it saves a copy in the data directory first.`,
    args: noName,
    commonFlags: ["apply", "bootstrap"],
    flags: [
      APPLY,
      GONE,
      NO_COPY,
      bool("bootstrap", "start a member without data, for the first start of a new cluster"),
    ],
    run: orOverSsh(
      withLocalMember("other", async (procedure) => (await import("./start.ts")).start(procedure)),
    ),
  },
  {
    use: "switch etcd|cairn",
    short: "Switches this node's member from etcd to Cairn, or back",
    long: `
Changes the image of the static pod, or the program of the systemd unit. Cairn imports etcd's data
in place. etcd joins as a new member and gets its data from the others; if they have no quorum, you
are shown the restore command that converts the data. For etcd 3.5 or 3.6, it first lowers the
cluster's version. With kubeadm, the switch is complete when the
ConfigMap kubeadm-config names the new image, which the command checks on the last node.

etcd can need twice as much of --quota-backend-bytes for the same data. The command refuses a quota
that is too small, and prints the one that is needed.

A unit gets a drop-in, which survives upgrades of etcd's package and runs of kubespray. If the member
runs Cairn already, --program only changes what its next start runs.

Before switching a unit to Cairn, even in a dry run, it starts a temporary member with the unit's
user, sandbox and limits. If it fails, the command changes nothing, and prints the drop-in that it
needs.`,
    example: `  cairn member switch cairn --program /opt/cairn/bin/etcd --ssh cp1,cp2,cp3 --apply
  cairn member switch cairn --image registry.example/cairn/etcd:3.7.5-cairn.0.3.0 --apply
  cairn member switch etcd --image registry.k8s.io/etcd:3.7.5-0 --apply
  cairn member switch etcd --program /usr/bin/etcd --apply`,
    args: (given, command) =>
      args.exactly(1)(given, command) ??
      (SERVERS.includes(given[0]!) ? undefined : "the argument must be etcd or cairn"),
    choices: SERVERS,
    commonFlags: ["image", "program", "apply", "ssh"],
    flags: [
      APPLY,
      GONE,
      NO_COPY,
      ACCEPT_LOSS,
      string("image", "the new image of a static pod"),
      bool("record-image", "with kubeadm: also write the image to the ConfigMap kubeadm-config"),
      string("program", "the new executable, unless the member is a static pod"),
    ],
    run: orOverSsh(
      withLocalMember("other", async (procedure) => (await import("./switch.ts")).switchServer(procedure)),
      rolling,
    ),
  },
  {
    use: "repair-directory",
    short: "Gives the data directory to the member's user, or has deleted files written again",
    long: `
Gives the data directory and the member's files to the user that the member runs as. If Cairn still
runs on files that were deleted, it creates the directory, and asks the member to write them again.
No data is lost. It follows no link of that user to another user's files, and refuses a directory
that this user has chosen but does not own.`,
    example: "  cairn member repair-directory --apply",
    args: noName,
    commonFlags: ["apply"],
    flags: [APPLY],
    run: orOverSsh(
      withLocalMember("list", async (procedure) =>
        (await import("./repair-directory.ts")).repairDirectory(procedure),
      ),
    ),
  },
  {
    use: "clean",
    short: "Deletes etcd's old files and the copies that repairs have kept on this node",
    long: `
Deletes etcd's database and WAL from before the move to Cairn, and the copies that starts, joins,
restores and repairs have set aside. They still have values that were deleted since, such as
Secrets. All members must be healthy, and keep serving. Afterwards you can switch back to etcd only
with the current data.

A copy that was set aside may have writes that the cluster lacks, so deleting it needs --accept-loss.`,
    example: "  cairn member clean --apply",
    args: noName,
    commonFlags: ["apply", "accept-loss"],
    flags: [APPLY, ACCEPT_LOSS],
    run: orOverSsh(
      withLocalMember("list", async (procedure) => (await import("./clean.ts")).clean(procedure)),
    ),
  },
  {
    use: AGENT,
    short: "Runs the commands of --ssh on this host",
    hidden: true,
    args: args.none,
    run: async () => await (await import("../fleet/session/agent.ts")).agentCommand(),
  },
];

export const ROOT: CommandSpec = {
  use: "cairn",
  commands: [
    {
      use: "member <subcommand>",
      short: "Stops, starts, replaces and moves this node's Cairn or etcd member",
      long: `
Each command detects this node's member from its static pod, systemd unit or process. A command that
changes something first prints its plan and what would be lost, and needs --apply to carry it out.
Commands that stop or add a member take turns, so they can be started on all nodes at once.
If one is interrupted, run it again. Only "clean" deletes data, and no command starts a member whose
settings are dangerous. A command exits with 1 if the member fails its checks after starting, or if
you must start or restart it manually. The commands need Linux. With --ssh, they run on those hosts.`,
      example: `  cairn member list
  cairn member restart --apply`,
      args: args.none,
      persistentFlags: [...PROCEDURE_FLAGS, ...SSH_FLAGS],
      commands: COMMANDS,
    },
  ],
};

export const main = (words: readonly string[]): Promise<number> => runCommands(ROOT, words);
