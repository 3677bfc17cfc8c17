// The server's configuration. It is readonly, complete, and built only by build.ts. Field names end in their unit.
import type { MemberOptions } from "../member/options.ts";
import type { LoggingOptions } from "../node/logger/logger.ts";
import type { RotationConfig } from "../node/logger/rotation.ts";
import type { EndpointUrl } from "../node/net/urls.ts";
import type { Durability } from "../node/postgres/durability.ts";
import type { FeatureGates } from "./feature-gates.ts";

export type TlsVersion = "TLS1.2" | "TLS1.3";

/** TLS settings of one side: clients or peers. An empty string means "not given". */
export type TlsConfig = {
  readonly certFile: string;
  readonly keyFile: string;
  /** The certificate for connections that the server opens, if it is not certFile. */
  readonly clientCertFile: string;
  readonly clientKeyFile: string;
  readonly clientCertAuth: boolean;
  /** If given, client certificates are required and verified, as in etcd, even without clientCertAuth. */
  readonly trustedCaFile: string;
  readonly crlFile: string;
  readonly allowedCommonNames: readonly string[];
  readonly allowedHostnames: readonly string[];
  readonly skipClientSanVerification: boolean;
  readonly autoTls: boolean;
};

/**
 * The settings that only the member uses. The member's identity and URLs are omitted, because the server uses them too.
 */
export type MemberSettings = Omit<
  MemberOptions,
  | "name"
  | "dataDirectory"
  | "walDirectory"
  | "initialCluster"
  | "mayBeginAlone"
  | "clusterToken"
  | "peerUrls"
  | "clientUrls"
  | "serverVersion"
>;

/**
 * v3 discovery: the members of a new cluster find each other through a running etcd. An empty string means
 * "not given".
 */
export type DiscoveryConfig = {
  readonly endpoints: readonly string[];
  readonly token: string;
  readonly dialTimeoutMillis: number;
  readonly requestTimeoutMillis: number;
  readonly keepaliveTimeMillis: number;
  readonly keepaliveTimeoutMillis: number;
  readonly insecureTransport: boolean;
  readonly insecureSkipVerify: boolean;
  readonly certFile: string;
  readonly keyFile: string;
  readonly caFile: string;
  readonly user: string;
  readonly password: string;
};

/** The destination and sampling rate of traces. */
export type TracingConfig = {
  /** host:port of an OpenTelemetry collector that takes OTLP over gRPC. */
  readonly address: string;
  readonly serviceName: string;
  /** Omitted from traces if empty. */
  readonly instanceId: string;
  /** Traces per million calls. Calls that are part of a client's sampled trace are always sent. */
  readonly samplingRate: number;
};

export type AuditConfig = {
  /** "-" means standard output. */
  readonly path: string;
  /** "" means the default policy. */
  readonly policyFile: string;
  readonly rotation: RotationConfig;
};

export type Config = {
  readonly name: string;
  readonly dataDir: string;
  /** "" means inside dataDir. */
  readonly walDir: string;

  readonly member: MemberSettings;
  /** Undefined if the member uses Raft. The URL may contain a password. */
  readonly journal:
    | { readonly url: string; readonly schema: string; readonly durability: Durability }
    | undefined;

  readonly raftReadTimeoutMillis: number;
  readonly raftWriteTimeoutMillis: number;

  /**
   * This field and the next two hold the flag values as given, for the startup log line. `member` has the effective
   * values.
   */
  readonly snapshotCount: number;
  readonly snapshotCatchupEntries: number;
  readonly compactHashCheckIntervalMillis: number;
  readonly snapshotFilesMax: number;
  readonly walFilesMax: number;

  readonly listenPeerUrls: readonly EndpointUrl[];
  readonly listenClientUrls: readonly EndpointUrl[];
  /** If not empty, these URLs serve only HTTP, and listenClientUrls serve only gRPC. */
  readonly listenClientHttpUrls: readonly EndpointUrl[];
  readonly listenMetricsUrls: readonly EndpointUrl[];
  readonly advertisePeerUrls: readonly EndpointUrl[];
  /** True for a replica of a journal without peer URL flags: if the default port is taken, it uses a free one. */
  readonly mayChoosePeerPort: boolean;
  readonly advertiseClientUrls: readonly EndpointUrl[];

  /**
   * Not parsed yet: src/server/bootstrap parses it when the data directory is empty, and otherwise ignores
   * it.
   */
  readonly initialCluster: string;
  readonly discovery: DiscoveryConfig | undefined;
  /** DNS discovery: the domain, and the suffix of the service name ("" for none). */
  readonly discoverySrv: { readonly domain: string; readonly serviceName: string } | undefined;
  readonly initialClusterState: "new" | "existing";
  readonly initialClusterToken: string;

  /** 0 means off. Accepted for compatibility: Cairn has nothing to defragment. */
  readonly bootstrapDefragThresholdMegabytes: number;
  readonly concurrentStreamsMax: number;
  readonly grpcKeepaliveMinTimeMillis: number;
  /** 0 means that the server sends no pings. */
  readonly grpcKeepaliveIntervalMillis: number;
  readonly grpcKeepaliveTimeoutMillis: number;
  readonly enableGrpcGateway: boolean;
  readonly socketReusePort: boolean;

  readonly clientTls: TlsConfig;
  readonly peerTls: TlsConfig;
  readonly cipherSuites: readonly string[];
  readonly tlsVersionMin: TlsVersion | undefined;
  readonly tlsVersionMax: TlsVersion | undefined;
  readonly selfSignedCertValidityYears: number;
  /** Allowed origins; "*" allows all. */
  readonly corsOrigins: ReadonlySet<string>;
  /** Allowed host names; "*" or an empty set allows all. */
  readonly hostWhitelist: ReadonlySet<string>;

  /** The kind of tokens and its options, as in etcd's flag. */
  readonly authToken: string;

  readonly warningUnaryRequestDurationMillis: number;
  readonly unsafeNoFsync: boolean;

  /** Undefined if there is no audit log. */
  readonly audit: AuditConfig | undefined;
  /** Undefined if tracing is disabled. */
  readonly tracing: TracingConfig | undefined;
  readonly enablePprof: boolean;
  readonly metricsExtensive: boolean;
  readonly logging: LoggingOptions;
  readonly featureGates: FeatureGates;
};
