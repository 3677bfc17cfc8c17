// The single executables of this checkout and of earlier commits, for the sites whose hosts have no Cairn.

import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import { programsOf } from "../../test/framework/commit-build.ts";
import { projectRoot } from "../../test/framework/paths.ts";
import { mustRun } from "../../test/framework/process/command.ts";
import { ARCHITECTURE } from "../../test/framework/process/release.ts";

/** The process that starts a scenario has built it, because a site has no network. */
export function ownExecutable(): string {
  return join(projectRoot, `dist/executable/linux-${ARCHITECTURE}/bin/cairn`);
}

/** Returns the commit's single executable for this host. */
export async function executableOf(commit: string): Promise<string> {
  const cwd = dirname(await programsOf(commit));
  const file = join(cwd, `dist/executable/linux-${ARCHITECTURE}/bin/cairn`);
  if (!existsSync(file))
    await mustRun([process.execPath, "dist/scripts/executable/executable.js"], {
      cwd,
      timeoutMs: 600_000,
    });
  return file;
}
