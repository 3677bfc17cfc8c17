// `cairn cert list`: prints certificates from files or servers. It changes nothing, and never reads a key.

import { X509Certificate } from "node:crypto";
import { printable } from "../../base/printable.ts";
import { Exit, fail } from "../../cli/exit.ts";
import type { Certificate } from "../../node/x509/certificate.ts";
import { nameText } from "../../node/x509/names.ts";
import { CLIENT_USAGE, SERVER_USAGE } from "../../node/x509/verifier.ts";
import type { Recording } from "../host/procedure/result.ts";
import { certificatesIn, readCertificates } from "./files.ts";
import { leafPaths, localMember, procedureOf, trustedPaths } from "./local-member.ts";
import { servedCertificate } from "./members.ts";
import { dateOf, nameOf } from "./report.ts";
import { DAY_MILLIS } from "./signing.ts";

type Source = { readonly path: string; readonly certificates: readonly Certificate[] };

export async function list(invocation: Recording): Promise<void> {
  const { args, flags, output, record } = invocation;
  const directory = flags.string("dir");
  const member = args.length === 0 && directory === "" ? await localMember(invocation, "list") : undefined;
  const places = member === undefined ? args : [...leafPaths(member), ...trustedPaths(member)];
  const sources = [...(await Promise.all(places.map(read))), ...(directory ? certificatesIn(directory) : [])];
  if (sources.length === 0 && member === undefined) fail(Exit.Error, `${directory} contains no certificate`);
  const listed = sources.flatMap(({ path, certificates }) => certificates.map((one) => described(path, one)));
  record({ certificates: listed });
  const rows = [["SOURCE", "NAME", "USAGE", "ISSUER", "EXPIRES", "HOSTS"], ...listed.map(cellsOf)];
  const widths = rows[0]!.map((_, column) => Math.max(...rows.map((row) => row[column]!.length)));
  for (const row of rows)
    output.out(
      `${row
        .map((cell, i) => cell.padEnd(widths[i]!))
        .join("  ")
        .trimEnd()}\n`,
    );
  if (member?.manager !== undefined) output.out(`\n${procedureOf(member.manager, "renew")}`);
}

async function read(path: string): Promise<Source> {
  if (!path.startsWith("https://") || !URL.canParse(path)) return readCertificates(path);
  const served = await servedCertificate(path);
  if (typeof served === "string") fail(Exit.Error, `cannot read the certificate of ${path}: ${served}`);
  return { path, certificates: [served] };
}

function described(source: string, certificate: Certificate) {
  const { isCa, extendedUsages, notAfter, names = [], raw } = certificate;
  const usages = Object.entries({ server: SERVER_USAGE, client: CLIENT_USAGE })
    .filter(([, usage]) => extendedUsages.length === 0 || extendedUsages.includes(usage))
    .map(([name]) => name);
  const issuer = new X509Certificate(raw).issuer ?? "";
  return {
    source,
    name: nameOf(certificate),
    usages: isCa === true ? ["CA"] : usages,
    issuer: /^CN=(.*)$/m.exec(issuer)?.[1] ?? issuer.replaceAll("\n", ","),
    expires: new Date(notAfter).toISOString(),
    hosts: names.map(nameText),
  };
}

function cellsOf({ source, name, usages, issuer, expires, hosts }: ReturnType<typeof described>): string[] {
  const notAfter = Date.parse(expires);
  const days = Math.floor((notAfter - Date.now()) / DAY_MILLIS);
  const expiry = `${dateOf(notAfter)} (${days < 0 ? "EXPIRED" : `${days} days`})`;
  return [source, name, usages.join(","), issuer, expiry, hosts.join(",")].map(printable);
}
