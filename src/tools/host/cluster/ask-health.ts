// Adds to a survey what a read cannot show: each member's conditions, and whether it can flush. The test appends an entry
// to the log, as `etcdctl endpoint health` does, but changes no data. It never rejects because of a member.

import { PEER_HEADERS } from "../../../base/peer-headers.ts";
import { RpcError } from "../../../client/errors.ts";
import { CONDITION_NAMES, EFFECTS } from "../../../member/health/conditions.ts";
import { type Access, metricsAt, orProblem, peerPage, withClient } from "./ask.ts";
import { failureOf } from "./failure.ts";
import { nameOf, type Peer } from "./peer.ts";

export async function withHealth(peer: Peer, access: Access): Promise<Peer> {
  // The test comes first, because an idle member notices a frozen disk only when it writes.
  const flush = peer.state === "serving" && !peer.isLearner ? await testFlush(peer, access) : undefined;
  return await withConditions({ ...peer, flush }, access);
}

/** Only reads. */
export async function withConditions(peer: Peer, access: Access): Promise<Peer> {
  const conditions = (await conditionsAtPeerPort(peer, access)) ?? (await fromClientPort(peer, access));
  return { ...peer, conditions };
}

/** Both etcd and Cairn respond to an alarm list only when a quorum, and the member itself, have stored its entry. */
function testFlush({ endpoint }: Peer, access: Access): Promise<Peer["flush"]> {
  return withClient(access, endpoint!, async ({ maintenance }) => {
    const once = async (): Promise<NonNullable<Peer["flush"]>> => {
      const start = performance.now();
      const result = await orProblem(maintenance.alarmList({ timeoutMillis: access.timeoutMillis }));
      const millis = performance.now() - start;
      return result instanceof RpcError ? { millis, failure: failureOf(result) } : { millis };
    };
    const first = await once();
    // An election or an overload can fail one request of a healthy member.
    return first.failure === undefined || first.failure.kind === "silent" ? first : await once();
  });
}

/**
 * Says why a learner must not be promoted, because an etcd leader would promote one whose disk hangs. This is the test of
 * member/health/write-probe.ts. A learner serves linearizable reads only on its peer port; if that does not admit
 * this tool, the decision is left to the leader.
 */
export async function testLearner(learner: Peer, via: Peer, access: Access): Promise<string | undefined> {
  const failure = (await testFlush(via, access))?.failure;
  if (failure !== undefined) return `${nameOf(via)} did not complete a test write (${failure.text})`;
  for (const url of learner.peerUrls) {
    const responds = async (path: string): Promise<boolean> => {
      const page = await peerPage(url, path, access);
      return page.ok && page.code < 500;
    };
    if (!(await responds("/members"))) continue;
    const hasStored = (await responds("/downgrade/enabled")) && (await responds("/downgrade/enabled"));
    return hasStored ? undefined : `${nameOf(learner)} has not stored a test write`;
  }
  return undefined;
}

/** The peer port needs no login, and also responds while the member refuses its clients. */
export async function conditionsAtPeerPort(
  { peerUrls, peerPort }: Peer,
  access: Access,
): Promise<string[] | undefined> {
  if (!peerPort?.isOpen || (peerPort.failure?.kind ?? "error") !== "error") return undefined;
  for (const url of peerUrls) {
    const page = await peerPage(url, "/version", access);
    if (page.ok && page.code === 200)
      return `${page.headers[PEER_HEADERS.conditions.name] ?? ""}`.split(" ").filter(Boolean);
  }
  return undefined;
}

async function fromClientPort({ endpoint }: Peer, access: Access): Promise<string[] | undefined> {
  if (endpoint === undefined) return undefined;
  const page = await metricsAt(endpoint, access);
  if (page !== "")
    return [...page.matchAll(/^cairn_member_condition\{name="(\w+)"\} 1$/gm)].map(([, name]) => name!);
  // Status names only some conditions, so it cannot show that there is none.
  const status = await orProblem(
    withClient(access, endpoint, ({ maintenance }) =>
      maintenance.status({ timeoutMillis: access.timeoutMillis }),
    ),
  );
  const errors = status instanceof RpcError ? [] : status.errors;
  const named = CONDITION_NAMES.filter((name) =>
    errors.some((text) => text.startsWith(EFFECTS[name].summary)),
  );
  return named.length > 0 ? named : undefined;
}
