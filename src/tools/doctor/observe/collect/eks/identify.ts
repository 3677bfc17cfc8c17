// Finds the EKS cluster that was meant, and the login that can see it. A cluster of the same name in another account
// must never be taken for it.
import { sh } from "../../../../../base/shell.ts";
import type { EksCluster } from "../../../facts/eks-facts.ts";
import type { Gap } from "../../../model/observation.ts";
import { Deadline } from "../deadline.ts";
import { type EksAsked, eksNamed, isSameCluster } from "../kubernetes/eks-cluster.ts";
import { type AwsCause, awsCause, awsGap } from "./aws-gap.ts";
import { type AwsLogin, awsLogins } from "./aws-login.ts";
import { AwsReader } from "./aws-reader.ts";

export type Identified = {
  readonly login: AwsLogin;
  /** The time that is left for AWS. */
  readonly deadline: Deadline;
} & (
  | { readonly cluster: EksCluster }
  | { readonly cluster?: undefined; readonly gap: Gap; readonly cause: AwsCause }
);

/** Causes that may be different with another login. */
const OF_LOGIN: ReadonlySet<AwsCause> = new Set(["absent", "denied", "credentials", "expired"]);

/** Never rejects. */
export async function identifyCluster(asked: EksAsked, timeoutMillis: number): Promise<Identified> {
  const logins = await awsLogins(asked);
  const deadline = new Deadline(timeoutMillis);
  const failures: (Identified & { readonly cause: AwsCause })[] = [];
  for (const login of logins) {
    const found = await describe(asked, login, deadline);
    if (found.cluster !== undefined) return found;
    failures.push(found);
    if (!OF_LOGIN.has(found.cause)) break;
  }
  return failures.find(({ cause }) => cause !== "credentials") ?? failures[0]!;
}

async function describe(asked: EksAsked, given: AwsLogin, deadline: Deadline): Promise<Identified> {
  const reader = new AwsReader(given, deadline);
  const what = `cluster ${asked.name || `at ${asked.access?.server}`}`;
  const found = () => ({ login: { ...given, region: reader.region }, deadline });
  try {
    await reader.findRegion();
    let other: EksCluster | undefined;
    for await (const names of asked.name
      ? [[asked.name]]
      : reader.pages<string>("eks", "ListClusters", {}, "clusters"))
      for (const name of names) {
        const answer = await reader.ask<{ cluster: EksCluster & Record<string, unknown> }>(
          "eks",
          "DescribeCluster",
          { name },
        );
        // Tags are free text and may contain secrets.
        const { tags: _, clientRequestToken: __, ...cluster } = answer.cluster;
        if (isMeant(cluster, asked)) return { ...found(), cluster };
        other = cluster;
      }
    return {
      ...found(),
      cause: "absent",
      gap: otherClusterGap(what, asked.name ? other : undefined, reader.region),
    };
  } catch (error) {
    const operation = reader.failures.get(error) ?? "DescribeCluster";
    const call = { service: "eks", operation, cluster: asked.name || "NAME", ...found().login } as const;
    return { ...found(), cause: awsCause(error), gap: awsGap(what, error, call) };
  } finally {
    // Not awaited, because a client may still hang at its login.
    void reader.close();
  }
}

function isMeant(cluster: EksCluster, { account, access, isNamed = false }: EksAsked): boolean {
  if (account !== undefined && eksNamed(cluster.arn ?? "").account !== account) return false;
  return access === undefined || (isSameCluster(cluster, access) ?? isNamed);
}

function otherClusterGap(what: string, other: EksCluster | undefined, region: string): Gap {
  const advice = "name a profile of the cluster's account with --profile";
  if (other === undefined)
    return { what, why: `your AWS login sees no cluster with this endpoint in ${region}`, advice };
  const update = sh`aws eks update-kubeconfig --name ${other.name} --region ${region}`;
  return {
    what,
    why: `your AWS login sees another cluster of this name, ${other.arn} at ${other.endpoint ?? "no endpoint"}`,
    advice: `${advice}. If the cluster was created again, point kubectl at the new one: ${update}`,
  };
}
