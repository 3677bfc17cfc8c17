// Collects one observation: runs all collectors in parallel within one deadline.

import { hostname } from "node:os";
import { errorText } from "../../base/error-text.ts";
import { readCaFile, readKeyPair } from "../../cli/connection/tls-files.ts";
import { ExitError } from "../../cli/exit.ts";
import { failureOf } from "../host/cluster/failure.ts";
import { type Listed, sharesUrl } from "../host/cluster/peer.ts";
import { certificateView } from "./collect/certificate.ts";
import type { Connection } from "./collect/connection.ts";
import { Deadline, type Extension } from "./collect/deadline.ts";
import { hintsAfter, localEntry, type Stored } from "./collect/hints.ts";
import { historyOf, readHistory } from "./collect/history.ts";
import { withKeys } from "./collect/key-sizes.ts";
import { known } from "./collect/known.ts";
import { withKubeadmObjects } from "./collect/kubeadm-objects.ts";
import type { ApiLogin } from "./collect/kubernetes/api-connection.ts";
import { withAuditLog } from "./collect/kubernetes/audit-log.ts";
import type { KubeSource } from "./collect/kubernetes/kubeconfig.ts";
import type { CollectedKubernetes } from "./collect/kubernetes/kubernetes.ts";
import { lookUpServer, tryLocalServer, tryOwnKubeconfig } from "./collect/kubernetes/route.ts";
import { withLoad } from "./collect/load-sample.ts";
import { type CollectedMembers, collectMembers } from "./collect/members.ts";
import { type NodeOptions, Nodes } from "./collect/nodes.ts";
import { peerTlsOf, withPaths } from "./collect/paths.ts";
import { peerConnectionsSince, readSockets } from "./collect/peer-connections.ts";
import { DoctorExit } from "./exit.ts";
import { allFindings } from "./findings/all.ts";
import { type KubernetesAsked, type Scope, scopeOf } from "./kubernetes-target.ts";
import {
  type CertificateView,
  type Gap,
  OBSERVATION_FORMAT,
  type Observation,
  type RouteView,
} from "./observation.ts";
import { withoutSecrets } from "./secrets.ts";
import type { Found } from "./target.ts";

export type LookOptions = {
  readonly timeoutMillis: number;
  /** The longer timeout for a slow cluster. Absent if the operator has chosen the timeout. */
  readonly extension?: Extension | undefined;
  readonly node: NodeOptions;
  /** The URL of a Prometheus server with the members' metrics; "" = none. */
  readonly prometheus: string;
  /** Count keys by prefix even if the database has no problem. */
  readonly keys: boolean;
  readonly kubernetes: KubernetesAsked;
  /** For clusters of EKS. "" = as the kubeconfig says. */
  readonly aws: { readonly region: string; readonly profile: string; readonly logs: boolean };
};

export async function look(found: Found, options: LookOptions): Promise<Observation> {
  return withoutSecrets(await observe(found, options));
}

async function observe(found: Found, options: LookOptions): Promise<Observation> {
  let deadline = new Deadline(options.timeoutMillis, options.extension);
  const scope = await scopeOf(found, options.kubernetes);
  if (scope.eks !== undefined) return await lookAtAws(scope, options, deadline);
  const { kubernetes } = scope;
  const resolved =
    kubernetes && (await deadline.suspended(() => lookUpServer(kubernetes, options.timeoutMillis)));
  const machine = new Nodes(options.node);
  const sockets = scope.etcd ? readSockets() : Promise.resolve(undefined);
  const unusable: Gap[] = [];
  const connection = scope.etcd ? connectionOrGap(found, unusable) : undefined;
  const ask = async (own: readonly Stored[], hints: readonly Listed[]): Promise<CollectedMembers> =>
    connection === undefined
      ? NO_MEMBERS
      : await collectMembers(connection, deadline, {
          locals: own.map((member) => localEntry(member, connection.endpoints)),
          hints,
          peerTls: own[0] && peerTlsOf(own[0].flags, options.node.root),
        });
  const here = await deadline.suspended(() => machine.at(scope.etcd ? found.target.endpoints : []));
  const [first, api, past] = await Promise.all([
    ask(here, []),
    kubernetes === undefined ? NO_KUBERNETES : lookAtKubernetes({ ...kubernetes, resolved }, deadline),
    options.prometheus === "" ? { gaps: [] } : readHistory(options.prometheus, deadline),
  ]);
  // Reading a directory takes as long as its size demands.
  const locals = await deadline.suspended(() =>
    machine.own(scope.etcd ? found.target.endpoints : [], first.members),
  );
  const { extendedFor } = deadline;
  const hasSecret = Boolean(found.auth.username ?? found.auth.token);
  const hints = hintsAfter(first.survey, locals, hasSecret, api.kubernetes?.etcdUrls);
  // A hint for a node that was surveyed may still give it an id.
  const isNew = ({ id, clientUrls }: Listed): boolean =>
    !first.survey.some(
      (peer) => (id === "" || peer.id !== "") && clientUrls.every((url) => sharesUrl(peer.clientUrls, [url])),
    );
  const asksAgain = hints.some(isNew);
  if (asksAgain)
    deadline = new Deadline(options.timeoutMillis, extendedFor === undefined ? options.extension : undefined);
  const { members, survey, gaps } = asksAgain ? await ask(locals, hints) : first;
  const own = historyOf("history" in past ? past.history : undefined, members);
  // The remaining steps have short limits of their own, and must run even if a remote member has used up the time.
  const rest = (): Deadline => new Deadline(options.timeoutMillis);
  const [local, peerConnections] = await Promise.all([
    machine.end(locals, members, rest()),
    locals.length === 0 ? undefined : peerConnectionsSince(sockets, members),
  ]);
  const [node, ...otherNodes] = local.nodes;
  const seen = known<Observation>({
    format: OBSERVATION_FORMAT,
    takenAt: new Date().toISOString(),
    target: scope.etcd
      ? {
          ...found.target,
          supervisor: node?.supervisor ?? found.target.supervisor,
          endpoints: reachedEndpoints(found, members),
        }
      : kubernetesTarget(found, scope.kubernetes),
    members,
    survey,
    clientCertificate: connection === undefined ? undefined : clientCertificateOf(connection, found),
    node,
    otherNodes: otherNodes.length === 0 ? undefined : otherNodes,
    hostname: hostname(),
    peerConnections,
    extendedFor: extendedFor ?? deadline.extendedFor,
    kubernetes: api.kubernetes,
    history: own.history,
    gaps: [...unusable, ...gaps, ...api.gaps, ...local.gaps, ...past.gaps, ...own.gaps],
  });
  const { root } = options.node;
  const isAdmin = kubernetes !== undefined && scope.isAdmin === true;
  const isReached = api.kubernetes?.replicas.some(({ reached }) => reached) === true;
  const route = known<RouteView>({
    lookup: resolved,
    kubeconfig: isAdmin && isReached ? await tryOwnKubeconfig(kubernetes, rest(), resolved) : undefined,
    local: isAdmin ? await tryLocalServer(seen, rest(), root) : undefined,
  });
  const observation = kubernetes === undefined ? seen : { ...seen, route };
  if (connection === undefined) return observation;
  const audited = await withAuditLog(await withKubeadmObjects(observation, connection, rest(), root), root);
  const probed = await withLoad(await withPaths(audited, connection, rest(), root), connection);
  return await withKeys(probed, allFindings(), connection, rest(), options.keys);
}

