// Checks whether the API server of an EKS cluster is ready. Uses several new connections, because a load
// balancer can hide one bad replica. These paths need no login.

import type { ApiServerView, KubernetesView } from "../../observation.ts";
import type { Deadline } from "../deadline.ts";
import { ApiConnection } from "../kubernetes/api-connection.ts";

const CONNECTIONS = 5;
const PROBE_MILLIS = 4000;
const PATH = "/readyz?verbose";

export type Endpoint = {
  readonly server: string;
  /** Base64, as in the response of DescribeCluster. */
  readonly authority: string;
};

export async function probeEndpoint(
  { server, authority }: Endpoint,
  deadline: Deadline,
): Promise<KubernetesView> {
  const tls = authority === "" ? {} : { ca: Buffer.from(authority, "base64") };
  const probe = async (): Promise<ApiServerView> => {
    const connection = new ApiConnection({ server, tls: { ...tls, insecureSkipVerify: false } }, deadline);
    const answer = await connection.get(PATH, PROBE_MILLIS).finally(() => connection.close());
    if (!answer.ok) return { reached: false, failedAt: answer.failedAt, error: answer.error, http: {} };
    const { code, body, millis } = answer;
    return { reached: true, http: { [PATH]: { code, body, millis } } };
  };
  return { server, replicas: await Promise.all(Array.from({ length: CONNECTIONS }, probe)) };
}
