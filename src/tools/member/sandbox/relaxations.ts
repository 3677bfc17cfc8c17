// The ways in which a drop-in can loosen a unit, and the search for those that Cairn needs. The tables only propose:
// trials decide, because the needs vary with the versions of Node, libc and systemd.
import { dirname } from "node:path";
import type { Setting } from "../../host/settings/units.ts";

/** Lines of a drop-in that work only together. */
export type Relaxation = readonly Setting[];

/** The values that turn settings off. Nothing changes the user, the root directory or a security label. */
const OFF: readonly (readonly [RegExp, string])[] = [
  [/^ProcSubset$/, "all"],
  [/^ProtectProc$/, "default"],
  [/^(TasksMax|Memory(Max|High|Limit)|Limit(AS|DATA|FSIZE|NPROC|CPU))$/, "infinity"],
  [
    /^(Protect\w+|Private(Tmp|Devices|Users|IPC|Mounts|PIDs)|Restrict(Namespaces|Realtime|SUIDSGID)|LockPersonality|NoNewPrivileges)$/,
    "no",
  ],
  [
    /^(SystemCall(Filter|Architectures)|Restrict(AddressFamilies|FileSystems)|(NoExec|Inaccessible|ReadOnly)(Paths|Directories)|TemporaryFileSystem)$/,
    "",
  ],
];

/**
 * Returns groups of relaxations: the usual ones, rarer ones, and those that turn a whole setting off. `programs` has the
 * paths of the member's executable, and `helpers` those of what it runs.
 */
export function relaxationsOf(
  settings: readonly Setting[],
  programs: readonly string[],
  helpers: readonly string[],
): Relaxation[][] {
  const last = new Map(settings);
  // Adding to a list that is not in force would forbid everything else.
  const isSet = (key: string): boolean => !/^(|no|false|off|0|infinity)$/.test(last.get(key) ?? "");
  const change = (key: string, ...values: string[]): Relaxation[] =>
    isSet(key) ? values.map((value) => [[key, value]]) : [];
  const raise = (key: string, value: number): Relaxation[] =>
    Number(last.get(key)) < value ? change(key, `${value}`) : [];
  const when = (applies: boolean, ...lines: Setting[]): Relaxation[] => (applies ? [lines] : []);
  // A package has its code beside bin/. But the parent of a shallow bin/ may be a whole home directory.
  const installation = new Set(
    programs.map((path) =>
      path.split("/").length > 5 ? dirname(path).replace(/\/bin$/, "") : dirname(path),
    ),
  );
  const bind: Setting = ["BindReadOnlyPaths", [...installation].join(" ")];
  const isInHome = programs.some((path) => /^\/(home|root|run\/user)\//.test(path));
  const usual = [
    ...change("MemoryDenyWriteExecute", "no"),
    ...change(
      "SystemCallFilter",
      "pkey_alloc pkey_free pkey_mprotect",
      "io_uring_setup io_uring_enter io_uring_register",
    ),
    ...change("RestrictAddressFamilies", "AF_UNIX", "AF_NETLINK"),
    ...when(isSet("ProtectHome") && isInHome, ["ProtectHome", "tmpfs"], bind),
    ...when(isSet("TemporaryFileSystem") || isSet("RootDirectory"), bind),
    // etcd is linked statically, so its unit may not allow the libraries.
    ...[programs.join(" "), "-/usr/lib -/usr/lib64 -/lib -/lib64", ...helpers].flatMap((paths) =>
      when(isSet("NoExecPaths"), ["ExecPaths", paths]),
    ),
    ...raise("TasksMax", 128),
    ...raise("LimitNPROC", 256),
    ...raise("LimitNOFILE", 1024),
    ...when(last.get("Type") === "notify" && last.get("NotifyAccess") !== "all", ["NotifyAccess", "all"]),
  ];
  const rare: Relaxation[] = [
    ...change(
      "SystemCallFilter",
      "capget",
      "setpriority",
      "setrlimit prlimit64",
      "@chown",
      "@setuid",
      "@ipc",
      "@resources",
      "@system-service",
    ),
    ...change("LimitSTACK", "8M"),
    [["UnsetEnvironment", "NODE_OPTIONS"]],
    [["UnsetEnvironment", "LD_PRELOAD LD_LIBRARY_PATH"]],
  ];
  const off = OFF.flatMap(([keys, value]) =>
    [...last.keys()].filter((key) => keys.test(key)).flatMap((key) => change(key, value)),
  );
  return [usual, rare, off];
}

/**
 * For a unit under which Cairn fails, returns relaxations that have passed a trial together, and none of which can be left
 * out. It prefers earlier ones. Returns undefined if even all of them do not help.
 */
export async function neededRelaxations(
  groups: readonly (readonly Relaxation[])[],
  passes: (relaxations: readonly Relaxation[]) => Promise<boolean>,
): Promise<Relaxation[] | undefined> {
  let kept: Relaxation[] = [];
  const dropAll = async (part: readonly Relaxation[]): Promise<boolean> => {
    const rest = kept.filter((each) => !part.includes(each));
    if (rest.length === 0 || !(await passes(rest))) return false;
    kept = rest;
    return true;
  };
  /** At least one relaxation of `part` is needed. */
  const narrow = async (part: readonly Relaxation[]): Promise<void> => {
    if (part.length === 1) return;
    const [early, late] = [part.slice(0, part.length >> 1), part.slice(part.length >> 1)];
    if (await dropAll(late)) return await narrow(early);
    await narrow(late);
    if (!(await dropAll(early))) await narrow(early);
  };
  for (const group of groups.filter(({ length }) => length > 0)) {
    kept = [...kept, ...group];
    if (!(await passes(kept))) continue;
    await narrow(kept);
    return kept;
  }
  return undefined;
}
