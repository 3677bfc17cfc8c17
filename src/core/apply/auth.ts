// Applies requests about users, roles and authentication itself. All but a few require the root role.
import { type EtcdError, errors, isEtcdError } from "../../base/errors.ts";
import type { Caller } from "../../ports/call.ts";
import type { Permission } from "../../wire/generated/authpb.ts";
import type { ResponseHeader } from "../../wire/generated/etcdserverpb.ts";
import type { InternalAuthenticateRequest, InternalRaftRequest } from "../../wire/generated/raft-internal.ts";
import type { ApplyContext } from "./context.ts";
import { headerOf } from "./header.ts";

/** The union of the fields of all auth responses. */
type Contents = {
  readonly enabled?: boolean;
  readonly authRevision?: number;
  readonly token?: string;
  readonly roles?: string[];
  readonly users?: string[];
  readonly perm?: Permission[];
};
export type AuthResponse = Contents & { header: ResponseHeader | undefined };
/** Undefined means an empty response. */
type Result = Contents | EtcdError | undefined;
type Step<Name extends keyof InternalRaftRequest> = {
  readonly op: string;
  readonly apply: (
    context: ApplyContext,
    request: NonNullable<InternalRaftRequest[Name]>,
    caller: Caller,
  ) => Result;
};
type AuthName = Extract<keyof InternalRaftRequest, `auth${string}`>;

const STEPS: { readonly [Name in AuthName]: Step<Name> } = {
  authEnable: { op: "AuthEnable", apply: ({ access }) => access.store.enable() },
  authDisable: {
    op: "AuthDisable",
    apply: ({ access }) => {
      if (!access.enabled) return undefined;
      access.tokens.clear();
      access.store.disable();
      return undefined;
    },
  },
  authStatus: {
    // etcd's metrics have no name for this request.
    op: "unknown",
    apply: ({ access: { store } }) => ({ enabled: store.enabled, authRevision: store.revision }),
  },
  authenticate: { op: "Authenticate", apply: authenticate },
  authUserAdd: { op: "AuthUserAdd", apply: ({ access }, request) => access.store.addUser(request) },
  authUserDelete: {
    op: "AuthUserDelete",
    apply: ({ access }, { name }) =>
      revoking(access.store.deleteUser(name), () => access.tokens.revoke(name)),
  },
  authUserGet: {
    op: "AuthUserGet",
    apply: ({ access }, { name }, caller) => {
      const refused = name === caller.name ? undefined : access.mayAdminister(caller);
      return refused ?? listed(access.store.user(name)?.roles, errors.userNotFound);
    },
  },
  authUserChangePassword: {
    op: "AuthUserChangePassword",
    apply: ({ access }, request) =>
      revoking(access.store.changePassword(request), () => access.tokens.revoke(request.name)),
  },
  authUserGrantRole: {
    op: "AuthUserGrantRole",
    apply: ({ access }, request) => access.store.grantRole(request),
  },
  authUserRevokeRole: {
    op: "AuthUserRevokeRole",
    apply: ({ access }, request) => access.store.revokeRole(request),
  },
  authUserList: { op: "AuthUserList", apply: ({ access }) => ({ users: access.store.userNames() }) },
  authRoleList: { op: "AuthRoleList", apply: ({ access }) => ({ roles: access.store.roleNames() }) },
  authRoleAdd: { op: "AuthRoleAdd", apply: ({ access }, { name }) => access.store.addRole(name) },
  authRoleDelete: { op: "AuthRoleDelete", apply: ({ access }, { role }) => access.store.deleteRole(role) },
  authRoleGet: {
    op: "AuthRoleGet",
    apply: ({ access }, { role }, caller) => {
      const hasRole = access.store.user(caller.name)?.roles.includes(role) === true;
      const refused = hasRole ? undefined : access.mayAdminister(caller);
      if (refused !== undefined) return refused;
      const permissions = access.store.permissionsOf(role);
      return isEtcdError(permissions) ? permissions : { perm: [...permissions] };
    },
  },
  authRoleGrantPermission: {
    op: "AuthRoleGrantPermission",
    apply: ({ access }, request) => access.store.grantPermission(request),
  },
  authRoleRevokePermission: {
    op: "AuthRoleRevokePermission",
    apply: ({ access }, request) => access.store.revokePermission(request),
  },
};
const NAMES = Object.keys(STEPS) as AuthName[];
/** These requests do their own permission check, or need none. */
const OPEN_TO_ALL: ReadonlySet<AuthName> = new Set([
  "authStatus",
  "authenticate",
  "authUserGet",
  "authRoleGet",
]);

export type AuthOutcome = { readonly op: string; readonly outcome: AuthResponse | EtcdError };

/** Returns an error if this is an auth request that needs the root role, and the caller lacks it. */
export function authRefusal(
  { access }: ApplyContext,
  caller: Caller,
  request: InternalRaftRequest,
): EtcdError | undefined {
  const needsRoot = NAMES.some((name) => request[name] !== undefined && !OPEN_TO_ALL.has(name));
  return needsRoot ? access.mayAdminister(caller) : undefined;
}

/** Returns undefined if the request is not an auth request. */
export function applyAuth(
  context: ApplyContext,
  caller: Caller,
  request: InternalRaftRequest,
): AuthOutcome | undefined {
  const name = NAMES.find((each) => request[each] !== undefined);
  if (name === undefined) return undefined;
  const { op, apply } = STEPS[name] as Step<AuthName>;
  const result = authRefusal(context, caller, request) ?? apply(context, request[name]!, caller);
  if (isEtcdError(result)) return { op, outcome: result };
  return { op, outcome: { ...result, header: headerOf(context.store.currentRevision) } };
}

/** The password was checked before the request was proposed. Every member records the token. */
function authenticate(context: ApplyContext, { name, simpleToken }: InternalAuthenticateRequest): Result {
  const { access, entry } = context;
  if (!access.enabled) return errors.authNotEnabled;
  const user = access.store.user(name);
  if (user === undefined || user.options?.noPassword === true) return errors.authFailed;
  // Signed tokens have no prefix in the log entry, because the responding member creates the whole token.
  if (simpleToken === "") return { token: "" };
  return { token: access.tokens.assign(simpleToken, entry.index, name, entry.now) };
}

function revoking(error: EtcdError | undefined, revoke: () => void): EtcdError | undefined {
  if (error === undefined) revoke();
  return error;
}

function listed(roles: string[] | undefined, missing: EtcdError): Result {
  return roles === undefined ? missing : { roles: [...roles] };
}
