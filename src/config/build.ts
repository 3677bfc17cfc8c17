// Builds the Config from parsed flag values, with the checks that etcd makes during startup (TLS files per
// URL, cipher suites, retention). Pure: reads no files and logs nothing itself.
import type { LoggingOptions } from "../node/logger/logger.ts";
import { isSecure, urlAddress } from "../node/net/urls.ts";
import { cipherSuiteProblem } from "./cipher-suites.ts";
import type { AuditConfig, Config, DiscoveryConfig, TlsConfig, TlsVersion, TracingConfig } from "./config.ts";
import type { FlagValues } from "./flag-values.ts";
import { journalConfig, mayChoosePeerPort } from "./journal.ts";
import {
  BCRYPT_COST_DEFAULT,
  BCRYPT_COST_MAX,
  BCRYPT_COST_MIN,
  memberSettings,
  parseRetention,
} from "./member-settings.ts";
import { parsePrefixQuotas } from "./prefix-quotas.ts";
import { clientTlsProblem, missingTlsProblem, peerTlsProblem } from "./tls-checks.ts";
import type { Warn } from "./validate.ts";

const QUOTA_BYTES_RECOMMENDED_MAX = 8 * 1024 * 1024 * 1024;
const REQUEST_BYTES_RECOMMENDED_MAX = 10 * 1024 * 1024;
const RAFT_TIMEOUT_MILLIS_MIN = 5000;

export type BuildInput = {
  readonly values: FlagValues;
  readonly logging: LoggingOptions;
  readonly clientAllowedCommonNames: readonly string[];
};

/** An error that aborts the startup, and the message with which etcd logs it as fatal. */
export type StartProblem = {
  readonly message: "discovery failed" | "listener failed";
  readonly error: string;
};

/** Returns the first problem, in the order in which etcd checks them. */
export function startProblem(input: BuildInput): StartProblem | undefined {
  const { values } = input;
  const error =
    cipherSuiteProblem(values.texts("cipher-suites")) ??
    peerTlsProblem(values) ??
    missingTlsProblem(values) ??
    sharedUrlProblem(values) ??
    checkRetention(values) ??
    checkPrefixQuotas(values) ??
    checkAuthToken(values);
  if (error !== undefined) return { message: "discovery failed", error };
  const late = clientTlsProblem(values, input.clientAllowedCommonNames);
  return late === undefined ? undefined : { message: "listener failed", error: late };
}

function sharedUrlProblem(values: FlagValues): string | undefined {
  const taken = new Set(values.urls("listen-client-urls").map(urlAddress));
  const both = values.urls("listen-client-http-urls").find((url) => taken.has(urlAddress(url)));
  if (both === undefined) return undefined;
  return `cannot bind both --listen-client-urls and --listen-client-http-urls on the same url ${both.text}`;
}

function checkRetention(values: FlagValues): string | undefined {
  const compaction = parseRetention(values);
  return compaction.ok ? undefined : compaction.error;
}

function checkPrefixQuotas(values: FlagValues): string | undefined {
  const quotas = parsePrefixQuotas(values.text("prefix-quota-bytes"));
  return quotas.ok ? undefined : quotas.error;
}

function checkAuthToken(values: FlagValues): string | undefined {
  const [kind, ...options] = values.text("auth-token").split(",");
  const known = kind === "simple" || kind === "jwt" || kind === "";
  const names = options.map((option) => option.split("=")[0]!);
  const wellFormed = options.every((option) => option.split("=").length === 2);
  return known && wellFormed && new Set(names).size === names.length
    ? undefined
    : "auth: invalid auth options";
}

