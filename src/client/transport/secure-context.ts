// The TLS context of a client, with the given CA certificates or else the system's. The context is created on
// demand, because reading the system's certificates is slow. Connections without TLS must not request it.
// It follows renewed files, because a client may outlive its certificate, but never a renewal that is half written.

import { isIP } from "node:net";
import type { Duplex } from "node:stream";
import { connect, createSecureContext, type SecureContext, type TLSSocket } from "node:tls";
import { lookupFor } from "../../node/dns/connect.ts";
import { readRegularFile } from "../../node/read-text.ts";
import { keyPairProblem } from "../../node/tls/key-pair.ts";
import { sentCertificates, verifyPeer } from "../../node/tls/peer-certificate.ts";
import { certificatesInPem } from "../../node/x509/certificate.ts";
import { plainPem, requireWholePem } from "../../node/x509/pem.ts";
import { systemCas } from "../../node/x509/system-cas.ts";
import { SERVER_USAGE, Verifier } from "../../node/x509/verifier.ts";

const HTTPS_PORT = 443;

/**
 * Certificates and keys are PEM texts or files. A file is read again for each connection. While it is unusable, its last
 * usable content applies, or else the text.
 */
export type TlsOptions = {
  readonly ca?: string | Buffer;
  readonly cert?: string | Buffer;
  readonly key?: string | Buffer;
  readonly caFile?: string;
  readonly certFile?: string;
  readonly keyFile?: string;
  /** The name that the server's certificate must contain, instead of the endpoint's host. */
  readonly serverName?: string;
  readonly insecureSkipVerify?: boolean;
  /**
   * Throws if a renewed certificate must not be used.
   * @internal
   */
  readonly checkRenewed?: (cert: Buffer) => void;
  /**
   * Selects the trusted certificates of a renewed CA file.
   * @internal
   */
  readonly selectCas?: (bundle: Buffer) => string;
};

export type ClientTls = {
  /**
   * For tls.connect with `rejectUnauthorized: false`: `refusal` verifies the certificate instead of OpenSSL.
   */
  readonly context: SecureContext;
  /**
   * Returns the reason why the server is not trusted as `host`, or undefined if it is. Call it after the
   * handshake.
   */
  refusal(socket: TLSSocket, host: string, sent?: readonly Buffer[]): string | undefined;
};

/** Call the returned function for each connection. It throws if the certificates or the key cannot be used. */
export function secureContextOf(tls: TlsOptions = {}): () => ClientTls {
  let created: (ClientTls & { readonly from: TlsOptions }) | undefined;
  return () => {
    const from = currentTls(tls);
    if (created?.from === from) return created;
    const { ca, insecureSkipVerify } = from;
    created = {
      from,
      context: contextWith(from),
      refusal: insecureSkipVerify === true ? () => undefined : certificateCheck(ca),
    };
    return created;
  };
}

function contextWith({ cert, key }: TlsOptions): SecureContext {
  // A text without a block goes to OpenSSL as it is, which refuses it.
  const plain = (pem: TlsOptions["cert"]): TlsOptions["cert"] => (pem && plainPem(pem)) || pem;
  return createSecureContext({ minVersion: "TLSv1.2", ca: [], cert: plain(cert), key: plain(key) });
}

/** The number of a process or descriptor may later belong to another, so such a path is read only once. */
const TRANSIENT_PATH = /^\/(proc|dev\/fd|dev\/stdin)(\/|$)/;

/** Shared by all clients with the same options, so that one that is created during a renewal has the last good pair. */
const lastUsable = new WeakMap<TlsOptions, TlsOptions>();

/**
 * Returns the options with the current texts; the same object for as long as nothing has changed. Throws if a file has
 * never been usable.
 */
