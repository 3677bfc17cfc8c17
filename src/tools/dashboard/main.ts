// The entry of `cairn dashboard`: its flags. The server is loaded on demand, so that help appears immediately.

import { args, type CommandSpec } from "../../cli/command.ts";
import { runCommands } from "../../cli/run-commands.ts";
import { bool, lazily, string, strings } from "../../cli/specs.ts";
import { CONNECTION_FLAGS } from "../doctor/main.ts";

const DASHBOARD: CommandSpec = {
  use: "dashboard",
  short: "Serves a web dashboard for etcd or Cairn clusters",
  long: `
Serves a web page with the health, members, keys, leases and roles of etcd or Cairn clusters. It is
read-only unless --allow-writes is given. Without flags it finds the cluster as cairn doctor does:
ETCDCTL_* variables, the files of kubeadm, k3s or RKE2, then 127.0.0.1:2379.`,
  example: `  cairn dashboard
  cairn dashboard --endpoints https://10.0.0.1:2379 --cacert ca.crt --cert client.crt --key client.key
  cairn dashboard --cluster test=127.0.0.1:2379 --cluster prod=https://10.0.0.1:2379,cacert=ca.crt`,
  args: args.none,
  commonFlags: ["endpoints", "cacert", "cert", "key", "user", "listen", "allow-writes"],
  flags: [
    ...CONNECTION_FLAGS,
    {
      name: "cluster",
      kind: "stringArray",
      usage:
        "NAME=URL[,URL...][,cacert=FILE][,cert=FILE][,key=FILE][,user=NAME][,backup=URL]; once per cluster",
    },
    string("listen", "address to serve the dashboard on", "127.0.0.1:2390"),
    string("listen-cert", "certificate for serving the dashboard over HTTPS"),
    string("listen-key", "private key for --listen-cert"),
    strings("host-whitelist", "host names that may be used to open the dashboard without HTTPS"),
    string("backup-url", "the --listen-metrics address of cairn backup, to show the backup's status"),
    bool("allow-writes", "allow editing, restoring and deleting keys"),
    bool("forbid-secrets", "never show, search or change the content of Kubernetes Secrets"),
  ],
  run: lazily(
    () => import("./command.ts"),
    ({ runDashboard }) => runDashboard,
  ),
};

export const ROOT: CommandSpec = { use: "cairn", commands: [DASHBOARD] };

export const main = (words: readonly string[]): Promise<number> => runCommands(ROOT, words);
