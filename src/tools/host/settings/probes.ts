// Compares the address that a static pod's probe asks with the addresses at which its program listens. If it is unknown
// whether they match, as for a host name, they are taken to match.
import { isIP } from "node:net";
import { hostOfAddress, joinHostPort } from "../../../base/host-port.ts";
import type { Flags, MemberFlags, Probe } from "./member-settings.ts";

const KINDS = ["liveness", "startup", "readiness"] as const;

type Target = { host?: string; port?: number | string; scheme?: string; path?: string };
export type ProbedContainer = {
  readonly [Kind in (typeof KINDS)[number] as `${Kind}Probe`]?: { httpGet?: Target; tcpSocket?: Target };
} & { readonly ports?: readonly { name?: string; containerPort?: number }[] };

/** A probe that fails even while its program is healthy. */
export type MisdirectedProbe = {
  readonly kind: Probe["kind"];
  readonly url: string;
  /** Where the program would respond to it. */
  readonly endpoints: readonly string[];
  /** The address is right, but it requires a client certificate, which the kubelet does not present. */
  readonly needsCertificate?: true;
};

export function probesOf(container: ProbedContainer): Probe[] {
  return KINDS.flatMap((kind) => {
    const { httpGet, tcpSocket } = container[`${kind}Probe`] ?? {};
    const { host = "", port, scheme = "HTTP", path = "" } = httpGet ?? tcpSocket ?? {};
    const named = container.ports?.find(({ name }) => name !== undefined && name === port)?.containerPort;
    const probe = { kind, host: String(host), port: Number(named ?? port) || 0, path: String(path) };
    return (httpGet ?? tcpSocket) ? { ...probe, scheme: httpGet ? String(scheme).toLowerCase() : "tcp" } : [];
  });
}

/** A member serves its health pages at its metrics URLs and at its client URLs. */
export function misdirectedAtMember(probes: readonly Probe[], flags: MemberFlags): MisdirectedProbe[] {
  const { "listen-metrics-urls": metrics, "listen-client-urls": client = "http://localhost:2379" } = flags;
  const pages = [metrics, flags["listen-client-http-urls"], client];
  const wantsCertificate = Boolean(flags["trusted-ca-file"]) || flags["client-cert-auth"] === "true";
  return probes.flatMap((probe) => {
    const peer = probe.scheme === "tcp" ? (flags["listen-peer-urls"] ?? "http://localhost:2380") : undefined;
    const urls = [...pages, peer].flatMap((list) => (list ? list.split(",") : []));
    return misdirected(probe, urls, wantsCertificate);
  });
}

export function misdirectedAtApiServer(probes: readonly Probe[], flags: Flags): MisdirectedProbe[] {
  const url = `https://${joinHostPort(flags["bind-address"] ?? "0.0.0.0", flags["secure-port"] ?? 6443)}`;
  return probes.flatMap((probe) => misdirected(probe, [url], false));
}

/** "the liveness probe asks http://127.0.0.1:2381, but etcd listens at http://10.0.0.1:2381" */
export function describeProbe(
  { kind, url, endpoints, needsCertificate }: MisdirectedProbe,
  name: string,
): string {
  const why = needsCertificate
    ? "where a client certificate is required, which the kubelet does not have"
    : `but ${name} listens at ${endpoints.join(" and ")}`;
  return `the ${kind} probe asks ${url}, ${why}`;
}

function misdirected(probe: Probe, endpoints: string[], wantsCertificate: boolean): MisdirectedProbe[] {
  // With a port or a URL that is not valid, the program does not start at all.
  if (probe.port === 0 || !endpoints.every((url) => URL.canParse(url))) return [];
  const { kind, scheme, host, port } = probe;
  const found = { kind, url: `${scheme}://${joinHostPort(host || "POD-IP", port)}`, endpoints };
  if (!endpoints.some((url) => reaches(probe, new URL(url)))) return [found];
  return scheme === "https" && wantsCertificate ? [{ ...found, needsCertificate: true }] : [];
}

function reaches({ scheme, host, port }: Probe, listener: URL): boolean {
  const listenerPort = Number(listener.port || (listener.protocol === "https:" ? 443 : 80));
  if (port !== listenerPort || (scheme !== "tcp" && `${scheme}:` !== listener.protocol)) return false;
  const bound = hostOfAddress(listener.hostname);
  if (bound === "0.0.0.0" || bound === "::") return true;
  if (isIP(host) === 4 && isIP(bound) === 4) return host === bound;
  const isLocal = (name: string): boolean => /^(127\.|::1$|localhost$)/.test(name);
  const isName = (name: string): boolean => name !== "" && isIP(name) === 0 && !isLocal(name);
  return isName(host) || isName(bound) || isLocal(host) === isLocal(bound);
}
