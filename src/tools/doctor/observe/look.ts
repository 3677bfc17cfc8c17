// Collects one observation: runs all collectors in parallel within one deadline.

import { hostname } from "node:os";
import { errorText } from "../../../base/error-text.ts";
import { readTlsFiles } from "../../../cli/connection/tls-files.ts";
import { ExitError } from "../../../cli/exit.ts";
import { unlessRefused } from "../../../node/host/unless-refused.ts";
import { distrustedPrograms } from "../../../node/programs.ts";
import { type Listed, sharesUrl } from "../../host/cluster/peer.ts";
import type { Attempt } from "../model/attempt.ts";
import { DoctorExit } from "../model/exit.ts";
import {
  type CertificateView,
  type Gap,
  OBSERVATION_FORMAT,
  type Observation,
} from "../model/observation.ts";
import { withoutSecrets } from "../model/secrets.ts";
import { certificateView } from "./collect/certificate.ts";
import type { Connection } from "./collect/connection.ts";
import { Cutoff, Deadline, type Extension } from "./collect/deadline.ts";
import { acrossExits } from "./collect/exits.ts";
import { hintsAfter, localEntry, type Stored } from "./collect/hints.ts";
import { historyOf, readHistory } from "./collect/history.ts";
import { withKeys } from "./collect/key-sizes.ts";
import { known } from "./collect/known.ts";
import { withAuditLog } from "./collect/kubernetes/audit-log.ts";
import type { KubeSource } from "./collect/kubernetes/kubeconfig.ts";
import { ownKubeconfig } from "./collect/kubernetes/own-kubeconfig.ts";
import type { CollectedRoute } from "./collect/kubernetes/route.ts";
import { withLoad } from "./collect/load-sample.ts";
import { type CollectedMembers, collectMembers, type Leads } from "./collect/members.ts";
import { type NodeOptions, Nodes } from "./collect/nodes.ts";
import { ownHostsOf } from "./collect/own-addresses.ts";
import { peerTlsOf, withPaths } from "./collect/paths.ts";
import { peerConnectionsSince, readSockets } from "./collect/peer-connections.ts";
import { Processes } from "./collect/processes.ts";
import { withStores } from "./collect/stores.ts";
import { isOfThisMachine, type KubernetesAsked, type Scope, scopeOf } from "./kubernetes-target.ts";
import type { Found } from "./target.ts";

export type LookOptions = {
  readonly timeoutMillis: number;
  /** The longer timeout for a slow cluster. Absent if the operator has chosen the timeout. */
  readonly extension?: Extension | undefined;
  readonly cutoff?: Cutoff;
  readonly node: NodeOptions;
  /** The URL of a Prometheus server with the members' metrics; "" = none. */
  readonly prometheus: string;
  /** Count keys by prefix even if the database has no problem. */
  readonly keys: boolean;
  /** Whether the readings so far call for these costly details. */
  readonly needsLoad?: (observation: Observation) => boolean;
  readonly needsKeys?: (observation: Observation) => boolean;
  readonly kubernetes: KubernetesAsked;
  /** For clusters of EKS. "" = as the kubeconfig says. */
  readonly aws: { readonly region: string; readonly profile: string; readonly logs: boolean };
  /** Tries the user's request while the collectors run. */
  readonly attempt?: (scope: Scope) => Promise<Attempt | undefined>;
};

export async function look(found: Found, options: LookOptions): Promise<Observation> {
  const scope = await scopeOf(found, options.kubernetes);
  const { cutoff = new Cutoff(Number.POSITIVE_INFINITY) } = options;
  const trying = cutoff.run("details", "your command", () => options.attempt?.(scope));
  const observing = acrossExits(() => observe(found, scope, options, cutoff), cutoff);
  return await withAttempt(trying, observing);
}

