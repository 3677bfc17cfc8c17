// Looks up the groups of a user, who may also come from LDAP or systemd.
import { spawnSync } from "../programs.ts";
import { NOBODY, type User } from "./user.ts";

const LOOKUP_MILLIS_MAX = 5000;
/** A lookup starts a program, which is too slow to do for every file. */
const groupsByUid = new Map<number, readonly number[]>();

/** The owner of a file, with the groups of that account. A file may be in root's group although its owner is not. */
export function accountOf({ uid, gid }: User): User {
  let groups = groupsByUid.get(uid);
  if (groups === undefined) {
    const { status, stdout } = spawnSync("id", ["-G", `${uid}`], {
      encoding: "utf8",
      timeout: LOOKUP_MILLIS_MAX,
    });
    groups = status === 0 ? (stdout.match(/\d+/g) ?? []).map(Number) : [];
    groupsByUid.set(uid, groups);
  }
  return { uid, gid: groups[0] ?? (gid || NOBODY), groups };
}
