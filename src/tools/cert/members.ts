// Finds the members with the survey that all commands use, and asks which certificate each of them serves.
import { errorText } from "../../base/error-text.ts";
import { connectSecurely, type TlsOptions } from "../../client/transport/secure-context.ts";
import { type Certificate, parseCertificate } from "../../node/x509/certificate.ts";
import type { Access } from "../host/cluster/ask.ts";
import { withHealth } from "../host/cluster/ask-health.ts";
import { atPeerHost, isLoopback, type Peer, sharesUrl } from "../host/cluster/peer.ts";
import { survey } from "../host/cluster/survey.ts";
import { listedOf } from "../host/procedure/caller.ts";
import { dialable, urlsOf } from "../host/settings/client-access.ts";
import { readFile } from "./files.ts";
import type { LocalMember, Port, PortFiles } from "./local-member.ts";

export const TIMEOUT_MILLIS = 10_000;

/** Has only the https URLs of each port. */
export type ClusterMember = Readonly<Record<Port, readonly string[]>> & { readonly name: string };

async function surveyFrom({
  name,
  settings,
  client,
  peer,
}: LocalMember): Promise<{ peers: Peer[]; own: Peer | undefined; peerUrls: string[]; access: Access }> {
  const urls = (["initial-advertise-peer-urls", "listen-peer-urls"] as const).flatMap((flag) =>
    urlsOf(settings.flags, flag),
  );
  const peerUrls = urls.length > 0 ? [...new Set(urls.map(dialable))] : ["http://localhost:2380"];
  const access = { options: { tls: tlsOf(client) }, peerTls: tlsOf(peer), timeoutMillis: TIMEOUT_MILLIS };
  const peers = await survey([listedOf({ name, peerUrls, clientUrls: [] })], access);
  const own = peers.find((one) => sharesUrl(one.peerUrls, peerUrls));
  return { peers, own, peerUrls, access };
}

/** The other members with their conditions, as far as the local member's certificates give access to them. */
export async function healthOfOthers(local: LocalMember): Promise<Peer[]> {
  const { peers, own, access } = await surveyFrom(local);
  return await Promise.all(peers.filter((peer) => peer !== own).map((peer) => withHealth(peer, access)));
}

/** Returns the members in the order of their names, or the reason why the local member did not list them. */
export async function clusterMembers(local: LocalMember): Promise<ClusterMember[] | string> {
  const { peers, own, peerUrls } = await surveyFrom(local);
  if (peers.some(({ id }) => id !== ""))
    return membersOf(
      peers.filter(({ id }) => id !== ""),
      own,
    );
  return `${peerUrls[0]}: ${(own?.peerPort ?? own)?.failure?.text}`;
}

function tlsOf({ pairs: [pair], trusted }: PortFiles): TlsOptions {
  return {
    ...(pair && { cert: readFile(pair.cert).bytes, key: readFile(pair.key).bytes }),
    ...(trusted === undefined ? { insecureSkipVerify: true } : { ca: readFile(trusted).bytes }),
  };
}

/**
 * Omits client URLs that can lead to another member, such as a loopback or shared address, because they would show the
 * wrong certificate.
 */
export function membersOf(peers: readonly Peer[], own: Peer | undefined): ClusterMember[] {
  const secure = (urls: readonly string[]): string[] => [
    ...new Set(urls.filter((url) => url.startsWith("https:"))),
  ];
  return peers.map((peer) => {
    const isNear = peer === own || peer.peerUrls.every(isLoopback);
    const isShared = (url: string): boolean =>
      peers.some((other) => other !== peer && sharesUrl(other.clientUrls, [url]));
    const client = peer.clientUrls.flatMap((url) => {
      const leadsThere = isLoopback(dialable(url)) ? isNear : !isShared(url);
      return leadsThere ? dialable(url) : atPeerHost({ peerUrls: peer.peerUrls, clientUrls: [url] });
    });
    // A member that was added but has not started yet has no name.
    return {
      name: peer.name || peer.peerUrls.join(","),
      peer: secure(peer.peerUrls),
      client: secure(client),
    };
  });
}

/** Returns the server's certificate without verifying it, or an error message. */
export function servedCertificate(url: string): Promise<Certificate | string> {
  return new Promise((resolve) => {
    const socket = connectSecurely(new URL(url), { insecureSkipVerify: true }, (raw) => {
      try {
        resolve(parseCertificate(raw));
      } catch (error) {
        resolve(errorText(error));
      }
    });
    socket.setTimeout(TIMEOUT_MILLIS, () => socket.destroy(new Error("the connection timed out")));
    socket.on("secureConnect", () => socket.destroy());
    socket.on("error", (error) => resolve(errorText(error)));
    socket.on("close", () => resolve("the server sent no certificate"));
  });
}
