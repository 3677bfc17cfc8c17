// Collects an observation of an EKS cluster, whose etcd only AWS can reach: from AWS's APIs, and from the
// cluster's API server.

import type { EksAnswers } from "../facts/eks-facts.ts";
import { type EksView, OBSERVATION_FORMAT, type Observation } from "../model/observation.ts";
import { Deadline } from "./collect/deadline.ts";
import { loadClients } from "./collect/eks/aws-reader.ts";
import { collectEks } from "./collect/eks/eks.ts";
import { type Identified, identifyCluster } from "./collect/eks/identify.ts";
import { known } from "./collect/known.ts";
import { withDirectRequests } from "./collect/kubernetes/direct.ts";
import { type EksAsked, eksInKubeconfig, isEks } from "./collect/kubernetes/eks-cluster.ts";
import type { KubeSource } from "./collect/kubernetes/kubeconfig.ts";
import { type CollectedRoute, followAnonymously, followRoute, prepare } from "./collect/kubernetes/route.ts";
import {
  contextsFor,
  type EksFound,
  eksTarget,
  type KubernetesAsked,
  mayLeadTo,
} from "./kubernetes-target.ts";

/** Operators cannot start or stop these members. */
const NO_SUPERVISOR = { kind: "unknown", logs: "" } as const;

/**
 * The share of the deadline for AWS. The rest is reserved for the endpoint, which must not look unreachable
 * only because AWS was slow.
 */
const AWS_SHARE = 0.7;

/** Undefined if AWS does not confirm a cluster that has only the credential plugin in common with EKS. */
export async function lookAtKubeconfigsEks(
  asked: EksAsked,
  timeoutMillis: number,
  kubeconfig: KubeSource,
): Promise<Observation | undefined> {
  const found = { foundBy: kubeconfig.foundBy, kubeconfig };
  if (isEks(asked.access!)) return await lookAtEks(asked, timeoutMillis, found);
  const identified = await identifyCluster(asked, timeoutMillis * AWS_SHARE);
  return identified.cluster && (await lookAtEks(asked, timeoutMillis, found, identified));
}

/** Finds the cluster of --eks in AWS, and then the context that leads to it. */
export async function findNamedEks(
  named: EksAsked,
  kubernetes: KubernetesAsked,
  timeoutMillis: number,
): Promise<{ readonly asked: EksAsked; readonly found: EksFound; readonly identified: Identified }> {
  const contexts = await contextsFor(kubernetes);
  const access = kubernetes.context === "" ? contexts.find((one) => mayLeadTo(one, named)) : contexts[0];
  const hint = access && eksInKubeconfig(access);
  const login = named.profile === "" ? { ...hint, profile: hint?.profile ?? "" } : {};
  const through = access && {
    ...named,
    ...login,
    name: named.name,
    region: named.region || (hint?.region ?? ""),
    access,
    isNamed: true,
  };
  let asked = (kubernetes.context !== "" && through) || named;
  let identified = await identifyCluster(asked, timeoutMillis * AWS_SHARE);
  // The cluster may be in an account that only the kubeconfig's login reaches.
  if (
    through &&
    asked === named &&
    !identified.cluster &&
    /absent|denied|credentials|region/.test(identified.cause)
  ) {
    const second = await identifyCluster(through, timeoutMillis * AWS_SHARE);
    if (second.cluster) [asked, identified] = [through, second];
  }
  return { asked, identified, found: eksTarget(named, kubernetes, contexts, identified.cluster) };
}

export async function lookAtEks(
  asked: EksAsked,
  timeoutMillis: number,
  { foundBy, kubeconfig, gaps: notes = [] }: EksFound = { foundBy: "--eks" },
  identified?: Identified,
): Promise<Observation> {
  // Loading blocks this process for a while, in which the API server would seem slow.
  if (kubeconfig !== undefined) await loadClients();
  const following = kubeconfig && followKubeconfig(kubeconfig, timeoutMillis);
  const target = identified ?? (await identifyCluster(asked, timeoutMillis * AWS_SHARE));
  const [{ eks, gaps }, own] = await Promise.all([collectEks(asked, target), following]);
  const deadline = new Deadline(timeoutMillis * (1 - AWS_SHARE) + target.deadline.left());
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
