// TLS of the gRPC proxy, on both sides: towards the cluster as a client, and towards its own clients.
import { readFileSync } from "node:fs";
import { join } from "node:path";
import type { FlagSet } from "../../cli/flag-set.ts";
import type { TlsOptions } from "../../client/transport/secure-context.ts";
import { opensslCiphers } from "../../config/cipher-suites.ts";
import { goFileError } from "../../node/go-file-error.ts";
import { TlsContext } from "../../node/tls/context.ts";
import { selfSignedCertificate } from "../../node/tls/self-signed.ts";
import { leafInPem } from "../../node/x509/certificate.ts";
import type { Logger } from "../../ports/logger.ts";

function read(path: string): Buffer {
  try {
    return readFileSync(path);
  } catch (error) {
    throw new Error(`open ${path}: ${goFileError(error)}`, { cause: error });
  }
}

/**
 * Returns the TLS options for connections to the cluster, or undefined if TLS is not used. Throws if the certificate
 * has a common name, because with authentication the cluster would treat every client of the proxy as that user.
 */
export function clusterTls(flags: FlagSet, logger: Logger): TlsOptions | undefined {
  const [ca, cert, key] = [flags.string("cacert"), flags.string("cert"), flags.string("key")];
  const insecureSkipVerify = flags.bool("insecure-skip-tls-verify");
  if (ca === "" && cert === "" && key === "" && !insecureSkipVerify) return undefined;
  if ((cert === "") !== (key === ""))
    throw new Error(`KeyFile and CertFile must both be present[key: ${key}, cert: ${cert}]`);
  if (insecureSkipVerify) {
    logger.warn(
      "--insecure-skip-tls-verify was given, this grpc proxy process skips authentication of etcd server TLS certificates. This option should be enabled only for testing purposes.",
    );
  }
  const trust = { insecureSkipVerify, ...(ca === "" ? {} : { ca: read(ca), caFile: ca }) };
  if (cert === "") return trust;
  const problemOf = (pem: Buffer): string | undefined => {
    const name = leafInPem(pem).commonName;
    return name === "" ? undefined : `cert has non empty Common Name (${name}): ${cert}`;
  };
  const checkRenewed = (pem: Buffer): void => {
    const error = problemOf(pem);
    if (error === undefined) return;
    logger.warn("failed to reload TLS files; keeping the current files", { error });
    throw new Error(error);
  };
  const own = read(cert);
  const problem = problemOf(own);
  if (problem !== undefined) throw new Error(problem);
  return { ...trust, cert: own, key: read(key), certFile: cert, keyFile: key, checkRenewed };
}

export type ListenTls = {
  readonly context: TlsContext;
  /** The options with which the proxy connects to its own port for health checks. */
  readonly client: TlsOptions;
};

/** Returns the TLS settings for the proxy's listener, or undefined if TLS is not used. */
export async function listenTls(flags: FlagSet, logger: Logger): Promise<ListenTls | undefined> {
  const given = {
    certFile: flags.string("cert-file"),
    keyFile: flags.string("key-file"),
    trustedCaFile: flags.string("trusted-ca-file"),
  };
  const isGiven = Object.values(given).some((path) => path !== "");
  if (!isGiven && !flags.bool("auto-tls")) return undefined;
  const files = isGiven ? given : { ...(await generated(flags, logger)), trustedCaFile: "" };
  const context = new TlsContext(
    {
      ...files,
      clientCertAuth: false,
      crlFile: flags.string("client-crl-file"),
      allowedCommonNames: [],
      allowedHostnames: [],
      ciphers: opensslCiphers(flags.strings("listen-cipher-suites")),
      minVersion: flags.string("tls-min-version") === "TLS1.3" ? "TLSv1.3" : "TLSv1.2",
      maxVersion: flags.string("tls-max-version") === "TLS1.2" ? "TLSv1.2" : undefined,
    },
    logger,
  );
  const { certFile, keyFile } = files;
  const identity = { cert: read(certFile), key: read(keyFile), certFile, keyFile };
  // The health check only tests that the proxy's own port responds. It skips certificate verification, because the
  // certificate may not list that address.
  return { context, client: { ...identity, insecureSkipVerify: true } };
}

function generated(flags: FlagSet, logger: Logger): ReturnType<typeof selfSignedCertificate> {
  return selfSignedCertificate({
    directory: join(flags.string("data-dir"), "fixtures", "proxy"),
    hosts: [flags.string("listen-addr")],
    validityYears: flags.number("self-signed-cert-validity"),
    clientUsage: false,
    logger,
  });
}
