// Finds the files of systemd's services, by the rules of systemd.unit(5). Each directory is listed once.
import { readlinkSync, statSync } from "node:fs";
import { basename } from "node:path";
import { unlessRefused } from "../../../../node/host/unless-refused.ts";
import type { MachineFiles } from "../machine-files.ts";

const LOCAL = "/etc/systemd/system";
/** A file overrides files of the same name in later directories. Transient units are gone once they stop, and do not count. */
const DIRECTORIES = [
  // These have only the drop-ins of `systemctl set-property`.
  ...["/etc", "/run"].map((top) => `${top}/systemd/system.control`),
  LOCAL,
  ...["/run/systemd/system", "/run/systemd/generator"],
  ...["/usr/local/lib", "/usr/lib", "/lib"].map((top) => `${top}/systemd/system`),
];

export class UnitFiles {
  readonly files: MachineFiles;
  /** The paths at which each name exists, in the order of `DIRECTORIES`. */
  readonly #paths = new Map<string, string[]>();
  /** Debian's etcd2.service is an alias of etcd.service. systemd loads that unit once, under its real name. */
  readonly #aliases = new Map<string, string>();
  readonly #enabled: ReadonlySet<string>;

  readonly #ignored: string | undefined;

  /** The drop-ins with the name `ignored` are left out. */
  constructor(files: MachineFiles, ignored?: string) {
    this.files = files;
    this.#ignored = ignored;
    for (const folder of DIRECTORIES)
      for (const name of files.names(folder)) this.#paths.set(name, [...this.#at(name), `${folder}/${name}`]);
    for (const [name, [path]] of this.#paths) {
      const target =
        name.endsWith(".service") && unlessRefused(() => basename(readlinkSync(files.root + path)));
      // A link from an instance to its template is no alias.
      if (target && target !== name && !target.endsWith("@.service") && this.#paths.has(target))
        this.#aliases.set(name, target);
    }
    const wants = files.names(LOCAL).filter((name) => /\.target\.(wants|requires)$/.test(name));
    this.#enabled = new Set(wants.flatMap((name) => files.names(`${LOCAL}/${name}`)));
  }

  /** All services, and the enabled instances of templates. */
  services(): string[] {
    return [...new Set([...this.#paths.keys(), ...this.#enabled])].filter(
      (name) => /[^@]\.service$/.test(name) && !this.#aliases.has(name),
    );
  }

  /** True if systemd starts the unit at boot. */
  isEnabled(name: string): boolean {
    return this.#enabled.has(name);
  }

  isMasked(name: string): boolean {
    return this.#at(name)
      .slice(0, 1)
      .some((path) => this.#isMask(path));
  }

  /** The unit's file or its template, then the drop-ins by name. A mask hides nothing. */
  of(name: string): string[] {
    const aliases = [...this.#aliases].flatMap(([alias, target]) => (target === name ? alias : []));
    const folders = [...[name, ...aliases].map(sharersOf), ["service"]].flatMap((names) =>
      DIRECTORIES.flatMap((folder) =>
        names.map((each) => `${folder}/${each}.d`).filter((path) => this.#at(basename(path)).includes(path)),
      ),
    );
    const dropIns = new Map<string, string>();
    for (const folder of folders.reverse())
      for (const file of this.files.names(folder))
        if (/^[^.].*\.conf$/.test(file) && file !== this.#ignored) dropIns.set(file, `${folder}/${file}`);
    const own = [...this.#at(name), ...this.#at(name.replace(/@.*/, "@.service"))].find(
      (path) => this.files.exists(path) && !this.#isMask(path),
    );
    return own === undefined ? [] : [own, ...[...dropIns.keys()].sort().map((file) => dropIns.get(file)!)];
  }

  #at(name: string): string[] {
    return this.#paths.get(name) ?? [];
  }

  /** systemctl masks a unit with a link to /dev/null. */
  #isMask(path: string): boolean {
    return unlessRefused(() => statSync(this.files.root + path).isCharacterDevice()) === true;
  }
}

/** The names whose drop-ins apply to a unit: its own, its template's, and each prefix that ends with a dash. */
function sharersOf(name: string): string[] {
  const prefixes = [...name.replace(/@.*/, "").matchAll(/-/g)].map(
    ({ index }) => `${name.slice(0, index)}-.service`,
  );
  return [...new Set([name, name.replace(/@.*/, "@.service"), ...prefixes.reverse()])];
}

/** With more, a hostile pattern would take too long to match. */
const STARS_MAX = 2;

/** The existing paths that match a pattern of glob(7), in order. Undefined if the pattern is too intricate. */
export function matchingPaths(pattern: string, files: MachineFiles): string[] | undefined {
  let paths = [""];
  for (const part of pattern.split("/").filter(Boolean)) {
    if (part.split("*").length > STARS_MAX + 1 || /\\|\[[!^]?\]|\[[:.=]/.test(part)) return undefined;
    const source = part.replace(/\[[!^]?[^[\]]+\]|[^\w-]/g, (one) =>
      one.length > 1 ? one.replace("[!", "[^") : one === "*" ? ".*" : one === "?" ? "." : `\\${one}`,
    );
    const wanted = unlessRefused(
      () => new RegExp(`^${part.startsWith(".") ? "" : "(?!\\.)"}${source}$`, "s"),
    );
    if (wanted === undefined) return undefined;
    paths = paths.flatMap((folder) =>
      (/[*?[]/.test(part) ? files.names(`${folder}/`).filter((name) => wanted.test(name)) : [part]).map(
        (name) => `${folder}/${name}`,
      ),
    );
  }
  return paths.filter((path) => files.exists(path)).sort();
}
