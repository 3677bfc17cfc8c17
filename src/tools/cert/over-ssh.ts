// `cairn cert renew --ssh`: the hosts send their certificates, and the operator's machine signs them. No private key
// travels. A host whose CA has no key on this machine looks for one itself.

import { hash } from "node:crypto";
import { existsSync } from "node:fs";
import { dirname } from "node:path";
import { leafInPem } from "../../node/x509/certificate.ts";
import { type Driver, withDriver } from "../fleet/driver.ts";
import type { Answer, Host } from "../fleet/host.ts";
import { roll } from "../fleet/rolling.ts";
import type { Words } from "../host/command.ts";
import { Refusal } from "../host/procedure/plan.ts";
import { clusterFolders } from "./cluster-folders.ts";
import { readCertificates } from "./files.ts";
import { nameOf } from "./report.ts";
import { checkHosts, fingerprintOf, isSignedBy, keysIn, signedAgain } from "./signing.ts";

/** A host's certificate, and the CA that is to sign it, in PEM. */
export type SigningRequest = { readonly path: string; readonly leaf: string; readonly ca: string };

export const renewCommand = withDriver(renewFleet);

export async function renewFleet(driver: Driver): Promise<void> {
  const { flags } = driver.invocation;
  const isHere = (flag: string): boolean => flags.string(flag) !== "" && existsSync(flags.string(flag));
  const places = flags.changed("ca-key")
    ? flags.strings("ca-key")
    : isHere("ca")
      ? [dirname(flags.string("ca"))]
      : clusterFolders();
  const keys = new Map(
    keysIn(places.filter((place) => existsSync(place))).map(({ key }) => [fingerprintOf(key), key]),
  );
  if (keys.size === 0) {
    if (places.length > 0)
      driver.print(`This machine has no key in ${places.join(", ")}, so each host looks for its own.`);
    return await roll(driver);
  }
  const renewal = {
    days: flags.number("days"),
    hosts: checkHosts(flags.strings("add-hosts"), "--add-hosts"),
  };
  const planning = async (host: Host): Promise<Words> => {
    const lent = [];
    for (const flag of ["ca", "old-ca"].filter(isHere)) {
      // The file may have the key too.
      const pem = readCertificates(flags.string(flag))
        .certificates.map((one) => one.pem)
        .join("\n");
      lent.push(`--${flag}=${await host.lendText(flags.string(flag), pem)}`);
    }
    return [...lent, `--driver-keys=${[...keys.keys()]}`];
  };
  const sign = (host: Host, request: SigningRequest): string => {
    const [leaf, certificate] = [leafInPem(request.leaf), leafInPem(request.ca)];
    const key = keys.get(fingerprintOf(certificate));
    // Without --ca, not even root on a host gets a signature for names that this key has not signed before.
    if (key === undefined || leaf.isCa || !(flags.changed("ca") || isSignedBy(leaf, certificate)))
      throw new Refusal(
        `${host.name} asks for a signature for ${request.path} (${nameOf(leaf)}), which is not a renewal`,
      );
    const pem = signedAgain(leaf, { certificate, key, pem: request.ca }, renewal);
    return `${hash("sha256", leaf.raw)}:${leafInPem(pem).raw.toString("base64")}`;
  };
  const applying = (host: Host, { requests = [] }: Answer<{ requests: readonly SigningRequest[] }>): Words =>
    requests.map((request) => `--signed=${sign(host, request)}`);
  await roll(driver, { planning, applying });
}
