// Users, roles and their permissions, and whether authentication is on (etcd's server/auth/store.go of 3.7). Checks
// and revisions follow etcd's order exactly, because all members of a mixed cluster must agree. Only committed
// entries may change it.

import { base64ToBytes } from "../../base/base64.ts";
import { compareBytes, copyBytes, EMPTY, equalBytes, utf8FromBytes } from "../../base/bytes.ts";
import { TextMap } from "../../base/client-maps.ts";
import { type EtcdError, errors, isEtcdError } from "../../base/errors.ts";
import { goSort } from "../../base/go/sort.ts";
import { inapplicable } from "../../base/inapplicable.ts";
import { isOpenEnd, isSingleKey } from "../../base/key.ts";
import { type Logger, silentLogger } from "../../ports/logger.ts";
import { type Permission, PermissionType, type Role, type User } from "../../wire/generated/authpb.ts";
import type {
  AuthRoleGrantPermissionRequest,
  AuthRoleRevokePermissionRequest,
  AuthUserAddRequest,
  AuthUserChangePasswordRequest,
  AuthUserGrantRoleRequest,
  AuthUserRevokeRoleRequest,
} from "../../wire/generated/etcdserverpb.ts";
import { goStringFromBytes, goStringToBytes } from "../../wire/utf8.ts";
import { ROOT } from "./permissions.ts";

/** The auth state stored in checkpoints and snapshots. `enabled` is undefined if authentication was never enabled. */
export type AuthState = {
  readonly enabled: boolean | undefined;
  readonly revision: number;
  readonly users: readonly User[];
  readonly roles: readonly Role[];
};

/** The auth revision of a new etcd cluster. */
const FIRST_REVISION = 1;
const ROOT_PERMISSION: Permission = {
  permType: PermissionType.READWRITE,
  key: EMPTY,
  rangeEnd: Uint8Array.of(0),
};
const PERMISSION_NAMES = ["READ", "WRITE", "READWRITE"];

export class AuthStore {
  #enabled: boolean | undefined = undefined;
  #revision = FIRST_REVISION;
  readonly #users = new TextMap<User>();
  readonly #roles = new TextMap<Role>();
  readonly #logger: Logger;
  /** Called after each change of users and roles. */
  onChange: () => void = () => {};
  /** etcd 3.4 logs passwords unhashed. A hash would block a member for 100 ms, so only the offline tools replace this. */
  hashPassword: (password: string) => Uint8Array = () =>
    inapplicable("it contains an unhashed password from etcd 3.4 or earlier");

  constructor(logger: Logger = silentLogger) {
    this.#logger = logger;
  }

  get enabled(): boolean {
    return this.#enabled === true;
  }

  /**
   * The auth revision, which increases with each change. Credentials checked at an older revision must be checked
   * again.
   */
  get revision(): number {
    return this.#revision;
  }

