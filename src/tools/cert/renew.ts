// `cairn cert renew`: signs certificates again for their existing keys. It prepares all of them before it replaces the
// first, so a missing CA key changes nothing.

import { hash } from "node:crypto";
import { dirname } from "node:path";
import { printableLine } from "../../base/printable.ts";
import type { Invocation } from "../../cli/command.ts";
import { Exit, ExitError, fail } from "../../cli/exit.ts";
import type { FlagSet } from "../../cli/flag-set.ts";
import { encodePem } from "../../node/x509/pem.ts";
import { commandOn } from "../host/command.ts";
import type { Next } from "../host/procedure/plan.ts";
import type { Recording } from "../host/procedure/result.ts";
import { type CertificateFile, certificatesIn, readCertificates, realPath, type Stored } from "./files.ts";
import {
  caFilesOf,
  type LocalMember,
  leafPaths,
  localMember,
  nodeOf,
  portsUsing,
  trustedPaths,
} from "./local-member.ts";
import { clusterMembers, servedCertificate } from "./members.ts";
import type { SigningRequest } from "./over-ssh.ts";
import { type Change, dateOf, givenFlags, nameOf, runChanges } from "./report.ts";
import {
  caWithKey,
  checkHosts,
  DAY_MILLIS,
  HOUR_MILLIS,
  isSignedBy,
  missingHosts,
  renewedValidity,
  requireGenuine,
  type Signer,
  signedAgain,
  signerOf,
  withLeaf,
} from "./signing.ts";

export async function renew(invocation: Recording): Promise<void> {
  const { args, flags } = invocation;
  const directory = flags.string("dir");
  const member = args.length === 0 && directory === "" ? await localMember(invocation, "renew") : undefined;
  const inDirectory = (directory ? certificatesIn(directory) : []).filter((file) => !isCaFile(file));
  const paths = member === undefined ? [...args, ...inDirectory.map(({ path }) => path)] : leafPaths(member);
  if (paths.length === 0) fail(Exit.Error, `${directory} contains no certificate of a member or client`);
  const changes = [...new Set(paths.map(realPath))].flatMap(
    (path) => changeOf(invocation, readCertificates(path), member) ?? [],
  );
  if (flags.changed("driver-keys"))
    invocation.record({ requests: changes.flatMap(({ request }) => request ?? []) });
  await runChanges(invocation, changes, nodeOf(member), () =>
    // A line for another host could not run there without the driver's keys.
    member === undefined || flags.changed("driver-keys") ? [] : nextMember(invocation, member),
  );
}

function isCaFile({ certificates }: CertificateFile): boolean {
  return certificates[0]!.isCa === true;
}

function changeOf(
  { args, flags, output, record }: Recording,
  file: CertificateFile,
  member?: LocalMember,
): (Change & { readonly request?: SigningRequest }) | undefined {
  if (isCaFile(file)) fail(Exit.Error, `${file.path} is a CA: replace it with cairn cert rotate-ca`);
  const leaf = file.certificates[0]!;
  const hosts = missingHosts(leaf, checkHosts(flags.strings("add-hosts"), "--add-hosts"));
  const caFile = flags.string("ca") === "" ? issuerFile(file, member) : readCertificates(flags.string("ca"));
  const atDriver = caWithKey(caFile, flags.strings("driver-keys"));
  const signer = atDriver === undefined ? ownSigner(caFile, flags) : undefined;
  const ca = atDriver ?? signer!.certificate;
  const isSameCa = isSignedBy(leaf, ca);
  if (!isSameCa && member !== undefined) requireTrusted(member, file, ca);
  const anchors = (): CertificateFile[] => {
    if (flags.string("old-ca") !== "") return [readCertificates(flags.string("old-ca"))];
    if (member !== undefined) return caFilesOf(member, file.path);
    const near = [file, caFile].flatMap(({ path }) => certificatesIn(dirname(path)));
    return args.map(realPath).includes(file.path) ? [file, ...near] : near;
  };
  requireGenuine(file, signer ?? { certificate: ca, keyOwner: 0 }, anchors);
  const days = flags.number("days");
  const pem = signer === undefined ? signedByDriver(leaf, flags) : signedAgain(leaf, signer, { days, hosts });
  const { text, notAfter = renewedValidity(leaf, ca, days).notAfter.getTime() } =
    pem === undefined ? {} : withLeaf(file, pem, ca);
  if (notAfter === ca.notAfter)
    output.out(
      printableLine(
        `The CA ${nameOf(ca)} expires on ${dateOf(notAfter)}, which limits ${file.path}. See cairn cert rotate-ca --help.`,
      ),
    );
  // A repeated command skips the files that it has just renewed.
  if (isSameCa && hosts.length === 0 && notAfter < leaf.notAfter + HOUR_MILLIS) {
    const reason = `${file.path} is already valid until ${dateOf(leaf.notAfter)}. For a longer validity, use --days.`;
    output.out(printableLine(reason));
    record({ reason });
    return undefined;
  }
  const added = hosts.length === 0 ? "" : `, and add ${hosts.join(", ")}`;
  const summary = `sign it with ${nameOf(ca)}, valid until ${dateOf(notAfter)} instead of ${dateOf(leaf.notAfter)}${added}.`;
  if (text !== undefined) return { file, text, summary };
  if (flags.bool("apply"))
    fail(Exit.Error, `${file.path} has changed since it was signed: repeat this command`);
  return { file, text: file.text, summary, request: { path: file.path, leaf: leaf.pem, ca: ca.pem } };
}

