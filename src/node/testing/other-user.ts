// A directory of a service's user beside one that only root may use, for tests of what root's tools do there.
import * as fs from "node:fs";
import { asUser, isRoot, type User } from "../guarded/user.ts";
import { temporaryDirectory } from "./temporary-directory.ts";

export const SERVICE: User = { uid: 61001, gid: 61001 };
const canSwitch =
  process.platform === "linux" &&
  isRoot() &&
  asUser(
    SERVICE,
    () => true,
    () => false,
  );
/** The options of a test that acts as two users. */
export const AS_ROOT: { readonly skip: string | false } = { skip: !canSwitch && "needs root on Linux" };

/** `secrets/file` is old, and root's group may use it too. */
export function twoUsers(): { top: string; home: string; secrets: string } {
  const top = temporaryDirectory({ "secrets/file": "secret" });
  const [home, secrets] = [`${top}/home`, `${top}/secrets`];
  fs.chmodSync(top, 0o755);
  fs.chmodSync(secrets, 0o770);
  fs.utimesSync(`${secrets}/file`, 1, 1);
  serviceDirectory(home);
  return { top, home, secrets };
}

export function serviceDirectory(path: string): void {
  fs.mkdirSync(path, 0o700);
  fs.chownSync(path, SERVICE.uid, SERVICE.gid);
}

/** The link is in root's group, as in a directory with the setgid bit. */
export function serviceLink(target: string, path: string): void {
  fs.symlinkSync(target, path);
  fs.lchownSync(path, SERVICE.uid, 0);
}
