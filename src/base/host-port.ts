// Joins and splits `host:port` like Go's net package, with its error messages. As in Go, an IPv4 address
// that a dual-stack socket reports as `::ffff:10.0.0.1` is written as `10.0.0.1`. Does not resolve names.

/** `host:port`, with brackets around an IPv6 address. */
export function joinHostPort(host: string, port: number | string | undefined): string {
  return `${host.includes(":") ? `[${host}]` : host}:${port}`;
}

/** `10.0.0.1:2379` → `10.0.0.1`, and `[::1]:2379` → `[::1]`. An address without a port stays the same. */
export function withoutPort(address: string): string {
  return /^(\[[^\]]*\][^:]*|[^:]*|::ffff:\d+\.[\d.]+):\d*$/.exec(address)?.[1] ?? address;
}

/** The host of an address with or without a port: `[::1]:2379` → `::1`, and `[::ffff:a00:1]:2379` → `10.0.0.1`. */
export function hostOfAddress(address: string): string {
  return unmapped(withoutPort(address).replace(/^\[([^\]]*)\]/, "$1"));
}

/** Sockets write a mapped address as `::ffff:10.0.0.1`, and URLs as `::ffff:a00:1`. Both become `10.0.0.1`. */
export function unmapped(host: string): string {
  if (!host.startsWith("::")) return host;
  const [, dotted, high, low] = /^::ffff:(?:(\d+\.[\d.]+)|([\da-f]{1,4}):([\da-f]{1,4}))$/i.exec(host) ?? [];
  if (high === undefined) return dotted ?? host;
  const groups = [high, low!].map((group) => Number.parseInt(group, 16));
  return groups.flatMap((group) => [group >> 8, group & 255]).join(".");
}

const PORT_MAX = 65535;

export type HostPort =
  | { readonly host: string; readonly port: number; readonly problem?: undefined }
  | { readonly problem: string };

/** Splits an address like net.Dial and net.Listen. An empty port becomes 0, as in Go. */
export function splitHostPort(address: string): HostPort {
  if (address === "") return { problem: "missing address" };
  const refused = (why: string): HostPort => ({ problem: `address ${address}: ${why}` });
  const colon = address.lastIndexOf(":");
  if (colon < 0) return refused("missing port in address");
  let host = address.slice(0, colon);
  if (address.startsWith("[")) {
    const end = address.indexOf("]");
    if (end < 0) return refused("missing ']' in address");
    if (end + 1 !== colon)
      return refused(address[end + 1] === ":" ? "too many colons in address" : "missing port in address");
    host = address.slice(1, end);
  } else if (host.includes(":")) return refused("too many colons in address");
  if (/[[\]]/.test(host)) return refused(`unexpected '${/[[\]]/.exec(host)![0]}' in address`);
  const service = address.slice(colon + 1);
  const problem = portProblem(service);
  return problem === undefined ? { host, port: Number(service) } : { problem };
}

/** Go's error message for an invalid port, or undefined. */
export function portProblem(service: string): string | undefined {
  if (!/^[+-]?\d*$/.test(service)) return `lookup tcp/${service}: unknown port`;
  const port = Number(service);
  return port >= 0 && port <= PORT_MAX ? undefined : `address ${service}: invalid port`;
}
