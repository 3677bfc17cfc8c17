// How a member of this machine is run: the result of `findMembers(root)` and `settingsOf(dataDirectory)` in
// discovery.ts.

import type { Shell } from "../../../base/shell.ts";
import type { FlagName } from "../../../config/flag-table.ts";

/** The flags of any program, or its variables, by name. A flag's name has no leading dashes. */
export type Flags = Readonly<Record<string, string>>;

/** A flag of the server, or one of the few flags of older releases that the tools know. */
export type MemberFlagName = FlagName | "discovery" | "enable-v2" | "experimental-max-learners";
/** A member's flags. It may have others too, but the code cannot ask for a name that no release has. */
export type MemberFlags = Readonly<Partial<Record<MemberFlagName, string>>>;

export type Distribution = "kubeadm" | "k3s" | "rke2" | "microk8s" | "k0s" | "openshift" | "systemd";

export type LogSource =
  | { readonly kind: "file"; readonly path: string }
  | { readonly kind: "unit"; readonly name: string }
  | { readonly kind: "static-pod" };

/** A probe of a static pod. */
export type Probe = {
  readonly kind: "liveness" | "startup" | "readiness";
  /** "tcp" only opens a connection. */
  readonly scheme: string;
  /** "" for the address of the pod, which is never a loopback address. */
  readonly host: string;
  readonly port: number;
  readonly path: string;
};

/** An error in the files that configure a member. */
export type Defect = {
  readonly reason:
    | "manifest-invalid"
    | "manifest-twice"
    | "manifest-aside"
    | "manifest-missing"
    | "file"
    | "certificate"
    | "program"
    | "masked"
    | "settings"
    | "probe"
    | "volume";
  readonly text: string;
  /** The name of the flag that is wrong. */
  readonly flag?: string;
  /** What to do about it, as an imperative sentence. */
  readonly remedy?: string;
  /** A command that fixes the error. */
  readonly command?: Shell;
};

export type MemberSettings = {
  readonly kind: "process" | "static-pod" | "unit" | "file";
  /** For display: a path, or "process 4711". */
  readonly source: string;
  /** The flags as the member receives them. Paths may be relative, or refer to its container. */
  readonly flags: MemberFlags;
  /** For a running member, the flags that its manifest or unit has now. */
  readonly nextFlags?: MemberFlags;
  /** The `hostPath` for `nextFlags`. */
  readonly nextHostPath?: (path: string) => string;
  /** Returns the arguments and the environment from which the flags were read. They may contain passwords. */
  readonly launch?: () => { readonly args: readonly string[]; readonly variables: Flags };
  /** Absolute paths as this process sees them. `walDirectory` is "" without a --wal-dir. */
  readonly dataDirectory: string;
  readonly walDirectory: string;
  /** Absent if the member is not running. */
  readonly pid?: number | undefined;
  /** The unit's User=. */
  readonly user?: string | undefined;
  readonly log?: LogSource | undefined;
  /** Maps a path as the member sees it to the path on the host. */
  readonly hostPath: (path: string) => string;
  readonly distribution?: Distribution;
  /** The unit that starts the member or its pod. */
  readonly unit?: string | undefined;
  /** A static pod runs while its file is at `manifest`. */
  readonly pod?: {
    readonly manifest: string;
    readonly aside: string;
    readonly probes?: readonly Probe[];
    /** The pod has further containers, which a probe may ask. */
    readonly hasSidecars?: boolean;
  };
  /** The memory limit in the manifest or the unit, in bytes. */
  readonly memoryLimitBytes?: number | undefined;
  /** The image of a static pod. */
  readonly image?: string | undefined;
  /** The server's executable. `isSwitched` means that `cairn member switch` has put it in the place of the unit's own. */
  readonly launcher?: { readonly program: string; readonly isSwitched?: boolean };
  /** True for a process that is another member of the cluster of a unit or a manifest on this machine. */
  readonly isPeer?: boolean;
  /** True for a unit that systemd does not start at boot. */
  readonly isDisabled?: boolean;
  /** The file to edit in order to change the flags. */
  readonly file?: {
    readonly path: string;
    readonly form: "manifest" | "unit" | "environment" | "yaml" | "arguments";
  };
  /** The unit with its drop-ins, or the manifest. */
  readonly definitions?: readonly string[];
  /** The environment and configuration files. */
  readonly flagFiles?: readonly string[];
  /** Says who can change one of these files and should not. No command acts on such settings, or logs in by them. */
  readonly distrust?: string;
  /** The user who can choose the flags, unless only root and the operator can. It is usually the member's own. */
  readonly author?: number;
  /** The file in which the author can choose them. Absent for the flags of the author's own process. */
  readonly authored?: string;
  readonly defects?: readonly Defect[];
  /**
   * True if the flags are the distribution's defaults or come from a broken file. Such flags are reliable enough for
   * inspecting data, but not for changing it.
   */
  readonly isAssumed?: boolean;
};

/** A process that looks like a member, without the kernel's evidence that it is this node's. */
export type IgnoredProcess = {
  /** "process 4711 runs as user 1000". It contains nothing that the process has chosen. */
  readonly text: string;
  readonly pid: number;
};

export type FoundMembers = {
  readonly ignored: readonly IgnoredProcess[];
  /**
   * Running members come first. Each is listed a second time with its manifest or unit, which may have changed since
   * the member started.
   */
  readonly members: readonly MemberSettings[];
  /** One line for each file that exists but could not be read or parsed. */
  readonly problems: readonly string[];
  /** Those of `problems` that hide a member. Each begins with the file and the line that was not understood. */
  readonly unread: readonly string[];
};
