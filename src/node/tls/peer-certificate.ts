// The certificates of a TLS connection's peer. Nothing else may ask Node for them: `getPeerCertificate`
// interprets what a stranger sent, and `getPeerX509Certificate` answers only once on some versions.
import { X509Certificate } from "node:crypto";
import type { Duplex } from "node:stream";
import type { DetailedPeerCertificate, TLSSocket } from "node:tls";
import { errorText } from "../../base/error-text.ts";
import type { Certificate } from "../x509/certificate.ts";
import { SENT_MAX, type Verdict, type Verifier } from "../x509/verifier.ts";

/**
 * On Node 20 and 22, `getPeerX509Certificate` never frees the intermediates. When they add up to this much,
 * the process goes on with `linkedCertificates`.
 */
const LEAKED_BYTES_MAX = 32 << 20;
/** OpenSSL's structures for a certificate, which are largest for many tiny fields. */
const heapBytesOf = ({ raw }: X509Certificate): number => 2000 + 10 * raw.length;
const TRUSTED_CHAINS_MAX = 256;

/** Undefined until a peer has sent intermediates. */
let doesNodeLeak: boolean | undefined;
let leakedBytes = 0;
/** Where Node leaks: what trusted peers sent, by their own certificate, so that its order never matters. */
const trustedChains = new Map<string, readonly X509Certificate[]>();

const verifiedPeers = new WeakMap<Duplex, Certificate>();
const commonNames = new WeakMap<Duplex, string>();

export type PeerCheck = {
  readonly usage: string;
  readonly host?: string;
  /** From `sentCertificates`, if the caller has already asked for them. */
  readonly sent?: readonly X509Certificate[] | undefined;
};

/** Verifies the peer, once, after the handshake. Never throws: any failure is a refusal. */
export function verifyPeer(socket: TLSSocket, verifier: Verifier, check: PeerCheck): Verdict {
  try {
    const { usage, host, sent = sentCertificates(socket) } = check;
    const verdict = verifier.verify(sent, { usage, host, now: Date.now() });
    if (verdict.refusal !== undefined) return verdict;
    verifiedPeers.set(socket, verdict.certificates[0]!);
    if (doesNodeLeak && sent.length > 1) trustedChains.set(sent[0]!.fingerprint256, sent);
    if (trustedChains.size > TRUSTED_CHAINS_MAX) trustedChains.delete(trustedChains.keys().next().value!);
    return verdict;
  } catch (error) {
    return { refusal: `tls: failed to verify certificate: ${errorText(error)}` };
  }
}

/** The peer's own certificate; undefined unless it has been verified. */
export function verifiedPeer(socket: Duplex): Certificate | undefined {
  return verifiedPeers.get(socket);
}

/** The common name of a verified peer: undefined without a certificate, "" without a name in it. */
export function peerCommonName(socket: Duplex): string | undefined {
  return verifiedPeers.get(socket)?.commonName ?? commonNames.get(socket);
}

/** For a socket that stands in for the connection of a verified peer. */
export function assignCommonName(socket: Duplex, name: string | undefined): void {
  if (name !== undefined) commonNames.set(socket, name);
}

/** Everything that the peer sent, its own certificate first. Call it only once for a connection. */
export function sentCertificates(socket: TLSSocket): readonly X509Certificate[] {
  const isNode = !("bun" in process.versions || "deno" in process.versions);
  if (!isNode || leakedBytes > LEAKED_BYTES_MAX) return linkedCertificates(socket);
  const sent: X509Certificate[] = [];
  for (let next = socket.getPeerX509Certificate(); next !== undefined; next = next.issuerCertificate)
    sent.push(next);
  // A Node that leaks the intermediates has taken them out of the connection.
  if (sent.length > 1) doesNodeLeak ??= socket.getPeerX509Certificate()?.issuerCertificate === undefined;
  if (doesNodeLeak) for (const intermediate of sent.slice(1)) leakedBytes += heapBytesOf(intermediate);
  return sent;
}

/** The certificates that Node links by their names. It misses some of those that are out of order. */
function linkedCertificates(socket: TLSSocket): readonly X509Certificate[] {
  const linked: DetailedPeerCertificate[] = [];
  let next = socket.getPeerCertificate(true);
  while (next?.raw !== undefined && !linked.includes(next) && linked.length <= SENT_MAX) {
    linked.push(next);
    next = next.issuerCertificate;
  }
  const before = trustedChains.get(linked[0]?.fingerprint256 ?? "") ?? [];
  const isUnchanged =
    before.length > 0 && linked.every(({ raw }) => before.some((one) => one.raw.equals(raw)));
  return isUnchanged ? before : linked.map(({ raw }) => new X509Certificate(raw));
}