/** Waits for the attempt and the observation, and removes the secrets from both. */
export async function withAttempt(
  trying: Promise<Attempt | undefined> | Attempt | undefined,
  looking: Promise<Observation>,
): Promise<Observation> {
  const [attempt, observation] = await Promise.all([trying, looking]);
  const advice = "let only root change that path, or install the program elsewhere";
  const unused = [...distrustedPrograms].map(([path, why]) => ({
    what: `what ${path} would show`,
    why,
    advice,
  }));
  return withoutSecrets({
    ...observation,
    gaps: [...observation.gaps, ...unused],
    ...(attempt && { attempt }),
  });
}

async function observe(found: Found, scope: Scope, options: LookOptions, cutoff: Cutoff) {
  const ofEks = scope.eks && (await lookAtAws(scope, options));
  if (ofEks !== undefined) return ofEks;
  const { root = "" } = options.node;
  const { prometheus } = options;
  const isLab = process.env["CAIRN_LAB_COMMAND"] !== undefined;
  const isControlPlane =
    found.by === "machine" && !isLab && (await isOfThisMachine(scope, options.kubernetes));
  const followRoute = await routeOf(scope, root, options.timeoutMillis);
  const programs = isControlPlane ? await Processes.begin(root) : undefined;
  const machine = new Nodes(options.node);
  const sockets = scope.etcd ? readSockets() : Promise.resolve(undefined);
  const unusable: Gap[] = [];
  const connection = scope.etcd ? connectionOrGap(found, unusable) : undefined;
  const ask = async (own: readonly Stored[], hints: readonly Listed[], keep?: Leads["keep"]) =>
    connection === undefined
      ? NO_MEMBERS
      : await collectMembers(connection, deadline, {
          locals: own.map((member) => localEntry(member, connection.endpoints)),
          hints,
          keep,
          peerTls: own[0] && peerTlsOf(own[0].flags, options.node.root),
        });
  const here = await machine.at(scope.etcd ? found.target.endpoints : []);
  let deadline = new Deadline(options.timeoutMillis, options.extension);
  const [first = NO_MEMBERS, api, past = { gaps: [] }] = await Promise.all([
    cutoff.run<CollectedMembers>("servers", "the members", (keep) => ask(here, [], keep)),
    followRoute &&
      cutoff.run<CollectedRoute>("servers", "the API server", (keep) => followRoute(deadline, keep)),
    cutoff.run("servers", "Prometheus", () => (prometheus ? readHistory(prometheus, deadline) : undefined)),
  ]);
  const locals = await machine.own(scope.etcd ? found.target.endpoints : [], first.members, cutoff);
  const { extendedFor } = deadline;
  const hasSecret = Boolean(found.auth.username ?? found.auth.token);
  const hints = hintsAfter(first.survey, locals, hasSecret, api?.kubernetes?.etcdUrls);
  // A hint about a node that was already surveyed is still new if it supplies the node's missing id.
  const isNew = ({ id, clientUrls }: Listed): boolean =>
    !first.survey.some(
      (peer) => (id === "" || peer.id !== "") && clientUrls.every((url) => sharesUrl(peer.clientUrls, [url])),
    );
  const asksAgain = hints.some(isNew);
  if (asksAgain)
    deadline = new Deadline(options.timeoutMillis, extendedFor === undefined ? options.extension : undefined);
  const second = asksAgain && (await cutoff.run("servers", "further members", () => ask(locals, hints)));
  const { members, survey, gaps } = second || first;
  const own = historyOf("history" in past ? past.history : undefined, members);
  // The local logs are read even after the cutoff: that is quick, and without them the report may have nothing to say.
  const rest = (): Deadline => new Deadline(options.timeoutMillis);
  const [local, running, peerConnections] = await Promise.all([
    machine.end(locals, members, rest()),
    programs?.end(),
    locals.length === 0 ? undefined : peerConnectionsSince(sockets, members),
  ]);
  const [node, ...otherNodes] = local.nodes;
  let seen = known<Observation>({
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
    kubernetes: api?.kubernetes,
    route: api?.route,
    processes: running?.processes.length ? running.processes : undefined,
    history: own.history,
    gaps: [unusable, gaps, api?.gaps, local.gaps, running?.gaps, past.gaps, own.gaps].flatMap(
      (list) => list ?? [],
    ),
  });
  const apiServer = programs?.programs.find(({ role }) => role === "apiserver");
  const add = async (what: string, step: () => Promise<Observation> | Observation): Promise<void> => {
    seen = (await cutoff.run("details", what, step)) ?? seen;
  };
  // The paths come first, because they explain most in an outage.
  if (connection)
    await add("the network paths", async () => {
      const [probed, ownHosts] = await Promise.all([
        withPaths(seen, connection, rest(), root),
        ownHostsOf(survey),
      ]);
      return { ...probed, ownHosts };
    });
  if (seen.kubernetes !== undefined || apiServer !== undefined) {
    const { withDirectRequests } = await import("./collect/kubernetes/direct.ts");
    await add("each API server", () => withDirectRequests(seen, apiServer, api?.access?.tls));
  }
  if (connection === undefined) return seen;
  await add("what the stores contain", () => withStores(seen, connection, rest(), root));
  await add("the clients", async () => {
    const audited = await withAuditLog(seen, root);
    return options.needsLoad?.(audited) ? withLoad(audited, connection) : audited;
  });
  if (options.keys || options.needsKeys?.(seen))
    await add("the keys", () => withKeys(seen, connection, rest(), options.keys));
  return seen;
}

