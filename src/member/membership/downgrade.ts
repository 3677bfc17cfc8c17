// Requests to validate, enable and cancel a downgrade of the cluster by one minor version. They are checked
// after a linearizable read and take effect through the log. The version monitor then lowers the cluster's
// version and ends the downgrade.
import { type EtcdError, errors } from "../../base/errors.ts";
import {
  formatVersion,
  isLess,
  isValidDowngrade,
  OLDEST_PEER,
  parseTargetVersion,
  parseVersion,
  shortVersion,
  type Version,
} from "../../core/cluster/versions.ts";
import { encodeDowngradeInfoSetRequest } from "../../wire/generated/membershippb.ts";
import type { Replica } from "../replica.ts";
import { RequestField } from "../requests/request.ts";

type Host = Pick<Replica, "logger" | "membership" | "proposer" | "read">;

/** Exactly one of these methods is called, once. */
export interface DowngradeWaiter {
  /** `version` is the cluster's current version, `X.Y`. */
  done(version: string): void;
  failed(error: EtcdError): void;
}

export function validateDowngrade(replica: Host, target: string, waiter: DowngradeWaiter): void {
  validate(replica, target, (outcome) => {
    if ("code" in outcome) waiter.failed(outcome);
    else waiter.done(clusterVersionOf(replica));
  });
}

export function enableDowngrade(replica: Host, target: string, waiter: DowngradeWaiter): void {
  const refuse = (error: EtcdError): void => {
    replica.logger.warn("reject downgrade request", { error: error.message });
    waiter.failed(error);
  };
  validate(replica, target, (outcome) => {
    if ("code" in outcome) {
      refuse(outcome);
      return;
    }
    const body = encodeDowngradeInfoSetRequest({ enabled: true, ver: formatVersion(outcome) });
    replica.proposer.propose(RequestField.DowngradeInfoSet, body, {
      applied: ({ error }) => (error === undefined ? waiter.done(clusterVersionOf(replica)) : refuse(error)),
      failed: refuse,
    });
  });
}

/** Never fails: as in etcd, the reason why nothing was cancelled is only logged. */
export function cancelDowngrade(replica: Host, waiter: DowngradeWaiter): void {
  const done = (): void => waiter.done(clusterVersionOf(replica));
  const refuse = (error: EtcdError): void => {
    replica.logger.warn("failed to cancel downgrade", { error: error.message });
    done();
  };
  replica.read({
    ready: () => {
      if (!replica.membership.downgrade.enabled) {
        refuse(errors.noInflightDowngrade);
        return;
      }
      const body = encodeDowngradeInfoSetRequest({ enabled: false, ver: "" });
      replica.proposer.propose(RequestField.DowngradeInfoSet, body, {
        applied: ({ error }) => (error === undefined ? done() : refuse(error)),
        failed: refuse,
      });
    },
    failed: refuse,
  });
}

/** Returns the parsed target or an error. Checks in etcd's order. */
function validate(replica: Host, text: string, then: (outcome: Version | EtcdError) => void): void {
  const { membership } = replica;
  const target = parseTargetVersion(text);
  if (target === undefined) {
    then(errors.wrongDowngradeVersionFormat);
    return;
  }
  if (membership.version === undefined) {
    then(errors.clusterVersionUnavailable);
    return;
  }
  replica.read({
    ready: () => {
      const cluster = parseVersion(membership.version ?? "");
      if (cluster === undefined || !isValidDowngrade(cluster, target))
        then(errors.invalidDowngradeTargetVersion);
      else then(isInProcess(membership.downgrade, cluster, target) ? errors.downgradeInProcess : target);
    },
    failed: then,
  });
}

/** Unlike in etcd, a downgrade that has reached its version can go on, so 3.5 is reached without etcd 3.6. */
function isInProcess(
  { enabled, targetVersion }: Replica["membership"]["downgrade"],
  cluster: Version,
  target: Version,
): boolean {
  return enabled && (targetVersion !== formatVersion(cluster) || isLess(target, OLDEST_PEER));
}

function clusterVersionOf({ membership }: Host): string {
  return shortVersion(membership.version ?? "");
}
