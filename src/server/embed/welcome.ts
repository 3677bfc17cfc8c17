// The welcome text after a start from a terminal: the server's address, commands to try, and the data
// directory. Never printed when stdout carries log lines.

import { isAbsolute, join, relative, resolve } from "node:path";
import { sh, shellWords } from "../../base/shell.ts";
import { CAIRN_VERSION, SERVER_VERSION } from "../../base/version.ts";
import type { Config } from "../../config/config.ts";
import { type EndpointUrl, isSecure, isUnix } from "../../node/net/urls.ts";
import { IS_EXECUTABLE, ownCommand } from "../../node/process/own-files.ts";
import { packageRoot } from "../../node/process/package-root.ts";
import { isStartedAsCairn } from "../../node/process/process-name.ts";

export type Surroundings = {
  /** Path of the started script: `…/bin/cairn`. */
  readonly program: string;
  readonly isTerminal: boolean;
  readonly npmScript: string | undefined;
};

/**
 * True for `npm start`, and for `cairn` in a terminal, unless the log goes to stdout. Tools that start `etcd`
 * may parse every line as a log line, so `etcd` prints no welcome.
 */
export function isInteractive(config: Config, { program, isTerminal, npmScript }: Surroundings): boolean {
  if (config.logging.outputs.includes("stdout") || config.audit?.path === "-") return false;
  return isStartedAsCairn(program) && (isTerminal || npmScript === "start");
}

/** `directory` is the current directory, for relative paths in the printed commands. */
export function welcomeText(config: Config, directory: string): string {
  const url = config.listenClientUrls[0];
  if (url === undefined) return "";
  const endpoint = reachable(url);
  const etcdctl = [command("etcdctl", directory), ...clientFlags(config, url, endpoint)].join(" ");
  const lines = [
    "",
    `Cairn ${CAIRN_VERSION} is ready and serves as etcd ${SERVER_VERSION} on ${endpoint}`,
    `Its data is in ${journalText(config)}${resolve(directory, config.dataDir)}`,
    "",
    "In another terminal, try",
    `  ${etcdctl} put greeting hello`,
    `  ${etcdctl} get greeting`,
    `  ${etcdctl} watch --prefix greet`,
    `  ${etcdctl} endpoint status -w table`,
  ];
  if (!isUnix(url) && !isSecure(url)) lines.push(sh`  curl ${endpoint}/metrics`);
  lines.push("", "Press Ctrl-C to stop. The same command starts it again with its data.", "");
  return `${lines.join("\n")}\n`;
}

/** Describes the journal without its URL, which may contain a password. */
function journalText({ journal }: Config): string {
  return journal === undefined ? "" : `PostgreSQL (durability: ${journal.durability}), with a local copy in `;
}

/** Returns an address that local clients can dial, even if the server listens on all addresses. */
function reachable(url: EndpointUrl): string {
  if (isUnix(url)) return url.text;
  if (url.hostname === "0.0.0.0" || url.hostname === "") return `${url.scheme}://127.0.0.1:${url.port}`;
  return url.hostname === "::" ? `${url.scheme}://[::1]:${url.port}` : url.text;
}

/** The etcdctl flags that this server needs. */
function clientFlags(config: Config, url: EndpointUrl, endpoint: string): string[] {
  const { clientTls } = config;
  const isDefault = !isUnix(url) && !isSecure(url) && /^(localhost|127\.0\.0\.1):2379$/.test(url.host);
  const flags: string[] = isDefault ? [] : [sh`--endpoints ${endpoint}`];
  if (!isSecure(url)) return flags;
  flags.push(clientTls.autoTls ? "--insecure-skip-tls-verify" : "--cacert CA_FILE");
  if (clientTls.clientCertAuth || clientTls.trustedCaFile !== "")
    flags.push("--cert CERT_FILE", "--key KEY_FILE");
  return flags;
}

/** Returns the command that runs a Cairn executable from `directory`. */
function command(name: string, directory: string): string {
  if (IS_EXECUTABLE) return shellWords(ownCommand(name));
  const path = join(packageRoot(), "bin", name);
  const near = relative(directory, path);
  const shown = near.startsWith("..") || isAbsolute(near) ? path : near;
  // Windows does not read the first line of a script.
  if (process.platform === "win32") return `node ${shown.includes(" ") ? `"${shown}"` : shown}`;
  return sh`${shown}`;
}