/** Warns about settings that work but that etcd does not recommend, or ignores. */
export function startWarnings(values: FlagValues, warn: Warn): void {
  const requestBytes = values.number("max-request-bytes");
  if (requestBytes > REQUEST_BYTES_RECOMMENDED_MAX) {
    warn("exceeded recommended request limit", {
      "max-request-bytes": requestBytes,
      "recommended-request-bytes": REQUEST_BYTES_RECOMMENDED_MAX,
    });
  }
  const quota = values.number("quota-backend-bytes");
  if (quota > QUOTA_BYTES_RECOMMENDED_MAX) {
    warn("quota exceeds the maximum value", {
      "quota-size-bytes": quota,
      "quota-maximum-size-bytes": QUOTA_BYTES_RECOMMENDED_MAX,
    });
  }
  const cost = values.number("bcrypt-cost");
  if (cost < BCRYPT_COST_MIN || cost > BCRYPT_COST_MAX) {
    warn("use default bcrypt cost instead of the invalid given cost", {
      "min-cost": BCRYPT_COST_MIN,
      "max-cost": BCRYPT_COST_MAX,
      "default-cost": BCRYPT_COST_DEFAULT,
      "given-cost": cost,
    });
  }
  for (const url of [...values.urls("listen-client-urls"), ...values.urls("listen-client-http-urls")]) {
    if (isSecure(url)) continue;
    if (values.text("cert-file") !== "" || values.text("key-file") !== "") {
      warn("scheme is http or unix while key and cert files are present; ignoring key and cert files", {
        "client-url": url.text,
      });
    }
    if (values.bool("client-cert-auth")) {
      warn(
        "scheme is http or unix while --client-cert-auth is enabled; ignoring client cert auth for this URL",
        {
          "client-url": url.text,
        },
      );
    }
  }
}

export function buildConfig(input: BuildInput): Config {
  const { values, logging } = input;
  return {
    name: values.text("name"),
    dataDir: values.text("data-dir"),
    walDir: values.text("wal-dir"),
    member: memberSettings(values),
    journal: journalConfig(values),
    raftReadTimeoutMillis: Math.max(RAFT_TIMEOUT_MILLIS_MIN, values.millis("raft-read-timeout")),
    raftWriteTimeoutMillis: Math.max(RAFT_TIMEOUT_MILLIS_MIN, values.millis("raft-write-timeout")),
    snapshotCount: values.number("snapshot-count"),
    snapshotCatchupEntries: values.number("snapshot-catchup-entries"),
    snapshotFilesMax: values.number("max-snapshots"),
    walFilesMax: values.number("max-wals"),
    listenPeerUrls: values.urls("listen-peer-urls"),
    listenClientUrls: values.urls("listen-client-urls"),
    listenClientHttpUrls: values.urls("listen-client-http-urls"),
    listenMetricsUrls: values.urls("listen-metrics-urls"),
    advertisePeerUrls: values.urls("initial-advertise-peer-urls"),
    mayChoosePeerPort: mayChoosePeerPort(values),
    advertiseClientUrls: values.urls("advertise-client-urls"),
    initialCluster: values.text("initial-cluster"),
    discovery: discovery(values),
    discoverySrv: discoverySrv(values),
    initialClusterState: values.text("initial-cluster-state") === "existing" ? "existing" : "new",
    initialClusterToken: values.text("initial-cluster-token"),
    bootstrapDefragThresholdMegabytes: values.number("bootstrap-defrag-threshold-megabytes"),
    concurrentStreamsMax: values.number("max-concurrent-streams"),
    grpcKeepaliveMinTimeMillis: values.millis("grpc-keepalive-min-time"),
    grpcKeepaliveIntervalMillis: values.millis("grpc-keepalive-interval"),
    grpcKeepaliveTimeoutMillis: values.millis("grpc-keepalive-timeout"),
    enableGrpcGateway: values.bool("enable-grpc-gateway"),
    socketReusePort: values.bool("socket-reuse-port"),
    clientTls: clientTls(input),
    peerTls: peerTls(values),
    cipherSuites: values.texts("cipher-suites"),
    tlsVersionMin: tlsVersion(values.text("tls-min-version")),
    tlsVersionMax: tlsVersion(values.text("tls-max-version")),
    selfSignedCertValidityYears: values.number("self-signed-cert-validity"),
    corsOrigins: new Set(values.texts("cors")),
    hostWhitelist: new Set(values.texts("host-whitelist")),
    authToken: values.text("auth-token"),
    compactHashCheckIntervalMillis: values.millis("compact-hash-check-time"),
    warningUnaryRequestDurationMillis: values.millis("warning-unary-request-duration") || 300,
    unsafeNoFsync: values.bool("unsafe-no-fsync"),
    audit: audit(values),
    tracing: tracing(values),
    enablePprof: values.bool("enable-pprof") || logging.level === "debug",
    metricsExtensive: values.text("metrics") === "extensive",
    logging,
    featureGates: values.gates(),
  };
}

