// The CA of one installation. openssl issues its certificates, so that they owe nothing to `cairn cert`.
import { chmodSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { createSecureContext, type SecureContext } from "node:tls";
import { mustRun } from "../../process/command.ts";

export type Pair = readonly [certificate: string, key: string];

export type Authority = {
  readonly ca: Pair;
  readonly client: Pair;
  /** For the judge's connections. */
  readonly context: SecureContext;
  issue(host: string, address: string): Promise<Pair>;
};

/** All pairs are paths in `directory`. */
export async function createAuthority(directory: string): Promise<Authority> {
  const create = async (name: string, ...more: readonly string[]): Promise<Pair> => {
    const [certificate, key] = [join(directory, `${name}.crt`), join(directory, `${name}.key`)];
    await mustRun([
      ..."openssl req -x509 -config /dev/null -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 365".split(
        " ",
      ),
      ...["-subj", `/CN=${name}`, "-out", certificate, "-keyout", key, ...more],
    ]);
    return [certificate, key];
  };
  const ca = await create(
    "ca",
    "-addext",
    "basicConstraints=critical,CA:TRUE",
    "-addext",
    "keyUsage=keyCertSign",
  );
  const signed = (usage: string): string[] => [
    "-CA",
    ca[0],
    "-CAkey",
    ca[1],
    "-addext",
    `extendedKeyUsage=${usage}`,
  ];
  const client = await create("client", ...signed("clientAuth"));
  // An operator without sudo uses this key too.
  chmodSync(client[1], 0o644);
  const [trusted, cert, key] = [ca[0], ...client].map((path) => readFileSync(path));
  return {
    ca,
    client,
    context: createSecureContext({ ca: trusted, cert, key }),
    issue(host, address) {
      const names = `subjectAltName=DNS:${host},DNS:localhost,IP:${address},IP:127.0.0.1`;
      return create(host, ...signed("serverAuth,clientAuth"), "-addext", names);
    },
  };
}
