// The interface between a member and the dashboard that it serves. The dashboard has no direct access to the member's
// store. It reads data only as a client, so all permission checks apply.
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Duplex } from "node:stream";
import type { Relay } from "../ports/call.ts";
import type { RequestLine } from "../service/audit/line.ts";
import { relayOf } from "./audit/relay.ts";
import { socketOf } from "./http1/connection.ts";
import { type ExceptionHandler, exceptionHandlerOf } from "./net/containment.ts";

type Member = {
  readonly id: bigint;
  readonly name: string;
  readonly peerUrls: readonly string[];
  readonly clientUrls: readonly string[];
  readonly isLearner: boolean;
};

export type DashboardHost = {
  readonly name: string;
  readonly endpoint: string;
  readonly writable: boolean;
  readonly forbidsSecrets: boolean;
  /** The --listen-metrics address of `cairn backup`, or "". */
  readonly backupUrl: string;
  /** Host names under which the page may be opened without TLS, in addition to IP addresses and localhost. */
  readonly hosts: readonly string[];
  /** Paths of the TLS files, or "". They are only used to fetch the other members' metrics. */
  readonly files: { readonly cacert: string; readonly cert: string; readonly key: string };
  /** Opens a gRPC connection to this member on behalf of a browser, with the permissions of its certificate. */
  dial(browser: Relay): Duplex;
  /** Finds the request that created a revision in this member's audit log. */
  auditLine(revision: number): Promise<RequestLine | undefined>;
  /** If `isPeek` is true, metrics that cover the time since the last scrape are not reset. */
  metricsText(isPeek: boolean): string;
  members(): { readonly clusterId: bigint; readonly members: readonly Member[] };
  isAuthEnabled(): boolean;
};

/** What the listener knows about the connection of a request. */
export type Visit = {
  readonly browser: Relay;
  readonly isSecure: boolean;
  readonly onException: ExceptionHandler;
};

/**
 * The owner of the listener must call this. A member's dashboard is bundled apart from the server, and its own copy of
 * these functions would know nothing about the server's connections (decision 232).
 */
export function visitOf(request: IncomingMessage): Visit {
  return {
    browser: relayOf(request, "dashboard"),
    isSecure: "encrypted" in socketOf(request),
    onException: exceptionHandlerOf(request),
  };
}

export type DashboardHandler = {
  handle(request: IncomingMessage, response: ServerResponse, visit: Visit): void;
  close(): Promise<void>;
};

export type OpenDashboard = (host: DashboardHost) => Promise<DashboardHandler>;
