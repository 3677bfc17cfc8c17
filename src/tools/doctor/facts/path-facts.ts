// What the probed paths say: where one ends, and what to do about that layer.
import { hostOf, portOf } from "../model/addresses.ts";
import { evidence } from "../model/evidence.ts";
import type { Evidence } from "../model/finding.ts";
import type { MemberView, Observation, PathFailure, PathView } from "../model/observation.ts";
import { nameOf } from "./cluster-facts.ts";
import { lossTo } from "./network-facts.ts";

export type FailedPath = PathView & { readonly failure: PathFailure };

export const NO_PATHS = "this path was not tried: run the doctor on a member's machine";

export function pathsOf({ paths = [] }: Observation, kind: PathView["kind"]): PathView[] {
  return paths.filter((path) => path.kind === kind);
}

/** A timeout on an open connection is not a fault of the path: the member is busy, or hangs. */
export function isBlocked(path: PathView): path is FailedPath {
  const { failure } = path;
  return failure !== undefined && (failure.isSilent !== true || ["name", "route"].includes(failure.layer));
}

/** On a network that loses packets, one unanswered attempt does not show that a path is blocked. */
export function blockedPaths(observation: Observation, paths: readonly PathView[]): FailedPath[] {
  const isLossy = (name: string): boolean =>
    observation.members.some((member) => nameOf(member) === name && lossTo(observation, member) > 0);
  return paths.filter(isBlocked).filter(({ to, failure }) => failure.isSilent !== true || !isLossy(to));
}

export function isCertificateFault({ failure }: FailedPath): boolean {
  return failure.refusedBy !== undefined || failure.layer === "files";
}

export function answers({ members }: Observation, name: string): boolean {
  return members.some((member) => member.reachable && nameOf(member) === name);
}

/** The kernel did not send the packet: a missing route, a blackhole, or a rule for outgoing packets. */
export function endsHere({ layer, error }: PathFailure): boolean {
  return layer === "route" && /ENETUNREACH|EINVAL|EPERM|EACCES/.test(error);
}

export function pathEvidence({ from, url, failure }: PathView): Evidence {
  return evidence(
    `from ${from} to ${url}`,
    failure === undefined ? "responds" : `fails at ${failure.layer}: ${failure.error}`,
  );
}

/** The blocked peer paths between these members. */
export function peerEvidence(observation: Observation, members: readonly MemberView[]): Evidence[] {
  const names = members.map(nameOf);
  return blockedPaths(observation, pathsOf(observation, "peer"))
    .filter(({ from, to }) => names.includes(from) && names.includes(to))
    .map(pathEvidence);
}

export function pathReason(path: PathView): string {
  return describe(path)[0];
}

export function pathAdvice(path: PathView): string {
  return describe(path)[1];
}

function describe({ kind, from, to, url, certificate, failure }: PathView): [reason: string, advice: string] {
  const [host, port] = [hostOf(url), portOf(url)];
  const prefix = kind === "peer" ? "--peer-" : "--";
  const listen = kind === "peer" ? "--listen-peer-urls" : "--listen-client-urls";
  if (failure?.refusedBy === "caller") {
    const flag = { client: "--cacert", peer: "--peer-trusted-ca-file", apiserver: "--etcd-cafile" }[kind];
    return [
      `it does not trust the certificate there (${failure.error})`,
      `check that ${flag} of ${from} names the CA of ${to}; if it does, give ${to} a valid certificate for ${host}`,
    ];
  }
  if (failure?.refusedBy === "member")
    return certificate === undefined
      ? [
          "a certificate is required",
          `give ${from} a certificate and its key${kind === "client" ? " with --cert and --key" : ""}`,
        ]
      : [
          `its certificate ${certificate.from} is refused`,
          `read in the log of ${to} why it rejects ${certificate.from}: the certificate must be valid for client authentication${kind === "peer" ? " and for the address that it comes from" : ""}, be signed by ${prefix}trusted-ca-file, and pass ${kind === "peer" ? "--peer" : "--client"}-crl-file, which must be intact`,
        ];
  switch (failure?.layer) {
    case "files":
      return [
        "its certificate and key cannot be used",
        `give ${from} an intact certificate and the key that belongs to it`,
      ];
    case "name":
      return [`the name ${host} is not resolved`, `repair DNS, or write ${host} into /etc/hosts`];
    case "route":
      return endsHere(failure)
        ? [
            `a route or the firewall of this machine blocks ${host}`,
            `correct this machine's route to ${host} (\`ip route get\`) and its rules for outgoing packets`,
          ]
        : [
            `the network or a firewall drops packets to port ${port}`,
            `check the route to ${host}, and whether a firewall on the path blocks port ${port}`,
          ];
    case "port":
      return [
        `port ${port} of ${host} refuses connections`,
        `if ${url} is the right address, add it to ${listen} of ${to} and restart that member; if it is already there, check whether a firewall rejects it`,
      ];
    default:
      if (failure?.isSilent === true)
        return ["the port is open, but silent", "read the member's log: it hangs, or is still starting"];
      return url.startsWith("https:")
        ? [
            "no etcd answers there with TLS",
            `compare the scheme and port of ${url} with the member's ${listen}`,
          ]
        : ["no etcd answers there without TLS", "use https:// with certificates, or another port"];
  }
}
