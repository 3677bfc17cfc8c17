// What the dashboard reads from one cluster with the command's own credentials: members, status and metrics.
import { Client } from "../../../client/client.ts";
import type { ClientOptions } from "../../../client/options.ts";
import { httpGet } from "../../../client/transport/http-get.ts";
import type { TlsOptions } from "../../../client/transport/secure-context.ts";
import { hexId } from "../../../core/cluster/ids.ts";
import type { MemberListResponse, StatusResponse } from "../../../wire/generated/etcdserverpb.ts";
import type { Target } from "../../doctor/model/observation.ts";
import { baseOf } from "../../doctor/observe/collect/member-pages.ts";
import { connectionOf } from "../../doctor/observe/look.ts";
import type { Found } from "../../doctor/observe/target.ts";
import type { Listed } from "../../host/cluster/peer.ts";
import { listed } from "../../host/cluster/peer.ts";

export type Roster = { readonly clusterId: string; readonly members: readonly Listed[] };

export function rosterOf({ header, members }: MemberListResponse): Roster {
  return { clusterId: hexId(header?.clusterId ?? 0n), members: members.map(listed) };
}

export type Source = {
  readonly name: string;
  readonly target: Target;
  /** The --listen-metrics address of the cluster's backup, or "". */
  readonly backupUrl: string;
  /** The endpoints and the command's own credentials. */
  readonly clientOptions: ClientOptions;
  status(endpoint: string): Promise<StatusResponse>;
  /** With `isPeek`, the read does not reset Cairn's "since the last scrape" metrics, which are meant for Prometheus. */
  metrics(endpoint: string, isPeek: boolean): Promise<string>;
  /** Lists the members while no page is open. Rejects if that requires authentication. */
  roster(): Promise<Roster>;
  close(): Promise<void>;
};

/** Shorter than the time between samples, so that an unresponsive member does not stall the page. */
export const PROBE_MILLIS = 2000;

export function remoteSource(name: string, found: Found, backupUrl = ""): Source {
  const { endpoints, tls, auth, metricsUrls } = connectionOf(found);
  const options = { endpoints, ...auth, ...(tls === undefined ? {} : { tls }) };
  const client = new Client({ ...options, connectTimeoutMillis: PROBE_MILLIS / 2 });
  return {
    name,
    target: found.target,
    backupUrl,
    clientOptions: options,
    status: (endpoint) => client.maintenance.status({ endpoint, timeoutMillis: PROBE_MILLIS }),
    roster: async () =>
      rosterOf(await client.cluster.memberList({ serializable: true, timeoutMillis: PROBE_MILLIS })),
    metrics: (endpoint, isPeek) =>
      fetchMetrics(endpoint, tls, isPeek).catch((error: unknown) => {
        const url = metricsUrls[endpoints.indexOf(endpoint)];
        if (url === undefined) throw error;
        return fetchMetrics(url.replace(/\/metrics$/, ""), tls, isPeek);
      }),
    close: () => client.close(),
  };
}

async function fetchMetrics(endpoint: string, tls: TlsOptions | undefined, isPeek: boolean): Promise<string> {
  const url = `${baseOf(endpoint, tls !== undefined)}/metrics${isPeek ? "?peek" : ""}`;
  const response = await httpGet(url, PROBE_MILLIS, tls);
  if (response.ok && response.code === 200) return response.body;
  throw new Error(response.ok ? `HTTP ${response.code}` : response.error);
}
