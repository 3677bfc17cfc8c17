// The network between members: listeners on the peer URLs, the Transport for raft messages, and a client for
// other requests. The client works before the member exists; `connect` attaches the member.

import type { Socket } from "node:net";
import type { TLSSocket } from "node:tls";
import { InputAccount } from "../../base/input-account.ts";
import type { OnLimit } from "../../base/limits.ts";
import type { PeerAddressing, PeerTlsOptions } from "../../config/listening.ts";
import type { Connect } from "../../member/network/network.ts";
import type { PeerClient, Transport } from "../../member/network/transport.ts";
import { createHttpServer, type HttpServer, type RequestHandler } from "../../node/http1/server.ts";
import { type ListenAddress, Listener } from "../../node/listener/listener.ts";
import { limitReporter } from "../../node/net/limit-reporter.ts";
import { TlsContext } from "../../node/tls/context.ts";
import { verifiedPeer } from "../../node/tls/peer-certificate.ts";
import type { Expiry } from "../../node/tls/watched-cas.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import type { Metrics } from "../../ports/metrics.ts";
import type { Metronome } from "../../ports/metronome.ts";
import type { AuditSink } from "../../service/audit/auditor.ts";
import { PeerAuditor } from "../../service/audit/peer-auditor.ts";
import { PeerAccess } from "./access.ts";
import { HttpPeerClient } from "./client.ts";
import type { Introduction } from "./compatibility.ts";
import { DialTls } from "./dial-tls.ts";
import { Dialer, type DialerOptions } from "./dialer.ts";
import { PeerGate } from "./gate.ts";
import { createPeerHandler, notStarted } from "./handler.ts";
import { BODIES_BYTES_MAX, type PeerTimings, peerTimings } from "./limits.ts";
import { PeerMetrics } from "./peer-metrics.ts";
import { type Resolver, sanProblem, systemResolver } from "./san-check.ts";
import { SnapshotOffers } from "./snapshot-offers.ts";
import { HttpTransport } from "./transport.ts";

export type PeerNetworkOptions = PeerAddressing & {
  readonly clock: Clock;
  readonly metronome: Metronome;
  readonly logger: Logger;
  readonly metrics: Metrics;
  /**
   * Called when another member reports that this one was removed from the cluster: it must stop. May be
   * called repeatedly.
   */
  readonly onRemoved: () => void;
  /** Absent if there is no audit log. */
  readonly audit?: AuditSink | undefined;
  readonly connectionsMax?: number;
  /** Replaces default timings, for tests. */
  readonly timings?: Partial<PeerTimings>;
  readonly resolver?: Resolver;
  readonly openSocket?: DialerOptions["openSocket"];
};

