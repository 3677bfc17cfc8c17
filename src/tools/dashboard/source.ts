// How the dashboard reaches one cluster, and the source that does so over the network.
import { Client } from "../../client/client.ts";
import type { ClientOptions } from "../../client/options.ts";
import { httpGet } from "../../client/transport/http-get.ts";
import type { TlsOptions } from "../../client/transport/secure-context.ts";
import type { StatusResponse } from "../../wire/generated/etcdserverpb.ts";
import { baseOf } from "../doctor/collect/member-pages.ts";
import { connectionOf } from "../doctor/look.ts";
import type { Target } from "../doctor/observation.ts";
import type { Found } from "../doctor/target.ts";

export type Source = {
  readonly name: string;
  readonly target: Target;
  /** For a browser whose verified certificate has this common name. */
  clientOptions(commonName: string | undefined): ClientOptions;
  /** Undefined if asking would need rights that the viewer has not given. */
  status(endpoint: string, viewer: Client): Promise<StatusResponse | undefined>;
  metrics(endpoint: string): Promise<string>;
  close(): Promise<void>;
};

/** Shorter than the time between samples, so that a silent member does not stop the page. */
export const PROBE_MILLIS = 2000;

export function remoteSource(name: string, found: Found): Source {
  const { endpoints, tls, auth, metricsUrls } = connectionOf(found);
  const options = { endpoints, ...auth, ...(tls === undefined ? {} : { tls }) };
  const client = new Client({ ...options, connectTimeoutMillis: PROBE_MILLIS / 2 });
  return {
    name,
    target: found.target,
    clientOptions: () => options,
    status: (endpoint) => client.maintenance.status({ endpoint, timeoutMillis: PROBE_MILLIS }),
    metrics: (endpoint) =>
      fetchMetrics(endpoint, tls).catch((error: unknown) => {
        const url = metricsUrls[endpoints.indexOf(endpoint)];
        if (url === undefined) throw error;
        return fetchMetrics(url.replace(/\/metrics$/, ""), tls);
      }),
    close: () => client.close(),
  };
}

async function fetchMetrics(endpoint: string, tls: TlsOptions | undefined): Promise<string> {
  const answer = await httpGet(`${baseOf(endpoint, tls !== undefined)}/metrics`, PROBE_MILLIS, tls);
  if (answer.ok && answer.code === 200) return answer.body;
  throw new Error(answer.ok ? `HTTP ${answer.code}` : answer.error);
}
