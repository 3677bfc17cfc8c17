// Converts the configuration into what listeners need: socket addresses, and TLS options for clients and
// peers. Generates the certificates of --auto-tls and --peer-auto-tls.

import { join } from "node:path";
import { canonicalIp, canonicalUrl } from "../base/ip-address.ts";
import { requestTimeoutMillis } from "../member/options.ts";
import type { ListenAddress } from "../node/listener/listener.ts";
import { type EndpointUrl, isSecure, isUnix, urlAddress, urlTexts } from "../node/net/urls.ts";
import { TlsContext, type TlsOptions } from "../node/tls/context.ts";
import { selfSignedCertificate } from "../node/tls/self-signed.ts";
import type { Logger } from "../ports/logger.ts";
import { opensslCiphers } from "./cipher-suites.ts";
import type { Config, TlsConfig, TlsVersion } from "./config.ts";
import { memberLocalAddress } from "./local-address.ts";

/** `reusePort` is the value of --socket-reuse-port. */
export function listenAddress(url: EndpointUrl, reusePort = false): ListenAddress {
  if (isUnix(url)) return { kind: "unix", path: urlAddress(url) };
  const host = canonicalIp(url.hostname) ?? url.hostname;
  return { kind: "tcp", host, port: Number(url.port), ...(reusePort ? { reusePort } : {}) };
}

/** One socket to listen on. With both `secure` and `plain` it accepts TLS and plain connections. */
export type ListenTarget = {
  readonly address: ListenAddress;
  readonly secure: boolean;
  readonly plain: boolean;
};

/**
 * Groups URLs by address, keeping their order. As in etcd, URLs with the same address share one socket, so http and
 * https can use one port.
 */
export function listenTargets(urls: readonly EndpointUrl[], reusePort = false): ListenTarget[] {
  const targets = new Map<string, ListenTarget>();
  for (const url of urls) {
    const key = isUnix(url) ? urlAddress(url) : canonicalUrl(`http://${url.host}`);
    const { secure, plain } = targets.get(key) ?? { secure: false, plain: false };
    const isTls = isSecure(url);
    const address = listenAddress(url, reusePort);
    targets.set(key, { address, secure: secure || isTls, plain: plain || !isTls });
  }
  return [...targets.values()];
}

/**
 * Returns undefined if no client or metrics URL is https. Rejects if the TLS files cannot be used; the server
 * must then not start.
 */
export async function clientTlsContext(config: Config, logger: Logger): Promise<TlsContext | undefined> {
  const clientUrls = [...config.listenClientUrls, ...config.listenClientHttpUrls];
  if (![...clientUrls, ...config.listenMetricsUrls].some(isSecure)) return undefined;
  const given = config.clientTls.certFile !== "" || config.clientTls.keyFile !== "";
  if (config.clientTls.autoTls && given) logger.warn("ignoring client auto TLS since certs given");
  if (given || !config.clientTls.autoTls) return new TlsContext(tlsOptions(config, config.clientTls), logger);
  const files = await selfSignedCertificate({
    directory: join(config.dataDir, "fixtures", "client"),
    hosts: clientUrls.map((url) => url.host),
    validityYears: config.selfSignedCertValidityYears,
    clientUsage: false,
    logger,
  });
  return new TlsContext(tlsOptions(config, { ...config.clientTls, ...files }), logger);
}

/** The options of the peer network that come from the configuration. */
export type PeerTlsOptions = TlsOptions & {
  /** Certificate for outgoing connections, if different from certFile and keyFile. Empty if not set. */
  readonly clientCertFile: string;
  readonly clientKeyFile: string;
  readonly skipClientSanVerification: boolean;
  /** --peer-auto-tls: self-signed certificates, which cannot be verified. */
  readonly selfSigned: boolean;
};

/** Where a member listens for its peers, and how it dials them. */
export type PeerAddressing = {
  /** --listen-peer-urls. */
  readonly listen: readonly { readonly address: ListenAddress; readonly secure: boolean }[];
  /** --initial-advertise-peer-urls: sent to members that do not know us yet. */
  readonly peerUrls: readonly string[];
  /**
   * If all TLS options are empty, the member serves plain HTTP, and dials https members only if a public CA signed
   * their certificates.
   */
  readonly tls: PeerTlsOptions;
  /** Local address of outgoing connections. If undefined, the system chooses it. */
  readonly localAddress?: string | undefined;
  /** etcd's value: the election timeout plus one second. */
  readonly dialTimeoutMillis: number;
};