function ownSigner(caFile: CertificateFile, flags: FlagSet): Signer {
  try {
    return signerOf(caFile, flags.strings("ca-key"));
  } catch (error) {
    if (!(error instanceof ExitError) || !flags.changed("driver-keys")) throw error;
    return fail(
      Exit.Error,
      `the operator's machine has no key of ${caFile.path}, and on this host, ${error.message}`,
    );
  }
}

/** Each value of --signed is the hash of a certificate, and its renewal. */
function signedByDriver(leaf: Stored, flags: FlagSet): string | undefined {
  const prefix = `${hash("sha256", leaf.raw)}:`;
  const value = flags.strings("signed").find((one) => one.startsWith(prefix));
  return value && encodePem("CERTIFICATE", Buffer.from(value.slice(prefix.length), "base64"));
}

/** Returns the CA that signed the certificate, from the member's trusted CAs or from the certificate's directory. */
function issuerFile(file: CertificateFile, member: LocalMember | undefined): CertificateFile {
  const trusted = member === undefined ? [] : trustedPaths(member).map(readCertificates);
  for (const candidate of [...trusted, ...certificatesIn(dirname(file.path))]) {
    const ca = candidate.certificates.find((one) => one.isCa && isSignedBy(file.certificates[0]!, one));
    if (ca !== undefined) return { ...candidate, certificates: [ca] };
  }
  return fail(Exit.Error, `the CA that signed ${file.path} was not found: name its certificate with --ca`);
}

/** A certificate of a CA that the member does not trust would cut it off from its peers or clients. */
function requireTrusted(member: LocalMember, { path }: CertificateFile, ca: Stored): void {
  for (const trusted of trustedPaths(member, portsUsing(member, path)))
    if (!readCertificates(trusted).certificates.some(({ raw }) => raw.equals(ca.raw)))
      fail(
        Exit.Error,
        `${trusted} does not contain the CA ${nameOf(ca)}: use cairn cert rotate-ca to change the CA, or name only the files that this CA should sign`,
      );
}

/** The next member is one whose certificate expires before this member's does. */
async function nextMember(invocation: Invocation, local: LocalMember): Promise<Next[]> {
  const { flags, output } = invocation;
  const renewalOn = (node: string, ...selection: string[]): Next =>
    commandOn(node, [
      "cairn",
      "cert",
      "renew",
      ...givenFlags(invocation, ["ca", "ca-key", "old-ca", "days"]),
      ...selection,
      "--apply",
    ]);
  const members = await clusterMembers(local);
  if (typeof members === "string") {
    output.out(printableLine(`The other members are unknown (${members}).`));
    return [renewalOn("each other member")];
  }
  const own = Math.min(...leafPaths(local).map((path) => readCertificates(path).certificates[0]!.notAfter));
  const unknown: Next[] = [];
  for (const { name, client, peer } of members.filter((one) => one.name !== local.name)) {
    const next = renewalOn(name, ...(flags.changed("name") ? ["--name", name] : []));
    for (const url of [...client, ...peer]) {
      const served = await servedCertificate(url);
      if (typeof served !== "string" && served.notAfter < own - DAY_MILLIS) return [next];
      if (typeof served !== "string") continue;
      output.out(printableLine(`The certificate of ${name} at ${url} is unknown: ${served}`));
      if (!unknown.includes(next)) unknown.push(next);
    }
  }
  output.out("Renew a client's certificate with cairn cert renew FILE.\n");
  return unknown;
}
