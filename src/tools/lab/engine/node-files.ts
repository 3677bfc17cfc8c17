// Writes the files of a member's node, laid out as Debian's package of etcd does. systemd does not run there: systemctl
// and journalctl are scripts that support only the etcd unit.

import { existsSync, mkdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { shellWords } from "../../../base/shell.ts";
import { ownCommand } from "../../../node/process/own-files.ts";
import { type LabState, NODE_PATHS, type NodePaths } from "../../lab-state/layout.ts";
import { wakeScript } from "./idle.ts";

const UNIT_FILE = "/etc/systemd/system/etcd.service";
const UNIT = `[Service]
EnvironmentFile=-${NODE_PATHS.flags}
ExecStart=${NODE_PATHS.bin}/etcd
StandardOutput=append:${NODE_PATHS.log}
`;

const SYSTEM_PROGRAMS = {
  sudo: 'exec env "$@"',
  journalctl: `lines=5000
while [ $# -gt 0 ]; do
  case $1 in -n) lines=$2;; -k) exit;; -u) [ "\${2%.service}" = etcd ] || exit 0;; esac; shift
done
exec tail -n "$lines" ${NODE_PATHS.log}`,
  systemctl: `for word; do shift; case $word in -*) ;; *) set -- "$@" "$word";; esac; done
case $1 in daemon-reload|reset-failed) exit;; esac
[ "\${2%.service}" = etcd ] || { echo "Unit $2 not found." >&2; exit 5; }
[ "$1" = cat ] && exec cat ${UNIT_FILE}
exec cairn lab unit "$1"`,
};

/** The real binaries of a lab, by name: etcd, and the tools in the same directories as etcd and kube-apiserver. */
export function realPrograms({ etcd, apiServer }: LabState): Record<string, string> {
  const beside = (program: string, names: readonly string[]): [string, string][] =>
    program === "" ? [] : names.map((name) => [name, join(dirname(program), name)]);
  const all = [
    ["etcd", etcd] as const,
    ...beside(etcd, ["etcdctl", "etcdutl"]),
    ...beside(apiServer, ["kubectl"]),
  ];
  return Object.fromEntries(all.filter(([, path]) => existsSync(path)));
}

/** Gives etcdctl the node's certificates, unless the command or its environment names any. etcdctl refuses to get both. */
const DEFAULT_CERTIFICATES = `case " $*" in
  *" --cacert"*|*" --cert"*|*" --key"[\\ =]*) ;;
  *) [ -n "$ETCDCTL_CACERT" ] || export ETCDCTL_CACERT=${NODE_PATHS.pki}/ca.crt ETCDCTL_CERT=${NODE_PATHS.pki}/client.crt ETCDCTL_KEY=${NODE_PATHS.pki}/client.key;;
esac`;

export function writeNode(files: NodePaths, state: LabState): void {
  const { root } = files;
  const write = (path: string, text: string, mode = 0o644): void => {
    mkdirSync(dirname(root + path), { recursive: true });
    writeFileSync(root + path, text, { mode });
  };
  const script = (name: string, body: string): void =>
    write(`${NODE_PATHS.bin}/${name}`, `#!/bin/sh\n${body}\n`, 0o755);
  const launcher = (name: string, args: readonly string[]): void => {
    const wake = name === "etcd" ? [] : [wakeScript(state.isIsolated ? NODE_PATHS : files)];
    const certificates = name === "etcdctl" && state.tls && state.isIsolated ? [DEFAULT_CERTIFICATES] : [];
    script(name, [...wake, ...certificates, `exec ${shellWords(args)} "$@"`].join("\n"));
  };
  for (const folder of ["/root", "/run/systemd/system", "/var/tmp", "/var/backups", dirname(NODE_PATHS.data)])
    mkdirSync(root + folder, { recursive: true });
  write(UNIT_FILE, UNIT);
  write(NODE_PATHS.flags, "");
  write(NODE_PATHS.log, "");
  for (const name of ["cairn", "etcd", "etcdctl", "etcdutl"]) launcher(name, ownCommand(name));
  for (const [name, path] of Object.entries(realPrograms(state))) launcher(name, [path]);
  if (!state.isIsolated) return;
  for (const [name, body] of Object.entries(SYSTEM_PROGRAMS)) script(name, body);
  write("/etc/passwd", "root:x:0:0:root:/root:/bin/sh\n");
  write("/etc/group", "root:x:0:\n");
  const hosts = state.members.map(({ address, name }) => `${address} ${name}\n`);
  write("/etc/hosts", `127.0.0.1 localhost\n${hosts.join("")}`);
}
