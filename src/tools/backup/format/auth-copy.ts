// A copy of a cluster's users and roles in a delta. Neither a watch nor HashKV covers them, so after a rollback they
// can differ from the full snapshot's although all keys are equal.
import type { BackendTables } from "../../../storage/etcdfile/backend.ts";
import { decodeRole, decodeUser, encodeRole, encodeUser } from "../../../wire/generated/authpb.ts";

export type AuthTables = Pick<BackendTables, "authEnabled" | "authRevision" | "users" | "roles">;

export type AuthCopy = {
  /** The watch at whose start the copy was read. A full snapshot from the same watch is newer. */
  readonly watchId: string;
  /** As in the record of a full snapshot. */
  readonly authState: string;
  readonly enabled: boolean | undefined;
  readonly revision: number;
  /** etcd's messages, in base64. */
  readonly users: readonly string[];
  readonly roles: readonly string[];
};

const base64 = (bytes: Uint8Array): string => Buffer.from(bytes).toString("base64");

export function encodeAuth(tables: AuthTables): Omit<AuthCopy, "watchId" | "authState"> {
  return {
    enabled: tables.authEnabled,
    revision: tables.authRevision,
    users: tables.users.map((user) => base64(encodeUser(user))),
    roles: tables.roles.map((role) => base64(encodeRole(role))),
  };
}

export function decodeAuth(copy: AuthCopy): AuthTables {
  return {
    authEnabled: copy.enabled,
    authRevision: copy.revision,
    users: copy.users.map((text) => decodeUser(Buffer.from(text, "base64"))),
    roles: copy.roles.map((text) => decodeRole(Buffer.from(text, "base64"))),
  };
}
