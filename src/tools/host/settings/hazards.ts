// What is known to be wrong with a member's settings: dangerous flags, and what a start needs and the machine lacks. The
// doctor reports these, and the commands refuse because of them. A file that this user may not read is not a blocker.

import { statSync } from "node:fs";
import { posix } from "node:path";
import { type Shell, sh } from "../../../base/shell.ts";
import { trace } from "../../../node/guarded/trace.ts";
import { mountOf } from "../../../node/host/mounts.ts";
import { nodeProcesses } from "../../../node/host/processes.ts";
import { unlessRefused } from "../../../node/host/unless-refused.ts";
import { keyPairProblem } from "./client-access.ts";
import { etcdOf, hasCairnData } from "./installation.ts";
import { keyFileDefects } from "./key-files.ts";
import { MachineFiles } from "./machine-files.ts";
import type { Defect, MemberFlags, MemberSettings } from "./member-settings.ts";

type LocalMember = Pick<MemberSettings, "flags"> & Partial<MemberSettings>;

export type Blocker = Omit<Defect, "reason"> & {
  readonly reason: Defect["reason"] | "mount" | "kubelet" | "permission" | "cairn-directory";
};

const UNITS = "/etc/systemd/system";

/** `isOn` is the dangerous value. A critical flag keeps the commands from starting the member. */
const UNSAFE_FLAGS = [
  {
    flag: "unsafe-no-fsync",
    isOn: true,
    severity: "critical",
    why: "a power failure loses writes that were acknowledged",
  },
  {
    flag: "force-new-cluster",
    isOn: true,
    severity: "critical",
    why: "its next start removes all other members from the cluster",
  },
  {
    flag: "strict-reconfig-check",
    isOn: false,
    severity: "warning",
    why: "a membership change may cost the quorum",
  },
] as const;

export function unsafeFlagsOf(flags: MemberFlags): (typeof UNSAFE_FLAGS)[number][] {
  // Go and YAML accept several spellings of false.
  return UNSAFE_FLAGS.filter(
    ({ flag, isOn }) => flag in flags && /^(false|f|0|no|off)$/i.test(flags[flag]!) !== isOn,
  );
}

export function startBlockersOf(member: LocalMember, dataDirectory: string, root: string): Blocker[] {
  const files = new MachineFiles(root);
  if (member.distribution === undefined) return missingMounts(dataDirectory, files);
  const hasKubelet =
    member.unit === "kubelet.service" && root === "" && files.exists("/var/lib/kubelet/pods");
  const isAlone =
    hasKubelet &&
    member.pid === undefined &&
    nodeProcesses((words) => words[0]!.endsWith("kubelet")).length === 0;
  const etcd = hasCairnData(dataDirectory, files) ? etcdOf(member, files) : undefined;
  return [
    ...missingMounts(dataDirectory, files),
    ...(member.defects ?? []),
    ...(member.isAssumed ? [] : tlsFaults(member, files)),
    ...wrongOwner(member.user, dataDirectory, files),
    ...(etcd === undefined ? [] : [{ reason: "cairn-directory" as const, text: `${etcd} is etcd` }]),
    ...(isAlone
      ? [
          {
            reason: "kubelet" as const,
            text: "there is no such process",
            command: sh`journalctl -u kubelet -n 50 --no-pager`,
          },
        ]
      : []),
  ];
}

/** Also resolves dangling links, such as one into a volume that is not mounted. */
function linkedPath(path: string, { root }: MachineFiles): string {
  const real = unlessRefused(() => trace(root + path).real) ?? path;
  return real.startsWith(`${root}/`) ? real.slice(root.length) : real;
}

/** The mount points of /etc/fstab and of systemd's mount units, each with the file that names it. */
function configuredMounts(files: MachineFiles): { path: string; source: string; command: Shell }[] {
  const inTable = [
    ...(files.text("/etc/fstab") ?? "").matchAll(/^[ \t]*[^#\s]+[ \t]+(\/\S+?)\/?[ \t]/gm),
  ].map(([, path]) => ({ path: path!, source: "/etc/fstab", command: sh`mount ${path}` }));
  const inUnits = files
    .names(UNITS)
    .filter((name) => name.endsWith(".mount"))
    .flatMap((name) => {
      const path = /^Where *= *(\/\S+?)\/?\s*$/m.exec(files.text(`${UNITS}/${name}`) ?? "")?.[1];
      return path === undefined
        ? []
        : { path, source: `${UNITS}/${name}`, command: sh`systemctl start ${name}` };
    });
  return [...inTable, ...inUnits];
}

function missingMounts(directory: string, files: MachineFiles): Blocker[] {
  const real = posix.isAbsolute(directory) ? linkedPath(directory, files) : directory;
  return configuredMounts(files)
    .filter(({ path }) => [directory, real].some((each) => `${each}/`.startsWith(`${path}/`)))
    .filter(
      ({ path }) =>
        !files.exists(path) ||
        mountOf(files.root + path)?.mountPoint === mountOf(`${files.root}${path}/..`)?.mountPoint,
    )
    .map(({ path, source, command }) => ({
      reason: "mount",
      text: `${path} is in ${source}, and is not mounted`,
      command,
    }));
}

function tlsFaults({ flags, hostPath = String }: LocalMember, files: MachineFiles): Blocker[] {
  return (["", "peer-"] as const).flatMap((prefix): Blocker | Blocker[] => {
    if (!flags[`listen-${prefix || "client-"}urls`]?.includes("https:")) return [];
    const paths = (["cert-file", "key-file", "trusted-ca-file"] as const)
      .map((name) => flags[`${prefix}${name}`])
      .map((path) => path && hostPath(path));
    const [broken] = paths.flatMap((path) => (path ? keyFileDefects(path, "the member's flag", files) : []));
    if (broken !== undefined) return broken;
    const [cert, key] = paths.map((path) => (path ? files.text(path) : undefined));
    const problem = cert === undefined || key === undefined ? undefined : keyPairProblem(cert, key);
    return problem === undefined
      ? []
      : { reason: "certificate", text: `${paths[0]} and ${paths[1]}: ${problem}` };
  });
}

function wrongOwner(user: string | undefined, directory: string, files: MachineFiles): Blocker[] {
  const [uid = 0] = files.userIds(user);
  if (uid === 0) return [];
  const path = ["", "/member", "/member/wal", "/member/snap/db"]
    .map((part) => directory + part)
    .find((one) => {
      const stat = files.attempt(one, () => statSync(files.root + one));
      return stat !== undefined && stat.uid !== uid && (stat.mode & 0o022) === 0;
    });
  if (path === undefined) return [];
  const command = sh`cairn member repair-directory --apply`;
  return [{ reason: "permission", text: `it runs as ${user}, who is not the owner of ${path}`, command }];
}
