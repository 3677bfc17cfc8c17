// Collects an observation of an EKS cluster, whose etcd only AWS can reach: from AWS's APIs, and from the
// cluster's API server.
import { Deadline } from "./collect/deadline.ts";
import { loadClients } from "./collect/eks/aws-reader.ts";
import { collectEks, type EksAsked } from "./collect/eks/eks.ts";
import { known } from "./collect/known.ts";
import { withDirectRequests } from "./collect/kubernetes/direct.ts";
import type { KubeSource } from "./collect/kubernetes/kubeconfig.ts";
import { type CollectedRoute, followAnonymously, followRoute, prepare } from "./collect/kubernetes/route.ts";
import type { EksAnswers } from "./facts/eks-facts.ts";
import type { EksFound } from "./kubernetes-target.ts";
import { type EksView, OBSERVATION_FORMAT, type Observation } from "./observation.ts";

/** Operators cannot start or stop these members. */
const NO_SUPERVISOR = { kind: "unknown", logs: "" } as const;

/**
 * The share of the deadline for AWS. The rest is reserved for the endpoint, which must not look unreachable
 * only because AWS was slow.
 */
const AWS_SHARE = 0.7;

export async function lookAtEks(
  asked: EksAsked,
  timeoutMillis: number,
  { foundBy, kubeconfig, gaps: notes = [] }: EksFound = { foundBy: "--eks" },
): Promise<Observation> {
  const deadline = new Deadline(timeoutMillis);
  // Loading blocks this process for a while, in which the API server would seem slow.
  if (kubeconfig !== undefined) await loadClients();
  const [{ eks, gaps }, own] = await Promise.all([
    collectEks(asked, new Deadline(timeoutMillis * AWS_SHARE)),
    kubeconfig && followKubeconfig(kubeconfig, timeoutMillis),
  ]);
  const api = own?.kubernetes ? own : await followEndpoint(eks, deadline);
  const observation = known<Observation>({
    format: OBSERVATION_FORMAT,
    takenAt: new Date().toISOString(),
    target: { kind: "eks", foundBy, endpoints: [], etcdctlFlags: [], supervisor: NO_SUPERVISOR },
    members: [],
    eks,
    kubernetes: api?.kubernetes,
    route: { ...own?.route, ...api?.route },
    gaps: [...gaps, ...(own?.gaps ?? []), ...notes],
  });
  return await withDirectRequests(observation, undefined, undefined);
}

/** The client's own path is examined as for any other cluster, so that AWS is not blamed for it. */
async function followKubeconfig(source: KubeSource, timeoutMillis: number): Promise<CollectedRoute> {
  const [prepared] = await prepare([source], timeoutMillis);
  return followRoute(
    prepared!,
    { isAdmin: false, own: {}, prepared: undefined },
    new Deadline(timeoutMillis),
  );
}

/** Without a kubeconfig, the health pages of the endpoint that AWS names can still be read. */
function followEndpoint(eks: EksView | undefined, deadline: Deadline): Promise<CollectedRoute> | undefined {
  const { endpoint, certificateAuthority } = ((eks?.answers ?? {}) as EksAnswers).DescribeCluster ?? {};
  const ca = Buffer.from(certificateAuthority?.data ?? "", "base64");
  return endpoint === undefined ? undefined : followAnonymously(endpoint, ca, deadline.left());
}
