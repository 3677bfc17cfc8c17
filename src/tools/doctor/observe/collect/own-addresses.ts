// Finds the members' addresses that lead to this machine. It sends no packet.
import { createSocket } from "node:dgram";
import { isIP } from "node:net";
import { networkInterfaces } from "node:os";
import { firstAddress } from "../../../../node/dns/resolver.ts";
import type { Peer } from "../../../host/cluster/peer.ts";
import { hostOf, isLoopback } from "../../model/addresses.ts";

/** The hosts of peer URLs that this machine has, apart from loopback addresses. */
export async function ownHostsOf(survey: readonly Peer[]): Promise<string[]> {
  const hosts = new Set(
    survey.flatMap(({ peerUrls }) => peerUrls.filter((url) => url.startsWith("http")).map(hostOf)),
  );
  const own = [...hosts].map(async (host) => {
    const address = await firstAddress(host).catch(() => "");
    return address !== "" && !isLoopback(address) && (await isOwnAddress(address)) ? [host] : [];
  });
  return (await Promise.all(own)).flat();
}

/** Node lists no interface that is down, such as kube-ipvs0, although the kernel delivers its addresses locally. */
export async function isOwnAddress(address: string): Promise<boolean> {
  const listed = Object.values(networkInterfaces()).flatMap((list) => list ?? []);
  return (
    isLoopback(address) ||
    listed.some((one) => one.address === address) ||
    (await sourceFor(address)) === address
  );
}

/** Connecting a UDP socket only asks the kernel for the route. */
function sourceFor(address: string): Promise<string | undefined> {
  const socket = createSocket(isIP(address) === 6 ? "udp6" : "udp4");
  return new Promise<string | undefined>((resolve) => {
    socket.once("error", () => resolve(undefined));
    socket.connect(9, address, (error?: Error) => resolve(error ? undefined : socket.address().address));
  }).finally(() => socket.close());
}