/** Undefined if AWS does not run the kubeconfig's cluster after all. */
async function lookAtAws({ eks, kubernetes }: Scope, options: LookOptions): Promise<Observation | undefined> {
  const { lookAtKubeconfigsEks } = await import("./look-eks.ts");
  const { region, profile, logs } = options.aws;
  // --profile replaces the whole login of the kubeconfig.
  const login = profile === "" ? eks! : { name: eks!.name, access: eks!.access!, profile };
  return await lookAtKubeconfigsEks(
    { ...login, region: region || eks!.region, logs },
    options.timeoutMillis,
    kubernetes!,
  );
}

function clientCertificateOf({ tls }: Connection, { files }: Found): CertificateView | undefined {
  // If it is malformed, the connections fail and say so.
  return unlessRefused(() => certificateView(Buffer.from(tls?.cert ?? ""), files.cert));
}

const NO_MEMBERS: CollectedMembers = { members: [], survey: [], gaps: [] };

/** Resolves the names, and returns the function that sends the requests. Its code is loaded only for a kubeconfig. */
async function routeOf({ kubernetes, isAdmin }: Scope, root: string, timeoutMillis: number) {
  if (kubernetes === undefined) return undefined;
  const { followRoute, prepare } = await import("./collect/kubernetes/route.ts");
  // The user of a container is not the machine's.
  const own = isAdmin && root === "" ? ownKubeconfig(kubernetes.paths[0]!) : {};
  const [first, prepared] = await prepare([kubernetes, ...(own.source ? [own.source] : [])], timeoutMillis);
  return (deadline: Deadline, keep: (part: CollectedRoute) => void) =>
    followRoute(first!, { isAdmin: isAdmin === true, own, prepared, keep }, deadline);
}

function kubernetesTarget({ target }: Found, source: KubeSource | undefined): Observation["target"] {
  const foundBy = source?.foundBy ?? "the programs of this machine";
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
  const { cacert, cert } = files;
  const isPlain = cacert + cert === "" && !insecureSkipVerify;
  try {
    const tls = isPlain ? undefined : { ...readTlsFiles(files), insecureSkipVerify };
    return { endpoints: target.endpoints, tls, auth, metricsUrls };
  } catch (error) {
    const advice = /permission denied/.test(errorText(error))
      ? " (run the doctor as root, or name files that you may read with --cacert, --cert and --key)"
      : "";
    throw new ExitError(DoctorExit.CouldNotLook, `${errorText(error)}${advice}`);
  }
}
