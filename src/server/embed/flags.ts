// Reads the flags of a server that runs inside another program. Ignores the environment and prints nothing.
import { readFileSync } from "node:fs";
import type { Config } from "../../config/config.ts";
import { parseConfig } from "../../config/parse.ts";
import { decodeYaml } from "../../node/decode-text.ts";
import { findDefaultHost } from "../../node/host/default-route.ts";
import { StartError } from "./start-error.ts";

/** `args` begins with the program's name. Throws a StartError if the flags are invalid. */
export function configOf(args: readonly string[]): Config {
  const outcome = parseConfig({
    args,
    environment: {},
    readFile: (path) => decodeYaml(readFileSync(path)),
    defaultHost: findDefaultHost,
  });
  if (outcome.kind === "printed") throw new StartError((outcome.stderr || outcome.stdout).trim(), {});
  if (outcome.kind === "failed") {
    const last = outcome.logged.lines.at(-1);
    throw new StartError(last?.message ?? "failed to start etcd", last?.fields ?? {});
  }
  return outcome.config;
}
