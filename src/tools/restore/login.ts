// Whether the other members will be able to join the restored cluster. Its users are those of the snapshot, so no running
// member can tell, and a join that fails finds the old cluster already stopped.
import { utf8FromBytes } from "../../base/bytes.ts";
import { certificatesInPem } from "../../node/x509/certificate.ts";
import type { BackendTables } from "../../storage/etcdfile/backend.ts";
import type { Reach } from "../host/procedure/procedure.ts";

/** Returns a sentence if this command's login, or its certificate, names no user with the role root. */
export function loginProblem(
  { access, local }: Reach,
  { authEnabled, users }: BackendTables,
): string | undefined {
  const { username, token, tls } = access.options;
  if (authEnabled !== true || token !== undefined) return undefined;
  const admins = users.filter(({ roles }) => roles.includes("root")).map(({ name }) => utf8FromBytes(name));
  const certified = tls?.cert !== undefined && local.settings.flags["client-cert-auth"] !== "false";
  const name = username ?? (certified ? certificatesInPem(Buffer.from(tls.cert))[0]?.commonName : undefined);
  if (name !== undefined && admins.includes(name)) return undefined;
  return `the restored data has authentication, so the joins need --user with a user of the role root: ${admins.join(", ")}`;
}
