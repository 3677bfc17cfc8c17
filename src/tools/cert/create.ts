// `cairn cert create-ca` and `cairn cert issue`. They never replace a file. The key is written first, so a command that
// was interrupted continues with that key when it is repeated.

import { existsSync, statSync } from "node:fs";
import { join } from "node:path";
import { printableLine } from "../../base/printable.ts";
import { Exit, fail, fileCall } from "../../cli/exit.ts";
import { createDirectories } from "../../node/guarded/files.ts";
import { isWrittenOnlyBy, operators } from "../../node/host/file-trust.ts";
import { COMMON_NAME } from "../../node/x509/certificate.ts";
import { canSignWith, type Issuer, issueCertificate } from "../../node/x509/issue.ts";
import { CLIENT_USAGE, SERVER_USAGE } from "../../node/x509/verifier.ts";
import { ownerNamed } from "../host/data-directory/owner.ts";
import type { Recording } from "../host/procedure/result.ts";
import { findMembers } from "../host/settings/discovery.ts";
import { createFile, type Owner, readCertificates, realPath } from "./files.ts";
import { dateOf, nameOf } from "./report.ts";
import { checkHosts, checkSigned, type KeyFile, readKey, signerOf, validityOf } from "./signing.ts";

export const CA_DAYS = 3650;
export const CERTIFICATE_DAYS = 365;

type Target = { readonly cert: string; readonly key: string; readonly existingKey: KeyFile | undefined };

export function createCa({ args: [name = "ca"], flags, output, record }: Recording): void {
  const target = targetOf(flags.string("dir"), name);
  const validity = validityOf(flags.number("days") || CA_DAYS);
  const made = issueCertificate({
    subject: [[COMMON_NAME, name]],
    key: target.existingKey?.key ?? "P-256",
    ...validity,
    isCa: true,
    keyUsages: ["keyCertSign", "cRLSign"],
    extendedUsages: [],
    hosts: [],
  });
  makeDirectory(flags.string("dir"));
  const files = write(target, made, undefined);
  record({ changed: true });
  output.out(
    printableLine(`Created ${files}: the CA ${name}, valid until ${dateOf(validity.notAfter.getTime())}.`),
  );
}

export async function issue({ args, flags, output, record }: Recording): Promise<void> {
  const [name, directory, ca] = [args[0]!, flags.string("dir"), flags.string("ca")];
  const target = targetOf(directory, name);
  const hosts = checkHosts(flags.strings("hosts"), "--hosts");
  const caPath = /\/|\.(crt|pem)$/.test(ca) ? ca : join(directory, `${ca}.crt`);
  if (!existsSync(caPath))
    fail(Exit.Error, `${caPath} does not exist: name the CA with --ca, or run cairn cert create-ca`);
  const signer = signerOf(readCertificates(caPath), flags.strings("ca-key"));
  const made = issueCertificate({
    subject: [[COMMON_NAME, flags.string("common-name") || name]],
    issuer: signer,
    key: target.existingKey?.key ?? "P-256",
    ...validityOf(flags.number("days") || CERTIFICATE_DAYS, signer.certificate),
    isCa: false,
    keyUsages: ["digitalSignature"],
    // A member also dials with its certificate: its peers, and in etcd its own JSON gateway.
    extendedUsages: hosts.length > 0 ? [SERVER_USAGE, CLIENT_USAGE] : [CLIENT_USAGE],
    hosts,
  });
  const { notAfter } = checkSigned(made.pem, signer);
  const isRoot = process.getuid?.() === 0;
  const user = flags.string("owner") || (isRoot && hosts.length > 0 ? await userOfUnit() : undefined);
  const named =
    user === undefined ? undefined : ownerNamed(user, "create it, or choose another with --owner");
  makeDirectory(directory);
  // A client's key is an identity, which another user must not get merely by owning the directory.
  const status = statSync(directory);
  const inherits = isRoot && (hosts.length > 0 || operators().includes(status.uid));
  const files = write(target, made, named ?? (inherits ? status : undefined));
  record({ changed: true });
  const purpose = hosts.length > 0 ? `a member at ${hosts.join(", ")}` : "a client";
  output.out(printableLine(`Created ${files}: for ${purpose}, valid until ${dateOf(notAfter)}.`));
  if (user !== undefined && target.existingKey === undefined)
    output.out(printableLine(`The key belongs to ${user}.`));
  if (notAfter === signer.certificate.notAfter)
    output.out(
      printableLine(
        `The CA ${nameOf(signer.certificate)} expires on that day, which limits the certificate.`,
      ),
    );
}

function targetOf(directory: string, name: string): Target {
  if (!/^\w[\w.@-]{0,63}$/.test(name))
    fail(
      Exit.BadArgs,
      "the name must be up to 64 letters, digits, dots and dashes; --dir sets the directory",
    );
  const [cert, key] = [join(directory, `${name}.crt`), join(directory, `${name}.key`)];
  if (existsSync(cert))
    fail(Exit.Error, `${cert} exists: choose another name, or see cairn cert renew --help`);
  const existingKey = readKey(key);
  if (existsSync(key) && (existingKey === undefined || !canSignWith(existingKey.key)))
    fail(Exit.Error, `${key} exists, and is not a usable key for the certificate: choose another name`);
  return { cert, key, existingKey };
}

/** The member's user must be able to enter the directory, whatever the umask is. The keys protect themselves. */
function makeDirectory(path: string): void {
  const real = realPath(path);
  // A chmod afterwards would follow a link that has taken the directory's place.
  const umask = process.umask(0o022);
  try {
    fileCall("mkdir", path, () => createDirectories(real, 0o755));
  } finally {
    process.umask(umask);
  }
}

/** Returns the names of the files, for a message. */
function write(target: Target, { pem, key }: Issuer, owner: Owner | undefined): string {
  const existing = target.existingKey?.status;
  if (existing !== undefined && !isWrittenOnlyBy(existing, [...operators(), owner?.uid ?? 0]))
    fail(
      Exit.Error,
      `${target.key} exists, and another user may have written it (its owner is user ${existing.uid}): remove it, or choose another name`,
    );
  const isNewKey = target.existingKey === undefined;
  if (isNewKey)
    createFile(target.key, String(key.export({ format: "pem", type: "pkcs8" })), { mode: 0o600, owner });
  createFile(target.cert, pem, { mode: 0o644, owner });
  return `${target.cert} ${isNewKey ? "and" : "for the existing key"} ${target.key}`;
}

async function userOfUnit(): Promise<string | undefined> {
  return (await findMembers()).members.find(({ user, distrust }) => user && !distrust)?.user;
}