/** The kubeconfig leads to a cluster of EKS. */
async function lookAtAws(
  { eks, kubernetes }: Scope,
  { aws }: LookOptions,
  deadline: Deadline,
): Promise<Observation> {
  const { lookAtEks } = await import("./look-eks.ts");
  const { name, region, profile } = eks!;
  const asked = { name, region: aws.region || region, profile: aws.profile || profile, logs: aws.logs };
  return await lookAtEks(asked, deadline.left(), { foundBy: kubernetes!.foundBy, kubeconfig: kubernetes! });
}

function clientCertificateOf({ tls }: Connection, { files }: Found): CertificateView | undefined {
  if (tls?.cert === undefined) return undefined;
  try {
    return certificateView(Buffer.from(tls.cert), files.cert);
  } catch {
    return undefined; // the connections fail for it, and say so
  }
}

const NO_MEMBERS: CollectedMembers = { members: [], survey: [], gaps: [] };
const NO_KUBERNETES: CollectedKubernetes = { gaps: [] };

/** Loaded only where a kubeconfig is used. */
async function lookAtKubernetes(
  source: KubeSource & Pick<ApiLogin, "resolved">,
  deadline: Deadline,
): Promise<CollectedKubernetes> {
  const { collectKubernetes } = await import("./collect/kubernetes/kubernetes.ts");
  const first = await collectKubernetes(source, deadline);
  const { server, replicas = [] } = first.kubernetes ?? {};
  const isLate = replicas.every(
    ({ failedAt, error = "" }) => failedAt !== "tcp" && failureOf(error).kind === "silent",
  );
  const why = `${server} accepts connections, but responds late`;
  return replicas.length > 0 && isLate && deadline.extend(why) ? collectKubernetes(source, deadline) : first;
}

function kubernetesTarget({ target }: Found, source: KubeSource | undefined): Observation["target"] {
  const foundBy = source?.foundBy ?? "--context";
  return { ...target, kind: "kubernetes", foundBy, endpoints: [], etcdctlFlags: [] };
}

/** Printed commands address all members, including those that were only found through others. */
function reachedEndpoints({ target }: Found, members: Observation["members"]): readonly string[] {
  const others = members
    .map(({ endpoint }) => endpoint)
    .filter((endpoint) => !target.endpoints.includes(endpoint));
  return [...target.endpoints, ...others];
}

/** A certificate that the member itself uses may be the very reason why it is down. */
function connectionOrGap(found: Found, gaps: Gap[]): Connection | undefined {
  try {
    return connectionOf(found);
  } catch (error) {
    if (!found.isLocal) throw error;
    gaps.push({
      what: "the members",
      why: errorText(error),
      advice: "name usable files with --cacert, --cert and --key",
    });
    return undefined;
  }
}

export function connectionOf({ target, files, insecureSkipVerify, metricsUrls, auth }: Found): Connection {
  const { cacert, cert, key } = files;
  const isPlain = cacert + cert === "" && !insecureSkipVerify;
  try {
    const tls = isPlain
      ? undefined
      : {
          ...(cert === "" ? {} : readKeyPair(cert, key)),
          ...(cacert === "" ? {} : { ca: readCaFile(cacert) }),
          insecureSkipVerify,
        };
    return { endpoints: target.endpoints, tls, auth, metricsUrls };
  } catch (error) {
    const advice = /permission denied/.test(errorText(error))
      ? " (run the doctor as root, or name files that you may read with --cacert, --cert and --key)"
      : "";
    throw new ExitError(DoctorExit.CouldNotLook, `${errorText(error)}${advice}`);
  }
}
