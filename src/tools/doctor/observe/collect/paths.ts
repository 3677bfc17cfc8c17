// Tries every path that must work from this machine, each with the certificate of the program that uses it: to the
// client and peer URLs of all members, and from the API server to etcd. Keys are used, but never kept.

import { errorText } from "../../../../base/error-text.ts";
import type { TlsOptions } from "../../../../client/transport/secure-context.ts";
import { unlessRefused } from "../../../../node/host/unless-refused.ts";
import { readRegularFile } from "../../../../node/read-text.ts";
import { probePath } from "../../../host/path-probe.ts";
import { cluster, nameOf } from "../../facts/cluster-facts.ts";
import { nodesOf } from "../../facts/node-facts.ts";
import { pathAdvice } from "../../facts/path-facts.ts";
import { withoutScheme } from "../../model/addresses.ts";
import type { CertificateView, Gap, NodeView, Observation, PathView } from "../../model/observation.ts";
import { certificateView } from "./certificate.ts";
import type { Connection } from "./connection.ts";
import type { Deadline } from "./deadline.ts";
import { known } from "./known.ts";
import { ownClock } from "./own-delay.ts";

/** Long enough for one lost SYN, which is sent again after a second. */
const PROBE_MILLIS = 2000;

type Credentials = {
  readonly tls: TlsOptions | undefined;
  readonly certificate?: CertificateView | undefined;
};
type Path = Pick<PathView, "kind" | "from" | "to" | "url"> & Credentials;
type Files = Readonly<Record<"ca" | "cert" | "key", string | undefined>>;
/** Undefined if the files cannot be read. */
type ReadFiles = (whose: string, files: Files) => Credentials | undefined;

/** `root` is the directory in which the machine's file system is mounted; "" = this one. */
export async function withPaths(
  observation: Observation,
  connection: Connection,
  deadline: Deadline,
  root = "",
): Promise<Observation> {
  const millis = deadline.left(PROBE_MILLIS);
  const unread: Gap[] = [];
  const read: ReadFiles = (whose, files) => {
    try {
      return credentials(files, root);
    } catch (error) {
      unread.push({
        what: `connections of ${whose}`,
        why: errorText(error),
        advice: "check the file, and run the doctor as root",
      });
      return undefined;
    }
  };
  const wanted = [
    ...clientPaths(observation, connection),
    ...nodesOf(observation).flatMap((node) => [
      ...peerPaths(observation, node, read),
      ...apiServerPaths(observation, node, read),
    ]),
  ].filter(({ url }) => /^https?:\/\/.*:[1-9]\d*\/?$/.test(url));
  const tried = await Promise.all(
    wanted.map(async ({ tls, ...path }) =>
      known<PathView>({
        ...path,
        failure: await ownClock.retryIfStalled(millis, (limit) =>
          probePath(path.url, path.kind === "peer" ? "peer" : "client", tls, limit),
        ),
      }),
    ),
  );
  // With a shorter timeout, a missing response would prove nothing.
  const paths = tried.filter(({ failure }) => millis >= PROBE_MILLIS || failure?.isSilent !== true);
  return {
    ...observation,
    paths,
    gaps: [...observation.gaps.map((gap) => explained(gap, paths)), ...unread],
  };
}

/** gRPC reports a refused certificate and a port without TLS in the same words. */
function explained(gap: Gap, paths: readonly PathView[]): Gap {
  const path = paths.find(
    ({ kind, url }) => kind === "client" && withoutScheme(url) === withoutScheme(gap.what),
  );
  if (path?.failure === undefined || !["tls", "answer"].includes(path.failure.layer) || path.failure.isSilent)
    return gap;
  return { ...gap, why: path.failure.error, advice: pathAdvice(path) };
}

function clientPaths(observation: Observation, { tls }: Connection): Path[] {
  const { listed } = cluster(observation);
  const scheme = tls === undefined ? "http://" : "https://";
  return observation.members.flatMap((member) => {
    const asked = /^(https?|unixs?):/.test(member.endpoint) ? member.endpoint : scheme + member.endpoint;
    const advertised = listed.find(({ id }) => id === member.id)?.clientUrls ?? [];
    return [...new Set([asked, ...advertised])].map(
      (url): Path => ({
        kind: "client",
        from: "the doctor",
        to: nameOf(member),
        url,
        tls,
        certificate: observation.clientCertificate,
      }),
    );
  });
}

function peerPaths(
  observation: Observation,
  { memberName: from, flags, directory }: NodeView,
  read: ReadFiles,
): Path[] {
  const facts = cluster(observation);
  const listed = facts.voters.length > 0 ? facts.listed : (directory?.members ?? []);
  if (listed.length < 2) return [];
  const files = peerFiles(flags);
  // With --peer-auto-tls, members do not verify each other.
  const own = files.cert ? read(from, files) : { tls: { insecureSkipVerify: true } };
  if (own === undefined) return [];
  return listed.flatMap(({ id, name, peerUrls }) =>
    peerUrls.map((url): Path => ({ kind: "peer", from, to: name || id, url, ...own })),
  );
}

function peerFiles(flags: NodeView["flags"]): Files {
  return {
    ca: flags["peer-trusted-ca-file"],
    cert: flags["peer-client-cert-file"] || flags["peer-cert-file"],
    key: flags["peer-client-key-file"] || flags["peer-key-file"],
  };
}

/** Undefined if the member has no peer certificate, or if it cannot be read, which `withPaths` reports. */
export function peerTlsOf(flags: NodeView["flags"], root = ""): TlsOptions | undefined {
  const files = peerFiles(flags);
  return unlessRefused(() => (files.cert ? credentials(files, root).tls : undefined));
}

function apiServerPaths(
  observation: Observation,
  { memberName, flags, apiServerFlags: api = {} }: NodeView,
  read: ReadFiles,
): Path[] {
  const urls = api["etcd-servers"]?.split(",") ?? [];
  const from = "the API server";
  const own = read(from, { ca: api["etcd-cafile"], cert: api["etcd-certfile"], key: api["etcd-keyfile"] });
  if (own === undefined) return [];
  const ownerOf = (url: string): string =>
    flags["listen-client-urls"]?.split(",").includes(url)
      ? memberName
      : cluster(observation).voters.find(({ clientUrls }) => clientUrls.includes(url))?.name || url;
  return urls.map((url) => ({ kind: "apiserver", from, to: ownerOf(url), url, ...own }));
}

function credentials({ ca, cert, key }: Files, root: string): Credentials {
  const read = (path: string | undefined): Buffer | undefined =>
    path ? readRegularFile(root + path).bytes : undefined;
  const tls = known<TlsOptions>({ ca: read(ca), cert: read(cert), key: read(key) });
  // There may be no certificate. If it is damaged, the probe reports that.
  return { tls, certificate: unlessRefused(() => certificateView(tls.cert ?? "", cert ?? "")) };
}
