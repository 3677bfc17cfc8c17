// Encodes users, roles and permissions for the tables of a checkpoint. Names, password hashes and keys are bytes,
// written as one character per byte.
import { latin1FromBytes, latin1ToBytes } from "../../base/bytes.ts";
import {
  type Json,
  type JsonObject,
  jsonBool,
  jsonEnum,
  jsonObject,
  jsonRows,
  jsonStrings,
  jsonText,
  jsonUint64,
} from "../../base/go/json.ts";
import type { AuthState } from "../../core/auth/auth-store.ts";
import type { Permission, Role, User } from "../../wire/generated/authpb.ts";

export function authJson({ enabled, revision, users, roles }: AuthState): Json {
  return {
    ...(enabled === undefined ? {} : { enabled }),
    revision: BigInt(revision),
    users: users.map(userJson),
    roles: roles.map(roleJson),
  };
}

export function roleJson({ name, keyPermission }: Role): Json {
  return {
    name: latin1FromBytes(name),
    permissions: keyPermission.map(({ permType, key, rangeEnd }) => [
      BigInt(permType),
      latin1FromBytes(key),
      latin1FromBytes(rangeEnd),
    ]),
  };
}

/** Users of old versions of etcd have no options. */
export function userJson({ name, password, roles, options }: User): Json {
  return {
    name: latin1FromBytes(name),
    password: latin1FromBytes(password),
    roles: [...roles],
    ...(options === undefined ? {} : { noPassword: options.noPassword }),
  };
}

/** Reads the users from the tables. Throws a FormatError. */
export function authFromJson(tables: JsonObject): AuthState {
  const auth = jsonObject(tables["auth"], "auth");
  return {
    enabled: auth["enabled"] === undefined ? undefined : jsonBool(auth["enabled"], "enabled"),
    revision: Number(jsonUint64(auth["revision"], "revision")),
    users: jsonRows(auth["users"]).map(userFromJson),
    roles: jsonRows(auth["roles"]).map(roleFromJson),
  };
}

function userFromJson(json: Json): User {
  const user = jsonObject(json, "user");
  const noPassword = user["noPassword"];
  return {
    name: bytes(user["name"]),
    password: bytes(user["password"]),
    roles: jsonStrings(user["roles"], "roles"),
    options: noPassword === undefined ? undefined : { noPassword: jsonBool(noPassword, "noPassword") },
  };
}

function roleFromJson(json: Json): Role {
  const role = jsonObject(json, "role");
  return { name: bytes(role["name"]), keyPermission: jsonRows(role["permissions"]).map(permissionFromJson) };
}

function permissionFromJson(json: Json): Permission {
  const [permType, key, rangeEnd] = jsonRows(json);
  return { permType: jsonEnum(permType, "permission"), key: bytes(key), rangeEnd: bytes(rangeEnd) };
}

function bytes(json: Json | undefined): Uint8Array {
  return latin1ToBytes(jsonText(json, "text"));
}
