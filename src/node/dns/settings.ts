// Reads hosts, resolv.conf and nsswitch.conf as the resolver in etcd's Linux binaries does, which are built without cgo.
// The files are read synchronously, because a lookup must never wait for the thread pool.
import { readFileSync, statSync } from "node:fs";
import { isIP } from "node:net";
import { hostname } from "node:os";
import { canonicalIp } from "../../base/ip-address.ts";
import { unlessRefused } from "../host/unless-refused.ts";
import { isDomainName } from "./question.ts";

export type NameServer = { readonly host: string; readonly port: number };

export type Settings = {
  readonly sources: readonly ("files" | "dns")[];
  /** The hosts file, by lower-case name. */
  readonly addresses: ReadonlyMap<string, readonly string[]>;
  /** The hosts file, by canonical address. */
  readonly names: ReadonlyMap<string, readonly string[]>;
  readonly servers: readonly NameServer[];
  readonly search: readonly string[];
  readonly ndots: number;
  /** For one attempt at one server. */
  readonly timeoutMillis: number;
  readonly attempts: number;
  readonly rotates: boolean;
  readonly usesTcp: boolean;
  /** The query for IPv6 waits for that for IPv4. */
  readonly isSequential: boolean;
};

const FILES = ["/etc/hosts", "/etc/resolv.conf", "/etc/nsswitch.conf"];
const SERVERS_MAX = 3;
const NDOTS_MAX = 15;

/** Returns a function that gives the current settings. It parses the files again only after one has changed. */
export function followSettings(paths: readonly string[] = FILES): () => Settings {
  let last: { readonly version: string; readonly settings: Settings } | undefined;
  return () => {
    const version = paths.map((path) => orEmpty(() => versionOf(path))).join();
    if (last?.version !== version) {
      const [hosts = "", resolv = "", nsswitch = ""] = paths.map((path) =>
        orEmpty(() => readFileSync(path, "latin1")),
      );
      last = { version, settings: parseSettings({ hosts, resolv, nsswitch }, unlessRefused(hostname) ?? "") };
    }
    return last.settings;
  };
}

function versionOf(path: string): string {
  const { ino, size, ctimeMs } = statSync(path);
  return `${ino} ${size} ${ctimeMs}`;
}

/** A missing or forbidden file counts as empty. Other errors, such as EMFILE, pass, and must not be remembered. */
function orEmpty(read: () => string): string {
  try {
    return read();
  } catch (error) {
    if (/^(ENOENT|ENOTDIR|EISDIR|EACCES|EPERM)$/.test((error as NodeJS.ErrnoException).code ?? "")) return "";
    throw error;
  }
}

export function parseSettings(
  texts: Readonly<Record<"hosts" | "resolv" | "nsswitch", string>>,
  ownName: string,
): Settings {
  const lines = wordsByLine(texts.resolv);
  const valuesOf = (...keys: string[]): string[][] =>
    lines.filter(([key]) => keys.includes(key!)).map((words) => words.slice(1));
  const options = valuesOf("options").flat();
  const option = (name: string, otherwise: number): number => {
    const given = options.findLast((text) => text.startsWith(`${name}:`));
    return given === undefined ? otherwise : Number.parseInt(given.slice(name.length + 1), 10) || 0;
  };
  const servers = valuesOf("nameserver")
    .map(([host = ""]) => host)
    .filter((host) => isIP(host) > 0);
  const search = valuesOf("search", "domain").at(-1) ?? [ownName.split(".").slice(1).join(".")];
  const order = wordsByLine(texts.nsswitch.replaceAll(":", " ")).find(([key]) => key === "hosts") ?? [];
  // Go cannot load other modules of the C library. It uses DNS in their place, unless DNS has a place of its own.
  const sources = order.slice(1).flatMap((word): Settings["sources"] => {
    if (word === "files" || word === "dns") return [word];
    return /^\w+$/.test(word) && !order.includes("dns") ? ["dns"] : [];
  });
  return {
    sources: sources.length > 0 ? [...new Set(sources)] : ["files", "dns"],
    ...parseHosts(texts.hosts),
    servers: (servers.length > 0 ? servers : ["127.0.0.1", "::1"])
      .slice(0, SERVERS_MAX)
      .map((host) => ({ host, port: 53 })),
    search: search.map(withoutRoot).filter((domain) => domain !== ""),
    ndots: Math.min(option("ndots", 1), NDOTS_MAX),
    timeoutMillis: 1000 * Math.max(1, option("timeout", 5)),
    attempts: Math.max(1, option("attempts", 2)),
    rotates: options.includes("rotate"),
    usesTcp: options.some((text) => ["use-vc", "usevc", "tcp"].includes(text)),
    isSequential: options.some((text) => text.startsWith("single-request")),
  };
}

function parseHosts(text: string): Pick<Settings, "addresses" | "names"> {
  const [addresses, names] = [new Map<string, string[]>(), new Map<string, string[]>()];
  const add = (map: Map<string, string[]>, key: string, value: string): void => {
    if (!map.has(key)) map.set(key, []);
    map.get(key)!.push(value);
  };
  for (const [given = "", ...aliases] of wordsByLine(text)) {
    if (isIP(given) === 0) continue;
    const address = canonicalIp(given) ?? given;
    for (const name of aliases.map(withoutRoot)) {
      add(addresses, name.toLowerCase(), address);
      add(names, address, name);
    }
  }
  // The default URLs must work in an image without a hosts file.
  if (!addresses.has("localhost")) addresses.set("localhost", ["127.0.0.1"]);
  return { addresses, names };
}

function wordsByLine(text: string): string[][] {
  return text.split("\n").map((line) => line.replace(/#.*/, "").trim().split(/\s+/));
}

export function withoutRoot(name: string): string {
  return name.replace(/\.$/, "");
}

/** The full names to ask for, in order. */
export function searchedNames(name: string, { search, ndots }: Settings): string[] {
  if (!isDomainName(withoutRoot(name))) return [];
  if (name.endsWith(".")) return [withoutRoot(name)];
  const completed = search.map((domain) => `${name}.${domain}`).filter(isDomainName);
  return name.split(".").length > ndots ? [name, ...completed] : [...completed, name];
}
