// Creates a CA and certificates for one run with our own Go program, so that openssl is not needed. They are valid for
// loopback only and are deleted with the run directory.
import { readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { peer } from "./peers/go-programs.ts";
import { mustRun } from "./process/command.ts";

export interface Certificates {
  readonly ca: string;
  readonly serverCert: string;
  readonly serverKey: string;
  readonly clientCert: string;
  readonly clientKey: string;
  /** The client certificate of a gRPC proxy, which has no common name. */
  readonly proxyCert: string;
  readonly proxyKey: string;
  /** An RSA key pair for the service account tokens of kube-apiserver. */
  readonly accountKey: string;
  readonly accountPublicKey: string;
}

/** Replaces certificate files one by one, as rotation tools do: writes a new file and renames it. */
export function replaceFiles(from: Partial<Certificates>, to: Certificates): void {
  for (const name of Object.keys(from) as (keyof Certificates)[])
    replaceFile(to[name], readFileSync(from[name]!));
}

export function replaceFile(path: string, content: string | Buffer): void {
  writeFileSync(`${path}.new`, content, { mode: 0o600 });
  renameSync(`${path}.new`, path);
}

/** With `intermediate`, the CA is signed by a root whose certificate is not included. */
export async function makeCertificates(dir: string, intermediate = false): Promise<Certificates> {
  const flags = intermediate ? ["-intermediate"] : [];
  await mustRun([await peer("certificates"), ...flags, dir]);
  return certificatesIn(dir);
}

/** Returns the usual paths in a directory, whether or not the files exist. */
export function certificatesIn(dir: string): Certificates {
  return {
    ca: join(dir, "ca.crt"),
    serverCert: join(dir, "server.crt"),
    serverKey: join(dir, "server.key"),
    clientCert: join(dir, "client.crt"),
    clientKey: join(dir, "client.key"),
    proxyCert: join(dir, "proxy.crt"),
    proxyKey: join(dir, "proxy.key"),
    accountKey: join(dir, "account.key"),
    accountPublicKey: join(dir, "account.pub"),
  };
}
