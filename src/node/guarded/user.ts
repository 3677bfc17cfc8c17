// Lets root make a system call with another user's rights. The ids belong to the whole process, so the call must be
// synchronous, and must neither load a module nor start a program.

export type User = { readonly uid: number; readonly gid: number; readonly groups?: readonly number[] };

/** Also the id under which a user namespace shows the owners that it does not map. */
export const NOBODY = 65534;

export function isRoot(): boolean {
  return process.geteuid?.() === 0;
}

/** Root cannot change its ids in a container without capabilities. Then this calls `otherwise`, or throws EPERM. */
export function asUser<T>(user: User | undefined, call: () => T, otherwise?: () => T): T {
  if (user === undefined || user.uid === 0 || !isRoot()) return call();
  const [gid, groups] = [process.getegid!(), process.getgroups!()];
  const undo: (() => void)[] = [];
  let hasSwitched = false;
  try {
    process.setgroups!(user.groups ?? []);
    undo.unshift(() => process.setgroups!(groups));
    process.setegid!(user.gid);
    undo.unshift(() => process.setegid!(gid));
    process.seteuid!(user.uid);
    undo.unshift(() => process.seteuid!(0));
    hasSwitched = true;
    return call();
  } catch (error) {
    if (hasSwitched || otherwise === undefined) throw error;
  } finally {
    for (const step of undo) step();
  }
  return otherwise();
}