  get state(): AuthState {
    return {
      enabled: this.#enabled,
      revision: this.#revision,
      users: sortedByName(this.#users),
      roles: sortedByName(this.#roles),
    };
  }

  /** Like `state`, in no particular order. A change replaces its user or role, so the result can be read later. */
  get unsortedState(): AuthState {
    const [users, roles] = [[...this.#users.values()], [...this.#roles.values()]];
    return { enabled: this.#enabled, revision: this.#revision, users, roles };
  }

  /** An etcd database that has never used authentication has revision 0, which etcd raises to 1. */
  restore({ enabled, revision, users, roles }: AuthState): void {
    this.#enabled = enabled;
    this.#revision = Math.max(revision, FIRST_REVISION);
    this.#users.clear();
    this.#roles.clear();
    for (const user of users) this.#users.set(nameOf(user), user);
    for (const role of roles) this.#roles.set(nameOf(role), role);
    this.onChange();
  }

  user(name: string): User | undefined {
    return this.#users.get(name);
  }

  get roles(): Pick<TextMap<Role>, "get"> {
    return this.#roles;
  }

  userNames(): string[] {
    return sortedByName(this.#users).map(nameOf);
  }

  roleNames(): string[] {
    return sortedByName(this.#roles).map(nameOf);
  }

  enable(): EtcdError | undefined {
    if (this.enabled) {
      this.#logger.info("authentication is already enabled; ignored auth enable request");
      return undefined;
    }
    const root = this.#users.get(ROOT);
    if (root === undefined) return errors.rootUserNotExist;
    if (!root.roles.includes(ROOT)) return errors.rootRoleNotExist;
    this.#enabled = true;
    this.#logger.info("enabled authentication");
    return undefined;
  }

  disable(): void {
    if (!this.enabled) return;
    this.#enabled = false;
    this.#changed();
    this.#logger.info("disabled authentication");
  }

  addUser({ name, password, hashedPassword, options }: AuthUserAddRequest): EtcdError | undefined {
    if (name === "") return errors.userEmpty;
    if (this.#users.has(name)) return errors.userAlreadyExist;
    const kept = options ?? { noPassword: false };
    const hash = kept.noPassword ? EMPTY : this.#hashOf(password, hashedPassword);
    if (isEtcdError(hash)) return hash;
    this.#users.set(name, { name: goStringToBytes(name), password: hash, roles: [], options: kept });
    this.#changed();
    this.#logger.info("added a user", { "user-name": name });
    return undefined;
  }

  deleteUser(name: string): EtcdError | undefined {
    if (this.enabled && name === ROOT) {
      this.#logger.error("cannot delete 'root' user", { "user-name": name });
      return errors.invalidAuthManagement;
    }
    const user = this.#users.get(name);
    if (user === undefined) return errors.userNotFound;
    this.#users.delete(name);
    this.#changed();
    this.#logger.info("deleted a user", { "user-name": name, "user-roles": user.roles });
    return undefined;
  }

  #hashOf(password: string, hashedPassword: string): Uint8Array | EtcdError {
    if (password !== "" && hashedPassword === "") return this.hashPassword(password);
    return base64ToBytes(hashedPassword) ?? errors.noPasswordUser;
  }

  changePassword(request: AuthUserChangePasswordRequest): EtcdError | undefined {
    const { name, password, hashedPassword } = request;
    const user = this.#users.get(name);
    if (user === undefined) return errors.userNotFound;
    const hash = user.options?.noPassword === true ? EMPTY : this.#hashOf(password, hashedPassword);
    if (isEtcdError(hash)) return hash;
    this.#users.set(name, { ...user, password: hash });
    this.#changed();
    this.#logger.info("changed a password of a user", { "user-name": name, "user-roles": user.roles });
    return undefined;
  }

  /** The role `root` can be granted before it exists. */
  grantRole({ user: name, role }: AuthUserGrantRoleRequest): EtcdError | undefined {
    const user = this.#users.get(name);
    if (user === undefined) return errors.userNotFound;
    if (role !== ROOT && !this.#roles.has(role)) return errors.roleNotFound;
    if (user.roles.includes(role)) {
      this.#logger.warn("ignored grant role request to a user", {
        "user-name": name,
        "user-roles": user.roles,
        "duplicate-role-name": role,
      });
      return undefined;
    }
    const roles = [...user.roles, role].sort(compareNames);
    this.#users.set(name, { ...user, roles });
    this.#changed();
    this.#logger.info("granted a role to a user", {
      "user-name": name,
      "user-roles": roles,
      "added-role-name": role,
    });
    return undefined;
  }

  revokeRole({ name, role }: AuthUserRevokeRoleRequest): EtcdError | undefined {
    if (this.enabled && name === ROOT && role === ROOT) {
      this.#logger.error("'root' user cannot revoke 'root' role", { "user-name": name, "role-name": role });
      return errors.invalidAuthManagement;
    }
    const user = this.#users.get(name);
    if (user === undefined) return errors.userNotFound;
    const roles = user.roles.filter((each) => each !== role);
    if (roles.length === user.roles.length) return errors.roleNotGranted;
    this.#users.set(name, { ...user, roles });
    this.#changed();
    this.#logger.info("revoked a role from a user", {
      "user-name": name,
      "old-user-roles": user.roles,
      "new-user-roles": roles,
      "revoked-role-name": role,
    });
    return undefined;
  }

  addRole(name: string): EtcdError | undefined {
    if (name === "") return errors.roleEmpty;
    if (this.#roles.has(name)) return errors.roleAlreadyExist;
    this.#roles.set(name, { name: goStringToBytes(name), keyPermission: [] });
    this.#changed();
    this.#logger.info("created a role", { "role-name": name });
    return undefined;
  }

  /** Also revokes the role from its users. */
  deleteRole(name: string): EtcdError | undefined {
    if (this.enabled && name === ROOT) {
      this.#logger.error("cannot delete 'root' role", { "role-name": name });
      return errors.invalidAuthManagement;
    }
    if (!this.#roles.delete(name)) return errors.roleNotFound;
    for (const user of this.#users.values()) {
      const roles = user.roles.filter((each) => each !== name);
      if (roles.length < user.roles.length) this.#users.set(nameOf(user), { ...user, roles });
    }
    this.#changed();
    this.#logger.info("deleted a role", { "role-name": name });
    return undefined;
  }

  permissionsOf(name: string): readonly Permission[] | EtcdError {
    const role = this.#roles.get(name);
    if (role === undefined) return errors.roleNotFound;
    return name === ROOT ? [ROOT_PERMISSION] : role.keyPermission;
  }

  /**
   * Grants a permission. Like etcd, compares the range only with the role's first permission for the same key, and
   * replaces that permission if it matches. Otherwise adds a permission, even if this duplicates a range.
   */
  grantPermission({ name, perm }: AuthRoleGrantPermissionRequest): EtcdError | undefined {
    if (perm === undefined) return errors.permissionNotGiven;
    const { key, rangeEnd, permType } = perm;
    if (!isValidRange(key, rangeEnd)) return errors.invalidAuthManagement;
    const role = this.#roles.get(name);
    if (role === undefined) return errors.roleNotFound;
    const granted = { permType, key: copyBytes(key), rangeEnd: copyBytes(rangeEnd) };
    const keyPermission = [...role.keyPermission];
    const at = keyPermission.findIndex((each) => compareBytes(each.key, key) >= 0);
    if (at >= 0 && isSameRange(keyPermission[at]!, perm)) keyPermission[at] = granted;
    else {
      keyPermission.push(granted);
      sortByKey(keyPermission);
    }
    this.#roles.set(name, { ...role, keyPermission });
    this.#changed();
    this.#logger.info("granted/updated a permission to a user", {
      "user-name": name,
      "permission-name": PERMISSION_NAMES[permType] ?? "",
      key: utf8FromBytes(key),
      "range-end": utf8FromBytes(rangeEnd),
    });
    return undefined;
  }

  revokePermission({ role: name, key, rangeEnd }: AuthRoleRevokePermissionRequest): EtcdError | undefined {
    const role = this.#roles.get(name);
    if (role === undefined) return errors.roleNotFound;
    const keyPermission = role.keyPermission.filter((each) => !isSameRange(each, { key, rangeEnd }));
    if (keyPermission.length === role.keyPermission.length) return errors.permissionNotGranted;
    this.#roles.set(name, { ...role, keyPermission });
    this.#changed();
    this.#logger.info("revoked a permission on range", {
      "role-name": name,
      key: utf8FromBytes(key),
      "range-end": utf8FromBytes(rangeEnd),
    });
    return undefined;
  }

