// Where Cairn is installed, and whether a package or a playbook has put etcd in its place, or will. It only reads files,
// and never runs the member's program.
import { closeSync, existsSync, readSync } from "node:fs";
import { MARKER } from "../../../member/directory/layout.ts";
import { openRegularFile } from "../../../node/read-text.ts";
import type { MachineFiles } from "./machine-files.ts";
import type { MemberSettings } from "./member-settings.ts";

/** The server in the layout of docs/install.md. */
export const CAIRN_PROGRAM = "/opt/cairn/bin/etcd";

/** Packages use /usr/bin. kubespray and etcd's own guide use /usr/local/bin, or /opt/bin on Flatcar. */
const ETCD_PROGRAM = /^(\/usr|\/usr\/local|\/opt)?\/s?bin\/etcd$/;
export const ETCD_PATHS: readonly string[] = ["/usr/bin/etcd", "/usr/local/bin/etcd", "/opt/bin/etcd"];
/** An image in any other repository may be Cairn's under a new name. */
const ETCD_IMAGE = /^(registry\.k8s\.io|gcr\.io\/etcd-development|quay\.io\/coreos)\/etcd:(?!.*cairn)/;
const KUBESPRAY_FLAGS = "/etc/etcd.env";
/** The type and name of the ELF note with Go's build id, which the linker puts into the first pages. */
const GO_NOTE = "\x04\0\0\0Go\0\0";
const HEAD_BYTES = 8192;

type Settings = Partial<Pick<MemberSettings, "launcher" | "image" | "definitions" | "flagFiles">>;

export function hasCairnData(dataDirectory: string, { root }: MachineFiles): boolean {
  return existsSync(`${root}${dataDirectory}/${MARKER}/`);
}

/** The program or image of the next start, if it is known to be etcd. A wrapper script could run either server. */
export function etcdOf({ launcher, image }: Settings, files: MachineFiles): string | undefined {
  if (launcher === undefined) return ETCD_IMAGE.test(image ?? "") ? image : undefined;
  const head = Buffer.alloc(HEAD_BYTES);
  if (launcher.program.startsWith("/"))
    files.attempt(launcher.program, () => {
      const fd = openRegularFile(files.root + launcher.program);
      try {
        readSync(fd, head);
      } finally {
        closeSync(fd);
      }
    });
  return head.includes(GO_NOTE) ? launcher.program : undefined;
}

/** True if packages or playbooks install etcd at this path. */
export function isEtcdPath(program: string): boolean {
  return ETCD_PROGRAM.test(program);
}

/** The file with the unit's ExecStart=, if a package or kubespray can change the program there. Neither touches the drop-ins in /etc. */
export function managedUnitOf(
  { definitions = [], flagFiles, launcher }: Settings,
  files: MachineFiles,
): string | undefined {
  if (launcher?.isSwitched) return undefined;
  const path = definitions.findLast((one) => /^[ \t]*ExecStart *=./m.test(files.text(one) ?? ""));
  const isKubespray = path === definitions[0] && flagFiles?.includes(KUBESPRAY_FLAGS);
  return isKubespray || /^(\/usr)?\/lib\//.test(path ?? "") ? path : undefined;
}

/** What the advice for a unit's member depends on. */
export type Installation = {
  /** True if `CAIRN_PROGRAM` exists. */
  readonly hasProgram: boolean;
  /** The files on which the start of Cairn depends, and which another tool will overwrite. */
  readonly paths: readonly string[];
};

/** Undefined unless a unit runs the member on Cairn's data. */
export function installationOf(
  settings: Settings,
  dataDirectory: string,
  files: MachineFiles,
): Installation | undefined {
  if (settings.launcher === undefined || !hasCairnData(dataDirectory, files)) return undefined;
  const paths = [settings.launcher.program].filter(isEtcdPath).concat(managedUnitOf(settings, files) ?? []);
  return {
    hasProgram: files.exists(CAIRN_PROGRAM),
    paths: etcdOf(settings, files) === undefined ? paths : [],
  };
}
