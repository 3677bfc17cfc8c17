// Publishes this member's name and client URLs to the cluster. Until then the other members count it as not
// started, and the server is not ready. Tools wait for these log lines.
import { goDuration } from "../../base/go/duration.ts";
import { hexId } from "../../core/cluster/ids.ts";
import { encodeClusterMemberAttrSetRequest } from "../../wire/generated/membershippb.ts";
import { requestTimeoutMillis } from "../options.ts";
import type { Replica } from "../replica.ts";
import { RequestField } from "../requests/request.ts";

/**
 * The pause before the next attempt. A rejected proposal fails immediately, and a lost one after the request timeout.
 */
const RETRY_MILLIS = 100;

/**
 * Resolves when the cluster knows this member's name and URLs. Retries until then, or until the member stops.
 */
export function publish(
  replica: Replica,
  clientUrls: readonly string[] = replica.options.clientUrls,
): Promise<void> {
  const { options, localId, membership, logger, clock } = replica;
  const body = encodeClusterMemberAttrSetRequest({
    memberId: localId,
    memberAttributes: { name: options.name, clientUrls: [...clientUrls] },
  });
  const fields = {
    "local-member-id": hexId(localId),
    "local-member-attributes": `{Name:${options.name} ClientURLs:[${clientUrls.join(" ")}]}`,
  };
  const timeout = { "publish-timeout": goDuration(requestTimeoutMillis(options)) };
  return new Promise((resolve) => {
    let done = false;
    const published = (): void => {
      if (done) return;
      done = true;
      logger.info("published local member to cluster through raft", {
        ...fields,
        "cluster-id": hexId(membership.clusterId),
        ...timeout,
      });
      forget();
      replica.conditions.set("starting", false);
      resolve();
    };
    // The publish entry may arrive inside a snapshot. The entry is then never applied here, and its waiter gets no
    // result.
    const forget = replica.replaced.add(() => {
      // A snapshot cannot contain an entry of this process before a leader is known.
      if (replica.engine.leader === 0n || replica.conditions.has("rebuilding")) return;
      const known = replica.membership.member(localId);
      if (known?.name === options.name && String(known.clientUrls) === String(clientUrls))
        // The snapshot may be older than what this member has served before its restart.
        replica.read({ ready: published, failed: () => {} });
    });
    const attempt = (): void => {
      if (done) return;
      if (replica.stopped) {
        logger.warn("stopped publish because server is stopping", { ...fields, ...timeout });
        return;
      }
      if (replica.conditions.has("rebuilding") || replica.engine.raft?.applyState === "awaitingMemory") {
        clock.after(RETRY_MILLIS, attempt);
        return;
      }
      replica.proposer.propose(RequestField.ClusterMemberAttrSet, body, {
        applied: published,
        failed: (error) => {
          if (done) return;
          logger.warn("failed to publish local member to cluster through raft", {
            ...fields,
            ...timeout,
            error: error.message,
          });
          clock.after(RETRY_MILLIS, attempt);
        },
      });
    };
    attempt();
  });
}