function discovery(values: FlagValues): DiscoveryConfig | undefined {
  const endpoints = values.texts("discovery-endpoints");
  if (endpoints.length === 0) return undefined;
  const [user = "", ...rest] = values.text("discovery-user").split(":");
  return {
    endpoints,
    token: values.text("discovery-token"),
    dialTimeoutMillis: values.millis("discovery-dial-timeout"),
    requestTimeoutMillis: values.millis("discovery-request-timeout"),
    keepaliveTimeMillis: values.millis("discovery-keepalive-time"),
    keepaliveTimeoutMillis: values.millis("discovery-keepalive-timeout"),
    insecureTransport: values.bool("discovery-insecure-transport"),
    insecureSkipVerify: values.bool("discovery-insecure-skip-tls-verify"),
    certFile: values.text("discovery-cert"),
    keyFile: values.text("discovery-key"),
    caFile: values.text("discovery-cacert"),
    user,
    password: values.text("discovery-password") || rest.join(":"),
  };
}

function audit(values: FlagValues): AuditConfig | undefined {
  const path = values.text("audit-log-path");
  if (path === "") return undefined;
  return {
    path,
    policyFile: values.text("audit-policy-file"),
    rotation: {
      sizeBytesMax: values.number("audit-log-maxsize") * 1024 * 1024 || Number.POSITIVE_INFINITY,
      backupsMax: values.number("audit-log-maxbackup"),
      ageDaysMax: values.number("audit-log-maxage"),
      compress: values.bool("audit-log-compress"),
      localTime: false,
    },
  };
}

function tracing(values: FlagValues): TracingConfig | undefined {
  if (!values.bool("enable-distributed-tracing")) return undefined;
  return {
    address: values.text("distributed-tracing-address"),
    serviceName: values.text("distributed-tracing-service-name"),
    instanceId: values.text("distributed-tracing-instance-id"),
    samplingRate: values.number("distributed-tracing-sampling-rate"),
  };
}

function discoverySrv(values: FlagValues): Config["discoverySrv"] {
  const domain = values.text("discovery-srv");
  return domain === "" ? undefined : { domain, serviceName: values.text("discovery-srv-name") };
}

function tlsVersion(text: string): TlsVersion | undefined {
  return text === "TLS1.2" || text === "TLS1.3" ? text : undefined;
}

function listed(names: readonly string[]): readonly string[] {
  return names.filter((name) => name !== "");
}

function clientTls(input: BuildInput): TlsConfig {
  const { values } = input;
  return {
    certFile: values.text("cert-file"),
    keyFile: values.text("key-file"),
    clientCertFile: values.text("client-cert-file"),
    clientKeyFile: values.text("client-key-file"),
    clientCertAuth: values.bool("client-cert-auth"),
    trustedCaFile: values.text("trusted-ca-file"),
    crlFile: values.text("client-crl-file"),
    allowedCommonNames: input.clientAllowedCommonNames,
    allowedHostnames: listed(values.texts("client-cert-allowed-hostname")),
    skipClientSanVerification: false,
    autoTls: values.bool("auto-tls"),
  };
}

function peerTls(values: FlagValues): TlsConfig {
  return {
    certFile: values.text("peer-cert-file"),
    keyFile: values.text("peer-key-file"),
    clientCertFile: values.text("peer-client-cert-file"),
    clientKeyFile: values.text("peer-client-key-file"),
    clientCertAuth: values.bool("peer-client-cert-auth"),
    trustedCaFile: values.text("peer-trusted-ca-file"),
    crlFile: values.text("peer-crl-file"),
    allowedCommonNames: listed(values.texts("peer-cert-allowed-cn")),
    allowedHostnames: listed(values.texts("peer-cert-allowed-hostname")),
    skipClientSanVerification: values.bool("peer-skip-client-san-verification"),
    autoTls: values.bool("peer-auto-tls"),
  };
}
