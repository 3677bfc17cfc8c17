// Limits the paths in flags that the member's own user can choose. Through them, that user must never get root to use a
// key or to write in a directory that is out of the user's own reach.

import { closeSync, existsSync } from "node:fs";
import { dirname } from "node:path";
import { accountOf } from "../../../node/guarded/account.ts";
import { statSync } from "../../../node/guarded/files.ts";
import { asUser } from "../../../node/guarded/user.ts";
import { unlessRefused } from "../../../node/host/unless-refused.ts";
import { openRegularFile } from "../../../node/read-text.ts";
import type { Flags, MemberSettings } from "./member-settings.ts";

/** The tools log in with these files, or print their contents. */
const PRIVATE_FILE_FLAG = /key-file$|^audit-log-path$/;
/** What such a path leads to can change without a link that could be checked. */
const SHIFTING = /^\/+(\.\/+)*(proc|dev\/fd)\/|(^|\/)\.\.(\/|$)/;

export function isOwnedBy(uid: number, path: string): boolean {
  return unlessRefused(() => statSync(path).uid) === uid;
}

export function mayRead(uid: number, path: string): boolean {
  const opens = (): boolean => {
    asUser(accountOf({ uid, gid: 0 }), () => closeSync(openRegularFile(path)));
    return true;
  };
  return isOwnedBy(uid, path) || unlessRefused(opens) === true;
}

/** Whether the user owns the directory, or the one in which it would be created. */
export function isOwnDirectory(uid: number, path: string): boolean {
  if (SHIFTING.test(path)) return false;
  return existsSync(path) || dirname(path) === path
    ? isOwnedBy(uid, path)
    : isOwnDirectory(uid, dirname(path));
}

/** Drops each private file that the author of the flags cannot read, unless one of root's own declarations names it too. */
export function withoutForeignFiles(
  member: MemberSettings,
  root: string,
  declared: readonly MemberSettings[],
): MemberSettings {
  const { author, flags, hostPath } = member;
  if (author === undefined) return member;
  const isForeign = ([name, value]: readonly [string, string]): boolean => {
    if (!PRIVATE_FILE_FLAG.test(name) || value === "") return false;
    if (
      value.startsWith("/") &&
      declared.some((one) => one.author === undefined && (one.flags as Flags)[name] === value)
    )
      return false;
    const path = root + hostPath(value);
    return existsSync(path) && !mayRead(author, path);
  };
  return { ...member, flags: Object.fromEntries(Object.entries(flags).filter((flag) => !isForeign(flag))) };
}