  #changed(): void {
    this.#revision++;
    this.onChange();
  }
}

function nameOf({ name }: User | Role): string {
  return goStringFromBytes(name);
}

/** Compares names by their UTF-8 bytes, the order in which etcd sorts and stores them. */
function compareNames(a: string, b: string): number {
  return compareBytes(goStringToBytes(a), goStringToBytes(b));
}

function sortedByName<T extends { readonly name: Uint8Array }>(all: TextMap<T>): T[] {
  return [...all.values()].sort((a, b) => compareBytes(a.name, b.name));
}

function isValidRange(key: Uint8Array, rangeEnd: Uint8Array): boolean {
  if (key.length === 0) return false;
  return isSingleKey(rangeEnd) || isOpenEnd(rangeEnd) || compareBytes(key, rangeEnd) < 0;
}

type KeyRange = Pick<Permission, "key" | "rangeEnd">;

function isSameRange(a: KeyRange, b: KeyRange): boolean {
  return equalBytes(a.key, b.key) && equalBytes(a.rangeEnd, b.rangeEnd);
}

/** Sorts with Go's algorithm, so that permissions with the same start key end up in etcd's order. */
function sortByKey(all: Permission[]): void {
  goSort(
    {
      less: (i, j) => compareBytes(all[i]!.key, all[j]!.key) < 0,
      swap: (i, j) => {
        [all[i], all[j]] = [all[j]!, all[i]!];
      },
    },
    all.length,
  );
}
