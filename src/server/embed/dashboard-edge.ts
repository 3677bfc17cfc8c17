// Serves --listen-dashboard-url with the TLS settings of the client URLs, and provides the in-memory connections
// through which the dashboard calls this member.
import type { Socket } from "node:net";
import { Duplex } from "node:stream";
import { listenTargets } from "../../config/listening.ts";
import { STANDARD_OUTPUT } from "../../node/audit/file.ts";
import { lineOfRevision } from "../../node/audit/lookup.ts";
import { type DashboardHost, type OpenDashboard, visitOf } from "../../node/dashboard-host.ts";
import { socketOf } from "../../node/http1/connection.ts";
import { createHttpServer } from "../../node/http1/server.ts";
import { Listener } from "../../node/listener/listener.ts";
import { PendingConnections } from "../../node/listener/pending-connections.ts";
import { Containment } from "../../node/net/containment.ts";
import { limitReporter } from "../../node/net/limit-reporter.ts";
import type { ClientEdge, ClientEdgeOptions } from "./client-edge.ts";

/**
 * Browsers must not use up the file descriptors that clients need. At this limit, the connection with the oldest
 * request is closed. Rejecting new connections instead would let idle connections lock out all users.
 */
const CONNECTIONS_MAX = 256;
const HEADER_TIMEOUT_MILLIS = 60_000;

/** Resolves with the function that closes the dashboard. Rejects if its address cannot be bound. */
export async function serveDashboard(
  options: ClientEdgeOptions,
  edge: ClientEdge,
  open: OpenDashboard,
): Promise<() => Promise<void>> {
  const { config, tls } = options;
  const logger = options.logger.named("server/embed/dashboard-edge.ts");
  const dashboard = await open(hostOf(options, edge));
  const connections = new PendingConnections(CONNECTIONS_MAX, limitReporter(logger, options.metrics));
  const { onLimit, unfinished: account } = edge.grpc.memory;
  const http = createHttpServer(
    (request, response) => {
      connections.refresh(socketOf(request));
      dashboard.handle(request, response, visitOf(request));
    },
    { onLimit, account, headerTimeoutMillis: HEADER_TIMEOUT_MILLIS },
  );
  const { address, secure } = listenTargets(config.listenDashboardUrls, config.socketReusePort)[0]!;
  const listener = await Listener.open({
    address,
    tls: secure ? tls : undefined,
    onHttp2: undefined,
    onHttp1: (socket) => {
      connections.add(socket);
      http.emit("connection", socket);
    },
    logger,
    metrics: options.metrics,
    endpoint: "dashboard",
    account,
    pendingMax: CONNECTIONS_MAX,
  });
  const url = `${config.listenDashboardUrls[0]!.scheme}://${listener.address}`;
  logger.info("serving the dashboard", {
    url,
    "allow-writes": config.dashboardAllowWrites,
    "forbid-secrets": config.dashboardForbidSecrets,
  });
  return () => {
    listener.close();
    http.closeAllConnections();
    return dashboard.close();
  };
}

function hostOf({ config, member, metrics, logger }: ClientEdgeOptions, edge: ClientEdge): DashboardHost {
  const containment = new Containment("dashboard", logger, metrics);
  const tls = config.clientTls;
  const urls = [...config.listenDashboardUrls, ...config.advertiseClientUrls];
  return {
    name: config.name,
    endpoint: edge.advertisedUrls[0]!,
    writable: config.dashboardAllowWrites,
    forbidsSecrets: config.dashboardForbidSecrets,
    backupUrl: config.dashboardBackupUrl,
    hosts: [...urls.map(({ hostname }) => hostname), ...config.hostWhitelist],
    files: {
      cacert: tls.trustedCaFile,
      cert: tls.clientCertFile || tls.certFile,
      key: tls.clientKeyFile || tls.keyFile,
    },
    auditLine: async (revision) =>
      config.audit === undefined || config.audit.path === STANDARD_OUTPUT
        ? undefined
        : lineOfRevision(config.audit.path, revision).catch(() => undefined),
    dial: (browser) => {
      const near: Duplex = pipeEnd(() => far);
      const far: Duplex = pipeEnd(() => near);
      containment.accept(far as Socket, () => edge.grpc.accept(far as Socket, Buffer.alloc(0), browser));
      return near;
    },
    metricsText: (isPeek) => {
      member.replica.rangeTimer.settle();
      return metrics.text(isPeek);
    },
    members: () => {
      const { membership } = member.replica;
      return { clusterId: membership.clusterId, members: membership.members() };
    },
    isAuthEnabled: () => member.replica.applyContext.access.enabled,
  };
}

/**
 * Creates one end of an in-memory connection. As with a socket, bytes are copied and arrive in a later turn. HTTP/2
 * flow control limits the buffered bytes.
 */
function pipeEnd(other: () => Duplex): Duplex {
  const send = (bytes: Buffer | null, done: () => void): void =>
    void setImmediate(() => {
      other().push(bytes);
      done();
    });
  const end: Duplex = new Duplex({
    read: () => {},
    writev: (chunks, done) => send(Buffer.concat(chunks.map(({ chunk }) => chunk as Buffer)), done),
    final: (done) => send(null, done),
    destroy: (error, done) => {
      setImmediate(() => other().destroy());
      done(error);
    },
  });
  return Object.assign(end, { remoteAddress: "dashboard", remotePort: 0, setNoDelay: () => end });
}
