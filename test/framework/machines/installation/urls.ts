// The ways in which guides write a member's URLs. Each value is a list of host:port, in which IP stands for the node's
// address and NAME for its host name. etcd rejects a URL with a path, even a trailing slash, so no style has one.

export type UrlStyle = {
  readonly name: string;
  readonly listenClient: string;
  readonly advertiseClient: string;
  readonly listenPeer: string;
  readonly advertisePeer: string;
};

/** etcd's clustering guide, kubeadm and kubespray. */
const ADDRESSES: UrlStyle = {
  name: "addresses",
  listenClient: "127.0.0.1:2379,IP:2379",
  advertiseClient: "IP:2379",
  listenPeer: "IP:2380",
  advertisePeer: "IP:2380",
};
const EVERYWHERE = { ...ADDRESSES, listenClient: "0.0.0.0:2379", listenPeer: "0.0.0.0:2380" };

export const URL_STYLES: readonly UrlStyle[] = [
  ADDRESSES,
  // Tutorials that give the same list to both client flags.
  { ...ADDRESSES, name: "advertises 127.0.0.1 first", advertiseClient: ADDRESSES.listenClient },
  // Most examples for Docker and Compose.
  { ...EVERYWHERE, name: "advertises 0.0.0.0", advertiseClient: "0.0.0.0:2379" },
  // etcd's default, which its clustering guide calls a common mistake.
  { ...EVERYWHERE, name: "advertises localhost", advertiseClient: "localhost:2379" },
  // The DNS section of etcd's clustering guide. etcd cannot listen at a name.
  { ...EVERYWHERE, name: "host names", advertiseClient: "NAME:2379", advertisePeer: "NAME:2380" },
  // CoreOS's cloud-config, which kept the ports of etcd 0.4 beside the official ones.
  {
    name: "also the legacy ports",
    listenClient: "0.0.0.0:2379,0.0.0.0:4001",
    advertiseClient: "IP:2379,IP:4001",
    listenPeer: "IP:2380,IP:7001",
    advertisePeer: "IP:2380,IP:7001",
  },
];

export function urlsOf(list: string, scheme: string, address: string, hostname: string): string {
  const hosts = list.replaceAll("IP", address).replaceAll("NAME", hostname).split(",");
  return hosts.map((host) => `${scheme}://${host}`).join();
}