export function currentTls(given: TlsOptions): TlsOptions {
  let tls = lastUsable.get(given) ?? given;
  try {
    if (tls.certFile || tls.keyFile) tls = withCurrentPair(tls);
  } catch (error) {
    if (tls.cert === undefined || tls.key === undefined) throw error;
  }
  try {
    if (tls.caFile) tls = withCurrentCas(tls);
  } catch (error) {
    if (tls.ca === undefined) throw error;
  }
  lastUsable.set(given, tls);
  return tls;
}

function withCurrentPair(tls: TlsOptions): TlsOptions {
  const [cert, key] = [read(tls.certFile, tls.cert), read(tls.keyFile, tls.key)];
  if (isSame(cert, tls.cert) && isSame(key, tls.key)) return tls;
  const problem = keyPairProblem(cert, key);
  if (problem !== undefined) throw new Error(problem.replace(/^tls: /, ""));
  contextWith({ cert, key });
  tls.checkRenewed?.(cert);
  return { ...tls, cert, key };
}

function withCurrentCas(tls: TlsOptions): TlsOptions {
  const bundle = read(tls.caFile, tls.ca);
  const ca = Buffer.from(tls.selectCas?.(bundle) ?? bundle);
  if (isSame(ca, tls.ca)) return tls;
  if (certificatesInPem(ca).length === 0) throw new Error(`${tls.caFile} contains no certificate`);
  return { ...tls, ca };
}

function read(path: string | undefined, known: string | Buffer | undefined): Buffer {
  if (!path || (known !== undefined && TRANSIENT_PATH.test(path))) return Buffer.from(known ?? "");
  const { bytes } = readRegularFile(path);
  requireWholePem(bytes, path);
  return bytes;
}

function isSame(bytes: Buffer, known: string | Buffer | undefined): boolean {
  return known !== undefined && bytes.equals(Buffer.from(known));
}

/**
 * Caches the last parsed CA certificates: parsing is slow, and tools create one client per endpoint with the same CA.
 */
let latest: { readonly pem: string; readonly verifier: Verifier } | undefined;

function verifierOf(pem: string): Verifier {
  if (latest?.pem !== pem) latest = { pem, verifier: new Verifier(certificatesInPem(pem)) };
  return latest.verifier;
}

function certificateCheck(ca: string | Buffer | undefined): ClientTls["refusal"] {
  let verifier = ca === undefined ? undefined : verifierOf(ca.toString("latin1"));
  return (socket, host, sent) => {
    verifier ??= systemCas();
    return verifyPeer(socket, verifier, { usage: SERVER_USAGE, host, sent }).refusal;
  };
}

/**
 * Connects to an https URL. The socket fails with an error if the server is not trusted. `onCertificate` sees
 * the server's certificate before it is verified.
 */
export function connectSecurely(
  { hostname, port }: URL,
  tls: TlsOptions = {},
  onCertificate?: (raw: Buffer) => void,
): TLSSocket {
  const where = { host: hostname.replace(/^\[|\]$/g, ""), port: Number(port || HTTPS_PORT) };
  return connectVerified(where, secureContextOf(tls)(), tls.serverName, onCertificate);
}

/**
 * Like `connectSecurely`, with a context that many connections share. An untrusted server causes the error
 * ERR_TLS_CERT_REFUSED.
 */
export function connectVerified(
  where: { readonly host: string; readonly port: number; readonly socket?: Duplex },
  { context, refusal }: ClientTls,
  name = where.host,
  onCertificate?: (raw: Buffer) => void,
): TLSSocket {
  const servername = isIP(name) === 0 ? name : "";
  const options = { lookup: lookupFor(() => socket), ...where, servername, secureContext: context };
  const socket: TLSSocket = connect({ ...options, rejectUnauthorized: false }, () => {
    const sent = onCertificate && sentCertificates(socket);
    if (sent?.[0] !== undefined) onCertificate?.(sent[0]);
    const problem = refusal(socket, name, sent);
    if (problem !== undefined)
      socket.destroy(Object.assign(new Error(problem), { code: "ERR_TLS_CERT_REFUSED" }));
  });
  return socket;
}
