// The specifiers of systemd.unit(5), for a service of the system. Those that change with a boot or an upgrade are left
// to systemd.
import { hostname } from "node:os";
import { dirname } from "node:path";
import type { MachineFiles } from "../machine-files.ts";
import type { Flags } from "../member-settings.ts";

/** The setting, its specifier, and the directory below which systemd creates what the setting names. */
export const MANAGED_DIRECTORIES = [
  ["State", "S", "/var/lib"],
  ["Runtime", "t", "/run"],
  ["Cache", "C", "/var/cache"],
  ["Logs", "L", "/var/log"],
  ["Configuration", "E", "/etc"],
] as const;

/** The specifiers that depend on the unit's name and file. */
export function nameSpecifiers(name: string, path: string): Flags {
  const stem = name.replace(/\.service$/, "");
  const [prefix = "", instance = ""] = stem.split(/@(.*)/);
  const last = prefix.split("-").at(-1)!;
  const unescaped = (text: string): string =>
    text
      .replaceAll("-", "/")
      .replace(/\\x([\da-f]{2})/g, (_, hex) => String.fromCharCode(Number.parseInt(hex, 16)));
  return {
    ...{ n: name, N: stem, p: prefix, P: unescaped(prefix), i: instance, I: unescaped(instance) },
    ...{ j: last, J: unescaped(last), f: `/${unescaped(instance || prefix)}`, y: path, Y: dirname(path) },
  };
}

export function allSpecifiers(name: string, path: string, files: MachineFiles): Flags {
  const machine = /^[\da-f]{32}$/m.exec(files.text("/etc/machine-id") ?? "")?.[0];
  return {
    ...nameSpecifiers(name, path),
    ...Object.fromEntries(MANAGED_DIRECTORIES.map(([, letter, top]) => [letter, top])),
    ...{ H: hostname(), l: hostname().split(".")[0]!, ...(machine && { m: machine }) },
    // These describe the user of systemd itself, whatever User= says.
    ...{ u: "root", U: "0", g: "root", G: "0", h: "/root" },
    ...{ d: `/run/credentials/${name}`, T: "/tmp", V: "/var/tmp", "%": "%" },
  };
}

/** `unknown` gives the text for a specifier that is not among `known`. */
export function withSpecifiers(text: string, known: Flags, unknown: (written: string) => string): string {
  return text.replace(/%([A-Za-z\d%])/g, (all, letter: string) => known[letter] ?? unknown(all));
}
