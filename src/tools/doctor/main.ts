// The entry of `cairn doctor`: its commands and flags. Their code is loaded on demand, so that help appears
// at once.

import { args, type CommandSpec, type Invocation } from "../../cli/command.ts";
import { outputFlag } from "../../cli/output-flag.ts";
import { runCommands } from "../../cli/run-commands.ts";
import { bool, duration, lazily, string, strings } from "../../cli/specs.ts";
import { STORE_FLAGS } from "../backup/store/flags.ts";
import { SSH_FLAGS } from "../fleet/flags.ts";
import { FORMATS } from "./report/formats.ts";

type Commands = typeof import("./command.ts");

const commands = (): Promise<Commands> => import("./command.ts");

const LONG = `
Observes an etcd or Cairn cluster for a few seconds and reports what is wrong, why, and which
commands fix it. It changes nothing: it times reads, and sends writes to the API server only as dry
runs. It supports etcd 3.5 and later.

Put the kubectl or etcdctl command that fails after "--". The doctor runs it, and starts from its
error. kubectl writes run as server-side dry runs. Commands that are not known to be safe are
skipped; pass their error with --error. On Kubernetes, the default command is "kubectl get nodes".

Without flags it finds the cluster by itself: ETCDCTL_* variables, then the member of this machine,
running or not (kubeadm, k3s, RKE2, MicroK8s, k0s, OpenShift, systemd), then 127.0.0.1:2379. On a
machine where a member runs, it also checks the disk, the log, the certificates and the resource
limits; run it as root for that.

It checks the Kubernetes API server if --kubeconfig or --context is given, and on a control-plane
node of kubeadm or k3s. On such a node it also checks your kubeconfig and the components in front of
etcd. If it finds no etcd, it checks the API server of the current context. For an Amazon EKS cluster
it also queries AWS with your AWS CLI credentials; docs/eks.md lists the packages and permissions.

What stops all writes is listed first, and then the other failures, from the host up to the client.
Fix them in that order. Your command's error follows, and then performance problems.

Exit codes: 0 healthy, 1 something is wrong or slow, 2 inconclusive or a usage error.`;

const EXAMPLE = `  cairn doctor
  cairn doctor -- kubectl apply -f ingress.yaml
  cairn doctor --error - < helm-error.txt
  cairn doctor --endpoints https://10.0.0.1:2379 --cacert ca.crt --cert client.crt --key client.key
  cairn doctor --ssh cp1,cp2,cp3
  cairn doctor --context prod
  cairn doctor --eks NAME --region eu-central-1
  cairn doctor --output markdown > ticket.md
  cairn doctor collect seen.json.gz && cairn doctor --from seen.json.gz`;

/** How members are reached. */
export const CONNECTION_FLAGS: NonNullable<CommandSpec["flags"]> = [
  strings("endpoints", "client URLs of members; the others are found through them"),
  string("cacert", "certificate of the CA that signed the servers' certificates"),
  string("cert", "client certificate"),
  string("key", "key of the client certificate"),
  bool("insecure-skip-tls-verify", "do not check the servers' certificates"),
  string("user", "user name, or name:password, if authentication is enabled"),
  string("password", "password of --user"),
  strings("metrics-urls", "the members' --listen-metrics-urls, if the client port requires a certificate"),
];

/** Flags that select the target. */
const TARGET_FLAGS: NonNullable<CommandSpec["flags"]> = [
  ...CONNECTION_FLAGS,
  string("error", "start from this error message instead of running a command; - is standard input"),
  string("data-dir", "data directory of a member on this machine, if it is not found"),
  string("wal-dir", "WAL directory of that member, if it has a separate one"),
  string("config-file", "configuration file of a member on this machine, if it is not found"),
  string("root", "where this machine's file system is mounted, if the doctor runs in a container: /host"),
  string("log-file", "log of the member on this machine, if it is not found"),
  strings("backup-dir", "directories on this machine that contain backups"),
  ...STORE_FLAGS,
  string("eks", "name or ARN of an EKS cluster, if it is not detected from the kubeconfig"),
  string("region", "AWS region, if neither kubeconfig nor profile names it"),
  string("profile", "AWS profile, if the kubeconfig does not name it"),
  bool("logs", "also search the logs of an EKS control plane, for which AWS charges"),
  string("kubeconfig", "check the Kubernetes API server that this file names"),
  string("context", "context of the kubeconfig, instead of the current one"),
  string("prometheus", "URL of a Prometheus that scrapes the members, to diagnose past hours"),
  bool("keep-text", "do not redact errors and logs (may expose secrets)"),
  bool("count-keys", "count keys, writes and bytes by prefix, even if the database is healthy"),
  duration("timeout", "server timeout; if unset, 40s for slow servers and 1m with --logs", 15),
];

const command = (
  pick: (commands: Commands) => (invocation: Invocation) => void | Promise<void>,
): NonNullable<CommandSpec["run"]> => lazily(commands, pick);

const DOCTOR: CommandSpec = {
  use: "doctor [flags] [-- COMMAND]",
  short: "Diagnoses a cluster of etcd or Cairn, and prints how to fix it",
  long: LONG,
  example: EXAMPLE,
  flags: [
    ...TARGET_FLAGS,
    ...SSH_FLAGS,
    outputFlag(FORMATS),
    bool("strict", "let advisories decide the verdict and the exit code too"),
    bool("all", "show every finding with all its evidence and steps, and the undecided checks"),
    strings("from", "diagnose saved logs, metrics, collected files or folders; - is standard input"),
    strings("gone", "permanently lost members; the recovery plan leaves them out"),
    string("keep", "member whose data to keep; the recovery plan discards copies that differ"),
    bool("watch", "repeat the diagnosis, and print what changes"),
    duration("interval", "pause between the diagnoses of --watch", 10),
  ],
  commonFlags: ["endpoints", "cacert", "cert", "key", "user", "context", "error", "all", "output"],
  hints: { n: "Put -- before your command: cairn doctor -- kubectl get pods -n NAMESPACE" },
  run: command(({ runDoctor }) => runDoctor),
  commands: [
    {
      use: "list",
      short: "Lists everything that the doctor can find",
      args: args.none,
      run: command(({ runList }) => runList),
    },
    {
      use: "explain ID",
      short: "Explains a finding; cairn doctor list shows the ids",
      args: args.exactly(1),
      choices: async () => (await commands()).findingChoices(),
      run: command(({ runExplain }) => runExplain),
    },
    {
      use: "collect FILE [flags] [-- COMMAND]",
      short: "Writes the doctor's observations to a file, for --from",
      long: `
Writes the doctor's observations to one file, for "cairn doctor --from FILE" elsewhere. The
file holds names, addresses, sizes and metrics. Of errors, logs and your command it keeps only the
words that the doctor knows, unless you give --keep-text. Names of keys are in it only where keys
were counted. If FILE is -, it prints JSON instead.`,
      args: (given, collect) => {
        const own = collect.flags.argsLengthAtDash;
        return args.exactly(1)(own < 0 ? given : given.slice(0, own), collect);
      },
      flags: TARGET_FLAGS,
      commonFlags: ["endpoints", "cacert", "cert", "key", "user", "context", "error"],
      run: command(({ runCollect }) => runCollect),
    },
  ],
};

export const ROOT: CommandSpec = { use: "cairn", short: "etcd, rewritten", commands: [DOCTOR] };

export const main = (words: readonly string[]): Promise<number> => runCommands(ROOT, words);
