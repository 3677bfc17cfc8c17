// The flags of `etcd grpc-proxy start`, with etcd's names, defaults and help, and the checks before the start.

import type { FlagSpec } from "../../cli/flag.ts";
import type { FlagSet } from "../../cli/flag-set.ts";
import { cipherSuiteProblem } from "../../config/cipher-suites.ts";
import { tlsRangeProblem, tlsVersionProblem } from "../../config/tls-checks.ts";

const SECOND = 1_000_000_000n;

function text(name: string, usage: string, value = ""): FlagSpec {
  return { name, kind: "string", usage, value };
}

function flag(name: string, usage: string): FlagSpec {
  return { name, kind: "bool", usage };
}

function duration(name: string, seconds: bigint, usage: string): FlagSpec {
  return { name, kind: "duration", usage, value: seconds * SECOND };
}

export const GRPC_PROXY_FLAGS: readonly FlagSpec[] = [
  text("listen-addr", "listen address", "127.0.0.1:23790"),
  text("discovery-srv", "domain name to query for SRV records describing cluster endpoints"),
  text("discovery-srv-name", "service name to query when using DNS discovery"),
  text("metrics-addr", "listen for endpoint /metrics requests on an additional interface"),
  flag("insecure-discovery", "accept insecure SRV records"),
  {
    name: "endpoints",
    kind: "stringSlice",
    usage: "comma separated etcd cluster endpoints",
    value: ["127.0.0.1:2379"],
  },
  duration("endpoints-auto-sync-interval", 0n, "etcd endpoints auto sync interval (disabled by default)"),
  duration(
    "dial-keepalive-time",
    0n,
    "keepalive time for client(grpc-proxy) connections (default 0, disable).",
  ),
  duration(
    "dial-keepalive-timeout",
    20n,
    "keepalive timeout for client(grpc-proxy) connections (default 20s).",
  ),
  flag(
    "permit-without-stream",
    "Enable client(grpc-proxy) to send keepalive pings even with no active RPCs.",
  ),
  text(
    "advertise-client-url",
    "advertise address to register (must be reachable by client)",
    "127.0.0.1:23790",
  ),
  text(
    "resolver-prefix",
    "prefix to use for registering proxy (must be shared with other grpc-proxy members)",
  ),
  { name: "resolver-ttl", kind: "int", usage: "specify TTL, in seconds, when registering proxy endpoints" },
  text("namespace", "string to prefix to all keys for namespacing requests"),
  flag(
    "enable-pprof",
    'Enable runtime profiling data via HTTP server. Address is at client URL + "/debug/pprof/"',
  ),
  text("data-dir", "Data directory for persistent data", "default.proxy"),
  {
    name: "max-send-bytes",
    kind: "int",
    usage: "message send limits in bytes (default value is 1.5 MiB)",
    value: 1_572_864n,
  },
  {
    name: "max-recv-bytes",
    kind: "int",
    usage: "message receive limits in bytes (default value is math.MaxInt32)",
    value: 2_147_483_647n,
  },
  duration(
    "grpc-keepalive-min-time",
    5n,
    "Minimum interval duration that a client should wait before pinging proxy.",
  ),
  duration(
    "grpc-keepalive-interval",
    7200n,
    "Frequency duration of server-to-client ping to check if a connection is alive (0 to disable).",
  ),
  duration(
    "grpc-keepalive-timeout",
    20n,
    "Additional duration of wait before closing a non-responsive connection (0 to disable).",
  ),
  text("cert", "identify secure connections with etcd servers using this TLS certificate file"),
  text("key", "identify secure connections with etcd servers using this TLS key file"),
  text("cacert", "verify certificates of TLS-enabled secure etcd servers using this CA bundle"),
  flag(
    "insecure-skip-tls-verify",
    "skip authentication of etcd server TLS certificates (CAUTION: this option should be enabled only for testing purposes)",
  ),
  text("cert-file", "identify secure connections to the proxy using this TLS certificate file"),
  text("key-file", "identify secure connections to the proxy using this TLS key file"),
  text("trusted-ca-file", "verify certificates of TLS-enabled secure proxy using this CA bundle"),
  {
    name: "listen-cipher-suites",
    kind: "stringSlice",
    usage:
      "Comma-separated list of supported TLS cipher suites between client/proxy (empty will be auto-populated by Go).",
  },
  flag("auto-tls", "proxy TLS using generated certificates"),
  text("client-crl-file", "proxy client certificate revocation list file."),
  {
    name: "self-signed-cert-validity",
    kind: "uint",
    usage: "The validity period of the proxy certificates, unit is year",
    value: 1n,
  },
  text(
    "tls-min-version",
    "Minimum TLS version supported by grpc proxy. Possible values: TLS1.2, TLS1.3.",
    "TLS1.2",
  ),
  text(
    "tls-max-version",
    "Maximum TLS version supported by grpc proxy. Possible values: TLS1.2, TLS1.3 (empty defers to Go).",
  ),
  flag(
    "experimental-serializable-ordering",
    "Ensure serializable reads have monotonically increasing store revisions across endpoints.",
  ),
  text(
    "experimental-leasing-prefix",
    "leasing metadata prefix for disconnected linearized reads. (not supported by Cairn)",
  ),
  flag("experimental-enable-grpc-logging", "logging all grpc requests and responses"),
  flag("debug", "Enable debug-level logging for grpc-proxy."),
  {
    name: "max-concurrent-streams",
    kind: "uint32",
    usage: "Maximum concurrent streams that each client can open at a time.",
    value: 4_294_967_295n,
  },
];

export const LEASING_REFUSED =
  "--experimental-leasing-prefix is not supported by this version of Cairn: start the proxy without it, so that reads are served by the cluster";

/** Returns etcd's error message for conflicting flags, or undefined. */
export function flagProblem(flags: FlagSet): string | undefined {
  const prefix = flags.string("resolver-prefix");
  const ttl = flags.number("resolver-ttl");
  const advertised = flags.string("advertise-client-url");
  if (prefix !== "" && ttl < 1) return `invalid resolver-ttl ${ttl}`;
  if (prefix === "" && ttl > 0) return `invalid resolver-prefix ""`;
  if (prefix !== "" && advertised === "") return `invalid advertise-client-url ""`;
  if (flags.bool("auto-tls") && flags.number("self-signed-cert-validity") === 0)
    return "selfSignedCertValidity is invalid,it should be greater than 0";
  if (flags.string("experimental-leasing-prefix") !== "") return LEASING_REFUSED;
  return tlsProblem(flags);
}

function tlsProblem(flags: FlagSet): string | undefined {
  for (const name of ["tls-min-version", "tls-max-version"]) {
    const problem = tlsVersionProblem(flags.string(name));
    if (problem !== undefined) return `${name} is invalid: ${problem}`;
  }
  const suites = flags.strings("listen-cipher-suites");
  const [lowest, highest] = [flags.string("tls-min-version"), flags.string("tls-max-version")];
  return tlsRangeProblem(lowest, highest, suites) ?? cipherSuiteProblem(suites);
}
