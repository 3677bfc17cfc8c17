// Endpoints, TLS files and credentials for reaching the members, read once and shared by the collectors for
// gRPC and HTTP.
import { ServiceClient } from "../../../../client/services/service-client.ts";
import type { ClientOptions } from "../../../../client/transport/rpc.ts";
import type { TlsOptions } from "../../../../client/transport/secure-context.ts";

export type Connection = {
  readonly endpoints: readonly string[];
  readonly tls: TlsOptions | undefined;
  readonly auth: Pick<ClientOptions, "username" | "password" | "token">;
  /**
   * Extra URLs that serve /metrics and /health without a client certificate: kubeadm's http://127.0.0.1:2381.
   */
  readonly metricsUrls: readonly string[];
};

export function clientAt(endpoint: string, { tls, auth }: Pick<Connection, "tls" | "auth">): ServiceClient {
  return new ServiceClient({ endpoints: [endpoint], ...(tls && { tls }), ...auth });
}
