// Finds out how far each running member has come in the rotation of a CA. It makes TLS connections and does not ask
// for files, because a member may not have loaded what is in them. A member that cannot be reached never counts as done.
import { generateKeyPairSync } from "node:crypto";
import type { TlsOptions } from "../../client/transport/secure-context.ts";
import { renewCertificate } from "../../node/x509/issue.ts";
import { CLIENT_USAGE } from "../../node/x509/verifier.ts";
import { probePath } from "../host/path-probe.ts";
import { keptCopies, readCertificates, readFile } from "./files.ts";
import type { LocalMember, Port } from "./local-member.ts";
import { type ClusterMember, TIMEOUT_MILLIS } from "./members.ts";
import { isSignedBy, type Signer, validityOf } from "./signing.ts";

export type Phase = "trust" | "reissue" | "drop";

export type Rotation = {
  readonly local: LocalMember;
  readonly ports: readonly Port[];
  readonly signer: Signer;
};

/** A member that has not completed a phase. `isDown` means that its state is unknown. */
export type Laggard = { readonly name: string; readonly reason: string; readonly isDown: boolean };

/** Returns undefined if the phase cannot be checked from this host. */
export async function laggards(
  rotation: Rotation,
  phase: Phase,
  members: readonly ClusterMember[],
): Promise<Laggard[] | undefined> {
  const probes: Promise<Laggard | undefined>[] = [];
  for (const port of rotation.ports) {
    if (phase === "drop" && rotation.local[port].trusted === undefined) continue;
    const pair = phase === "drop" ? oldPair(rotation, port) : trialPair(rotation, port);
    if (pair === undefined) return undefined;
    const tls = {
      ...pair,
      ...(phase === "reissue" ? { ca: rotation.signer.pem } : { insecureSkipVerify: true }),
    };
    for (const member of members)
      for (const url of member[port]) probes.push(probe(phase, { name: member.name, url, port }, tls));
  }
  const found = (await Promise.all(probes)).flatMap((one) => one ?? []);
  return members.flatMap(({ name }) => found.find((one) => one.name === name) ?? []);
}

async function probe(
  phase: Phase,
  { name, url, port }: { readonly name: string; readonly url: string; readonly port: Port },
  tls: TlsOptions,
): Promise<Laggard | undefined> {
  const failure = await probePath(url, port, tls, TIMEOUT_MILLIS);
  const behind = (text: string): Laggard => ({ name, reason: `${name} ${text} at ${url}`, isDown: false });
  if (failure === undefined) return phase === "drop" ? behind("still accepts the old CA") : undefined;
  if (failure.refusedBy === undefined)
    return { name, reason: `${name} does not respond at ${url}: ${failure.error}`, isDown: true };
  if (phase === "drop") return undefined;
  return behind(
    failure.refusedBy === "member"
      ? "does not accept the new CA"
      : `does not serve a valid certificate of the new CA (${failure.error})`,
  );
}

/**
 * A certificate of the new CA that exists only in memory. It has the names of the member's own, so that it passes the
 * checks of a peer's address and common name.
 */
function trialPair({ local, signer }: Rotation, port: Port): TlsOptions {
  const { privateKey: key } = generateKeyPairSync("ec", { namedCurve: "P-256" });
  const { raw } = readCertificates(local[port].pairs[0]!.cert).certificates[0]!;
  const validity = validityOf(1, signer.certificate);
  const cert = renewCertificate(raw, { ...validity, issuer: signer, key, extendedUsages: [CLIENT_USAGE] });
  return { cert, key: key.export({ format: "pem", type: "pkcs8" }) };
}

/** The member's certificate from before the reissue, if only its CA can be a reason to reject it. */
function oldPair({ local, signer }: Rotation, port: Port): TlsOptions | undefined {
  const { cert, key } = local[port].pairs[0]!;
  const current = readCertificates(cert).certificates[0]!;
  const [previous] = keptCopies(cert)
    .map(({ text, certificates }) => ({ text, ...certificates[0]! }))
    .filter((one) => !isSignedBy(one, signer.certificate) && one.publicKey.raw.equals(current.publicKey.raw))
    .sort((a, b) => b.notBefore - a.notBefore);
  if (previous === undefined || previous.notAfter <= Date.now()) return undefined;
  const { extendedUsages: usages, text } = previous;
  return usages.length === 0 || usages.includes(CLIENT_USAGE)
    ? { cert: text, key: readFile(key).bytes }
    : undefined;
}