export type PeerSettings = PeerAddressing & {
  readonly timings: {
    readonly readTimeoutMillis: number;
    readonly writeTimeoutMillis: number;
    readonly proposalLifetimeMillis: number;
  };
};

/** etcd's peerDialTimeout is the election timeout plus this. */
const PEER_DIAL_EXTRA_MILLIS = 1000;

/** Rejects if the certificate of --peer-auto-tls cannot be generated. */
export async function peerSettings(config: Config, logger: Logger): Promise<PeerSettings> {
  return {
    listen: config.listenPeerUrls.map((url) => ({
      // With SO_REUSEPORT, two replicas would share the default port instead of noticing that it is taken.
      address: listenAddress(url, config.socketReusePort && !config.mayChoosePeerPort),
      secure: isSecure(url),
    })),
    peerUrls: urlTexts(config.advertisePeerUrls),
    tls: await peerTls(config, logger),
    localAddress: localAddress(config, logger),
    dialTimeoutMillis: PEER_DIAL_EXTRA_MILLIS + config.member.electionMillis,
    timings: {
      readTimeoutMillis: config.raftReadTimeoutMillis,
      writeTimeoutMillis: Math.max(config.raftWriteTimeoutMillis, 2 * config.member.electionMillis),
      proposalLifetimeMillis: requestTimeoutMillis(config.member),
    },
  };
}

function localAddress(config: Config, logger: Logger): string | undefined {
  if (!config.featureGates.enabled("SetMemberLocalAddr")) return undefined;
  const fields = { "advertise-peer-urls": urlTexts(config.advertisePeerUrls) };
  logger.info("searching for a suitable member local address in AdvertisePeerURLs", fields);
  const address = memberLocalAddress(config);
  if (address !== undefined) logger.info("setting member local address", { LocalAddr: address });
  else logger.warn("unable to set a member local address due to lack of suitable local addresses", fields);
  return address;
}

async function peerTls(config: Config, logger: Logger): Promise<PeerTlsOptions> {
  const given = config.peerTls;
  const { clientCertFile, clientKeyFile, skipClientSanVerification } = given;
  const asGiven = { clientCertFile, clientKeyFile, skipClientSanVerification, selfSigned: false };
  if (!given.autoTls) return { ...tlsOptions(config, given), ...asGiven };
  if (given.certFile !== "" || given.keyFile !== "") {
    logger.warn("ignoring peer auto TLS since certs given");
    return { ...tlsOptions(config, given), ...asGiven };
  }
  const files = await selfSignedCertificate({
    directory: join(config.dataDir, "fixtures", "peer"),
    hosts: config.listenPeerUrls.map((url) => url.host),
    validityYears: config.selfSignedCertValidityYears,
    clientUsage: true,
    logger,
  });
  // As in etcd, the generated certificate replaces all given files, so peer certificates are not verified.
  return {
    ...tlsOptions(config, { ...given, ...files, trustedCaFile: "", clientCertAuth: false, crlFile: "" }),
    allowedCommonNames: [],
    allowedHostnames: [],
    clientCertFile: "",
    clientKeyFile: "",
    skipClientSanVerification,
    selfSigned: true,
  };
}

export function tlsOptions(config: Config, tls: TlsConfig): TlsOptions {
  return {
    certFile: tls.certFile,
    keyFile: tls.keyFile,
    trustedCaFile: tls.trustedCaFile,
    clientCertAuth: tls.clientCertAuth,
    crlFile: tls.crlFile,
    allowedCommonNames: tls.allowedCommonNames,
    allowedHostnames: tls.allowedHostnames,
    ciphers: opensslCiphers(config.cipherSuites),
    minVersion: nodeVersion(config.tlsVersionMin),
    maxVersion: nodeVersion(config.tlsVersionMax),
  };
}

function nodeVersion(version: TlsVersion | undefined): "TLSv1.2" | "TLSv1.3" | undefined {
  switch (version) {
    case "TLS1.2":
      return "TLSv1.2";
    case "TLS1.3":
      return "TLSv1.3";
    case undefined:
      return undefined;
  }
}
