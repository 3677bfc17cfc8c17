// `cairn cert renew`: signs certificates again for their existing keys. It prepares all of them before it replaces the
// first, so a missing CA key changes nothing.

import { dirname } from "node:path";
import { printableLine } from "../../base/printable.ts";
import type { Invocation } from "../../cli/command.ts";
import { Exit, fail } from "../../cli/exit.ts";
import type { Next } from "../host/procedure/plan.ts";
import type { Recording } from "../host/procedure/result.ts";
import { type CertificateFile, certificatesIn, readCertificates, realPath } from "./files.ts";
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
import { type Change, commandOn, dateOf, givenFlags, nameOf, runChanges } from "./report.ts";
import {
  checkHosts,
  DAY_MILLIS,
  HOUR_MILLIS,
  isSignedBy,
  missingHosts,
  renewed,
  type Signer,
  signerOf,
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
  await runChanges(invocation, changes, nodeOf(member), () =>
    member === undefined ? [] : nextMember(invocation, member),
  );
}

function isCaFile({ certificates }: CertificateFile): boolean {
  return certificates[0]!.isCa === true;
}

function changeOf(
  { args, flags, output }: Invocation,
  file: CertificateFile,
  member?: LocalMember,
): Change | undefined {
  if (isCaFile(file)) fail(Exit.Error, `${file.path} is a CA: replace it with cairn cert rotate-ca`);
  const leaf = file.certificates[0]!;
  const hosts = missingHosts(leaf, checkHosts(flags.strings("add-hosts"), "--add-hosts"));
  const caFile = flags.string("ca") === "" ? issuerFile(file, member) : readCertificates(flags.string("ca"));
  const signer = signerOf(caFile, flags.strings("ca-key"));
  const ca = signer.certificate;
  const isSameCa = isSignedBy(leaf, ca);
  if (!isSameCa && member !== undefined) requireTrusted(member, file, signer);
  const anchors = (): CertificateFile[] => {
    if (flags.string("old-ca") !== "") return [readCertificates(flags.string("old-ca"))];
    if (member !== undefined) return caFilesOf(member, file.path);
    const near = [file, caFile].flatMap(({ path }) => certificatesIn(dirname(path)));
    return args.map(realPath).includes(file.path) ? [file, ...near] : near;
  };
  const { text, notAfter } = renewed(file, signer, anchors, { days: flags.number("days"), hosts });
  if (notAfter === ca.notAfter)
    output.out(
      printableLine(
        `The CA ${nameOf(ca)} expires on ${dateOf(notAfter)}, which limits ${file.path}. See cairn cert rotate-ca --help.`,
      ),
    );
  // A repeated command skips the files that it has just renewed.
  if (isSameCa && hosts.length === 0 && notAfter < leaf.notAfter + HOUR_MILLIS) {
    output.out(
      printableLine(
        `${file.path} is already valid until ${dateOf(leaf.notAfter)}. For a longer validity, use --days.`,
      ),
    );
    return undefined;
  }
  const added = hosts.length === 0 ? "" : `, and add ${hosts.join(", ")}`;
  const summary = `sign it with ${nameOf(ca)}, valid until ${dateOf(notAfter)} instead of ${dateOf(leaf.notAfter)}${added}.`;
  return { file, text, summary };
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
function requireTrusted(member: LocalMember, { path }: CertificateFile, { certificate: ca }: Signer): void {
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
