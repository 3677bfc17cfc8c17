// Finds the user that a member's new files must belong to.

import { Exit, fail } from "../../../cli/exit.ts";
import { spawnSync } from "../../../node/programs.ts";
import type { MemberSettings } from "../settings/member-settings.ts";
import type { DirectoryFacts, Owner } from "./facts.ts";

/** Asks `id`, because users may also come from LDAP or systemd. `advice` ends the message if there is no such user. */
export function ownerNamed(user: string, advice: string): Owner {
  const [uid, gid] = ["-u", "-g"].map((flag) => {
    const { status, stdout } = spawnSync("id", [flag, "--", user], { encoding: "utf8" });
    if (status === 0) return Number(stdout);
    // The user of a container has a number, but no name on the host.
    if (/^\d+$/.test(user)) return Number(user);
    return fail(Exit.Error, `the user ${user} does not exist: ${advice}`);
  });
  return { uid: uid!, gid: gid! };
}

/** A directory that was lost, or a new volume, does not show who the member runs as. Its unit does. */
export function memberOwner({ user, source }: MemberSettings, { owner }: DirectoryFacts): Owner | undefined {
  const isUnowned = process.geteuid?.() === 0 && (owner?.uid ?? 0) === 0;
  return user && isUnowned ? ownerNamed(user, `create it, or correct ${source}`) : owner;
}