export class PeerNetwork {
  readonly #options: PeerNetworkOptions;
  readonly #timings: PeerTimings;
  readonly #dialer: Dialer;
  readonly #client: HttpPeerClient;
  readonly #transport = new HttpTransport();
  readonly #server: HttpServer;
  readonly #onLimit: OnLimit;
  /** Separate from the clients' memory account, so that clients cannot displace the messages of members. */
  readonly #account = new InputAccount(
    () => BODIES_BYTES_MAX,
    () => this.#onLimit("peer-bodies"),
  );
  #handler: RequestHandler = notStarted;
  #access: PeerAccess | undefined = undefined;
  #auditor: PeerAuditor | undefined = undefined;
  readonly #tls: TlsContext | undefined;
  readonly #dialTls: DialTls;
  readonly #listeners: Listener[] = [];
  /** The advertised URLs. They may be replaced before `connect`, once a port that the system chose is known. */
  peerUrls: readonly string[];

  /** Throws if the TLS files cannot be used. */
  constructor(options: PeerNetworkOptions) {
    const { tls, logger } = options;
    const timings = peerTimings(options.timings ?? {});
    this.#options = options;
    this.#timings = timings;
    this.peerUrls = options.peerUrls;
    this.#tls = options.listen.some((url) => url.secure) ? new TlsContext(tls, logger) : undefined;
    this.#dialTls = dialTls(tls, logger);
    this.#dialer = new Dialer({
      dialTimeoutMillis: options.dialTimeoutMillis,
      localAddress: options.localAddress,
      tls: this.#dialTls,
      clock: options.clock,
      openSocket: options.openSocket,
      timings,
    });
    this.#client = new HttpPeerClient(this.#dialer, logger);
    this.#onLimit = limitReporter(logger, options.metrics);
    this.#server = createHttpServer((request, response) => this.#handler(request, response), {
      account: this.#account,
      onLimit: this.#onLimit,
      // Longer than etcd's timeouts on the caller's side, so that the caller closes an idle connection first.
      headerTimeoutMillis: timings.readTimeoutMillis + 1000,
    });
  }

  get client(): PeerClient {
    return this.#client;
  }

  /** Peers added before `connect` are dialled when it is called. */
  get transport(): Transport {
    return this.#transport;
  }

  /** The bound ports, in the order of the listen URLs. */
  get ports(): readonly number[] {
    return this.#listeners.map((listener) => listener.port);
  }

  /**
   * Binds the peer URLs. Requests before `connect` get 503. If one URL fails, closes all listeners and rejects with
   * Go's error message.
   */
  async listen(): Promise<void> {
    const { listen, tls, logger, resolver = systemResolver, connectionsMax } = this.#options;
    const admit = (socket: TLSSocket): Promise<string | undefined> => checkPeerCertificate(socket, resolver);
    try {
      for (const { address, secure } of listen) {
        if (!secure) this.#warnOfPlain(address);
        this.#listeners.push(
          await Listener.open({
            address,
            tls: secure ? this.#tls : undefined,
            onHttp2: undefined,
            onHttp1: (socket) => this.accept(socket),
            logger,
            endpoint: "peer",
            account: this.#account,
            metrics: this.#options.metrics,
            ...(connectionsMax === undefined ? {} : { connectionsMax }),
            ...(tls.skipClientSanVerification ? {} : { admit }),
          }),
        );
      }
    } catch (error) {
      for (const listener of this.#listeners) listener.close();
      this.#listeners.length = 0;
      throw error;
    }
  }

  /** Serves a connection to the peer port. */
  accept(socket: Socket): void {
    this.#access?.identify(socket);
    this.#server.emit("connection", socket);
  }

  /**
   * Attaches the member: dials its peers and handles requests for it. Must be called once. An arrow function, so that
   * it can be passed as a callback.
   */
  readonly connect: Connect = (receiver, service) => {
    const { logger, clock, metronome, onRemoved, audit } = this.#options;
    this.#auditor = audit && new PeerAuditor(audit, clock, () => service.revision);
    this.#access = new PeerAccess(new PeerGate(receiver.localId, service, clock), this.#auditor);
    const introduction: Introduction = {
      clusterId: receiver.clusterId,
      localId: receiver.localId,
      serverVersion: receiver.serverVersion,
      peerUrls: this.peerUrls,
      lineage: receiver.lineage,
    };
    const metrics = new PeerMetrics(this.#options.metrics, receiver.localId, (id) => receiver.isRemoved(id));
    const common = {
      introduction,
      receiver,
      metrics,
      logger,
      timings: this.#timings,
      dialer: this.#dialer,
      offers: new SnapshotOffers(),
    };
    this.#client.clusterId = receiver.clusterId;
    this.#handler = createPeerHandler({
      ...common,
      service,
      access: this.#access,
      transport: this.#transport,
      bodies: this.#account,
      onLimit: this.#onLimit,
    });
    this.#transport.start({ ...common, clock, metronome, onRemoved, auditor: this.#auditor });
    return { transport: this.#transport, peers: this.#client };
  };

  async close(): Promise<void> {
    for (const listener of this.#listeners) listener.close();
    await this.#transport.close();
    this.#dialer.close();
    this.#server.closeAllConnections();
    this.#auditor?.endPeriod();
  }

  #warnOfPlain(address: ListenAddress): void {
    const { tls, logger } = this.#options;
    const url = address.kind === "unix" ? `unix://${address.path}` : `http://${address.host}:${address.port}`;
    if (tls.certFile !== "" || tls.keyFile !== "") {
      const line = "scheme is HTTP while key and cert files are present; ignoring key and cert files";
      logger.warn(line, { "peer-url": url });
    }
    if (tls.clientCertAuth) {
      const line =
        "scheme is HTTP while --peer-client-cert-auth is enabled; ignoring client cert auth for this URL";
      logger.warn(line, { "peer-url": url });
    }
  }

  /** Empty with --peer-auto-tls, because no member verifies those certificates. */
  certificateExpiries(): Expiry[] {
    if (this.#options.tls.selfSigned) return [];
    return [...(this.#tls?.expiries() ?? []), ...this.#dialTls.expiries()];
  }
}

export function openPeerNetwork(options: PeerNetworkOptions): PeerNetwork {
  return new PeerNetwork(options);
}

function dialTls(tls: PeerTlsOptions, logger: Logger): DialTls {
  if ((tls.clientCertFile === "") !== (tls.clientKeyFile === "")) {
    const files = `key: ${tls.clientKeyFile}, cert: ${tls.clientCertFile}`;
    throw new Error(`ClientKeyFile and ClientCertFile must both be present or both absent: ${files}]`);
  }
  const own = tls.clientCertFile !== "" && tls.certFile !== "";
  const files = own ? { certFile: tls.clientCertFile, keyFile: tls.clientKeyFile } : {};
  return new DialTls({ ...tls, ...files, skipVerification: tls.selfSigned }, logger);
}

/** Checks that the connecting member's certificate matches its address. */
async function checkPeerCertificate(socket: TLSSocket, resolver: Resolver): Promise<string | undefined> {
  const certificate = verifiedPeer(socket);
  if (certificate === undefined) return undefined;
  return sanProblem(certificate, socket.remoteAddress ?? "", resolver);
}
