// What a host shows the driver of `cairn restore --ssh`, so that a join which would fail is found before the first stop.
// The result has no key and no hash of a password.
import { compare } from "bcryptjs";
import { utf8FromBytes } from "../../base/bytes.ts";
import { readText } from "../../node/read-text.ts";
import { pemBlocks } from "../../node/x509/pem.ts";
import type { BackendTables } from "../../storage/etcdfile/backend.ts";
import type { Admins, Readiness } from "../fleet/readiness.ts";
import type { DirectoryFacts } from "../host/data-directory/facts.ts";
import type { Reach } from "../host/procedure/procedure.ts";
import { volumesOf } from "../host/procedure/room.ts";
import type { MemberFlagName } from "../host/settings/member-settings.ts";

export function readinessOf({ local, access }: Reach, { format }: DirectoryFacts): Readiness {
  const { nextFlags: flags = local.settings.flags, nextHostPath: hostPath = local.settings.hostPath } =
    local.settings;
  const certificates = (pem: string | Buffer = ""): string =>
    pemBlocks(pem)
      .flatMap(({ type, text }) => (type === "CERTIFICATE" ? text : []))
      .join("\n");
  const inFile = (name: MemberFlagName): string =>
    flags[name] ? certificates(readText(hostPath(flags[name]))) : "";
  const { cert, ca, serverName, insecureSkipVerify } = access.options.tls ?? {};
  return {
    format,
    volumes: volumesOf(local),
    namesUsers: /^(true|t|1)$/i.test(flags["client-cert-auth"] ?? ""),
    command: { cert: certificates(cert), ca: insecureSkipVerify || serverName ? "" : certificates(ca) },
    client: { cert: inFile("cert-file"), ca: inFile("trusted-ca-file") },
    peer: { cert: inFile("peer-cert-file"), ca: inFile("peer-trusted-ca-file") },
  };
}

/** The restored users are those of the snapshot, so no running member can tell. Undefined if no login will be needed. */
export async function adminsOf(
  { access }: Reach,
  { authEnabled, users }: BackendTables,
): Promise<Admins | undefined> {
  const { username, password = "", token } = access.options;
  if (authEnabled !== true || token !== undefined) return undefined;
  const admins = users.filter(({ roles }) => roles.includes("root"));
  const names = admins.map(({ name }) => utf8FromBytes(name));
  const hash = admins[names.indexOf(username ?? "")]?.password;
  if (hash === undefined) return { names };
  return { names, isWrongPassword: !(await compare(password, utf8FromBytes(hash)).catch(() => false)) };
}
