// Asks the running systemd how it has read some units. It changes nothing, and so never makes systemd reload its files.

import { existsSync } from "node:fs";
import { execFile, trustedProgram } from "../../../../node/programs.ts";
import { MANAGED_DIRECTORIES } from "./specifiers.ts";

/** The values of each property, as `systemctl show` prints them. A list of files or commands has one value for each. */
export type Properties = ReadonlyMap<string, readonly string[]>;

export type Answers = {
  /** Version and Environment. */
  readonly manager: Properties;
  /** Lacks a unit whose files have changed since systemd read them, because our commands reload it before they start it. */
  readonly units: ReadonlyMap<string, Properties>;
};

export const NO_ANSWERS: Answers = { manager: new Map(), units: new Map() };

/** Only a running systemd has this socket. /run/systemd/system also exists where a script imitates it. */
const SOCKET = "/run/systemd/private";
const TIMEOUT_MILLIS = 5000;
const PROPERTIES = [
  ...["Id", "LoadState", "NeedDaemonReload", "FragmentPath", "DropInPaths"],
  ...["ExecStart", "Environment", "EnvironmentFiles", "WorkingDirectory", "User"],
  ...MANAGED_DIRECTORIES.map(([kind]) => `${kind}Directory`),
];

/** Never rejects. Without systemd, or if it does not respond, there are no answers. */
export async function askSystemd(names: readonly string[]): Promise<Answers> {
  const program =
    names.length > 0 && existsSync(SOCKET) ? trustedProgram("systemctl", process.env) : undefined;
  if (program === undefined) return NO_ANSWERS;
  const [[manager], units] = await Promise.all([
    show(program, ["Version", "Environment"], []),
    show(program, PROPERTIES, names),
  ]);
  const current = units.filter(
    (one) => one.get("LoadState")?.[0] === "loaded" && one.get("NeedDaemonReload")?.[0] === "no",
  );
  return {
    manager: manager ?? new Map(),
    units: new Map(current.map((one) => [one.get("Id")?.[0] ?? "", one])),
  };
}

/** Never rejects. Undefined without systemd. */
export async function askProperties(
  name: string,
  properties: readonly string[],
): Promise<Properties | undefined> {
  const program = existsSync(SOCKET) ? trustedProgram("systemctl", process.env) : undefined;
  return program === undefined ? undefined : (await show(program, properties, [name]))[0];
}

function show(
  program: string,
  properties: readonly string[],
  names: readonly string[],
): Promise<Properties[]> {
  const args = ["show", `--property=${properties}`, "--", ...names];
  const options = { timeout: TIMEOUT_MILLIS, killSignal: "SIGKILL", env: { LC_ALL: "C.UTF-8" } } as const;
  return new Promise((resolve) =>
    execFile(program, args, options, (error, output) => resolve(error === null ? propertiesIn(output) : [])),
  );
}

/** An argument of a command may contain line breaks, which systemctl prints as they are. */
function propertiesIn(output: string): Properties[] {
  const all = [new Map<string, string[]>()];
  let open = "";
  for (const part of output.split("\n")) {
    const line = open + part;
    open = line.startsWith("ExecStart={") && !/ ; status=\S+ \}$/.test(part) ? `${line}\n` : "";
    if (line === "") all.push(new Map());
    else if (open === "") {
      const [key = "", value = ""] = line.split(/=(.*)/s);
      all.at(-1)!.set(key, [...(all.at(-1)!.get(key) ?? []), value]);
    }
  }
  return all;
}
