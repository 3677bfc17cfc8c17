// Installs the executable on this node. deploy/install.sh does the work, so that it is the same as by hand.
import { existsSync } from "node:fs";
import { join } from "node:path";
import { IS_EXECUTABLE, NODE_FOLDER, OWN_IMAGE, readOwnFile } from "../../../node/process/own-files.ts";
import { execFile } from "../../../node/programs.ts";
import { CAIRN_PROGRAM } from "../settings/installation.ts";
import { Refusal } from "./plan.ts";
import { ignoringHangUp } from "./programs.ts";

export const INSTALLED = "/opt/cairn/bin/cairn";

/** The build copies these files of deploy/ beside the bundles. */
export function deployedText(name: "install.sh" | "etcd.service" | "cairn-backup.service"): string {
  return readOwnFile(new URL(name, import.meta.url)).toString();
}

/** `from` is "" for the executable that runs this code. If it throws a Refusal, the installed one is unchanged. */
export function install(from = ""): Promise<void> {
  const [program, ...words] = ignoringHangUp(["sh", "-s", "--", from || OWN_IMAGE]);
  return new Promise((resolve, reject) => {
    const child = execFile(program!, words, {}, (error, _, errors) =>
      error === null ? resolve() : reject(new Refusal(errors.trim().replace(/\.$/, "") || error.message)),
    );
    child.stdin!.on("error", () => {}).end(deployedText("install.sh"));
  });
}

/** The server of this executable, if `program` is where an installation would put it, and that has not happened yet. */
export function standInFor(program: string): string | undefined {
  const own = join(NODE_FOLDER, "etcd");
  return IS_EXECUTABLE && program === CAIRN_PROGRAM && !existsSync(program) && existsSync(own)
    ? own
    : undefined;
}
