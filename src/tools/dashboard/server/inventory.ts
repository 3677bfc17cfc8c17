// Leases, users and roles. Details are read only for one page of rows.
import { equalBytes } from "../../../base/bytes.ts";
import { prefixEnd, ZERO_BYTE } from "../../../base/key-range.ts";
import { keyText } from "../key-text.ts";
import { type Access, PAGE_ROWS, type Responses } from "../page/api.ts";
import type { Context } from "./context.ts";
import { ignoring } from "./failure.ts";

const PERMISSION_TYPES = ["read", "write", "read and write"];

function details<T, R>(
  { query, pacer, signal }: Context,
  all: readonly T[],
  get: (one: T) => Promise<R>,
): Promise<R[]> {
  const offset = query.count("offset");
  return pacer.run(signal, () => Promise.all(all.slice(offset, offset + PAGE_ROWS).map(get)));
}

export async function leases(context: Context): Promise<Responses["leases"]> {
  const { client, pacer, signal } = context;
  const all = (await pacer.run(signal, () => client.lease.list({ signal }))).leases;
  const leases = await details(context, all, async ({ id }) => {
    const { ttl, grantedTtl } = await client.lease.timeToLive(id);
    return { id: id.toString(16), ttl: Number(ttl), grantedTtl: Number(grantedTtl) };
  });
  return { total: all.length, leases };
}

export async function lease({ client, query, pacer, signal }: Context): Promise<Responses["lease"]> {
  const options = { keys: !query.flag("withoutKeys"), signal };
  const { keys, ttl } = await pacer.run(signal, () => client.lease.timeToLive(query.leaseId("id"), options));
  return { ttl: Number(ttl), total: keys.length, keys: keys.slice(0, PAGE_ROWS).map(keyText).sort() };
}

/** Only root may list users. Other users may read only their own account and roles. */
export async function access(context: Context): Promise<Access> {
  const {
    client: { auth },
    user,
    pacer,
    signal,
  } = context;
  const all = await pacer
    .run(signal, () => Promise.all([auth.status(), auth.userList(), auth.roleList()]))
    .catch(ignoring("denied"));
  const userNames = all?.[1].users ?? [user];
  const roleNames = all?.[2].roles ?? (await auth.userGet(user)).roles;
  const users = await details(context, userNames, async (name) => ({
    name,
    roles: (await auth.userGet(name)).roles,
  }));
  const roles = await details(context, roleNames, async (name) => {
    // The root role has all permissions, and need not exist.
    const granted =
      name === "root"
        ? [{ permType: 2, key: ZERO_BYTE, rangeEnd: ZERO_BYTE }]
        : (await auth.roleGet(name)).perm;
    const permissions = granted.map(({ permType, key, rangeEnd }) => {
      const isAll = equalBytes(key, ZERO_BYTE) && equalBytes(rangeEnd, ZERO_BYTE);
      const isPrefix = isAll || equalBytes(prefixEnd(key), rangeEnd);
      return {
        type: PERMISSION_TYPES[permType] ?? "unknown",
        key: isAll ? "" : keyText(key),
        end: keyText(rangeEnd),
        isPrefix,
      };
    });
    return { name, permissions };
  });
  const total = Math.max(userNames.length, roleNames.length);
  return { enabled: all?.[0].enabled ?? true, complete: all !== undefined, total, users, roles };
}
