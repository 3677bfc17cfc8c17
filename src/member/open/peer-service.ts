// Serves requests of other members on the peer port, as etcd's handlers do: from local state, without contacting
// further members, except for promotions, which the leader decides.

import type { LeaseId, MemberId } from "../../base/brand.ts";
import type { Cancellation } from "../../base/cancellation.ts";
import { errors } from "../../base/errors.ts";
import { CAIRN_RELEASE } from "../../base/version.ts";
import type { ClusterMember } from "../../core/cluster/membership.ts";
import { isSame, parseTargetVersion, parseVersion } from "../../core/cluster/versions.ts";
import type { EntryRange } from "../../core/raft/log-matching.ts";
import type { Digest } from "../../ports/digest.ts";
import type { LogInventory } from "../damage/rebuild/log-inventory.ts";
import { serveCopies } from "../damage/repair/serve-copies.ts";
import type { Health } from "../health/health.ts";
import type { Reconfiguration } from "../membership/reconfiguration.ts";
import { storageVersionOf } from "../membership/version-monitor.ts";
import type {
  CairnTraits,
  Copy,
  CopyRequest,
  Holdings,
  LeaseTimeToLive,
  PeerHash,
  PeerService,
} from "../network/transport.ts";
import type { Replica } from "../replica.ts";
import type { Callers } from "../requests/callers.ts";
import { EtcdFault } from "../requests/fault.ts";
import { COPY_FORMAT } from "../snapshot/copy-format.ts";
import { hashByRevision } from "../upkeep/hash-run.ts";
import type { LeaseKeeper } from "../upkeep/lease-keeper.ts";

/** The parts of a member that this service needs. */
export type PeerServiceParts = {
  readonly replica: Replica;
  readonly digest: Digest;
  readonly health: Pick<Health, "report">;
  readonly leases: Pick<LeaseKeeper, "renewed" | "renewedAll" | "foundHere">;
  readonly reconfiguration: Pick<Reconfiguration, "promote">;
  readonly callers: Pick<Callers, "ofToken">;
};

export class MemberPeerService implements PeerService {
  readonly #replica: Replica;
  readonly #parts: PeerServiceParts;
  readonly #holder: LogInventory | undefined;

  /** A replica on a journal has no `holder`. */
  constructor(parts: PeerServiceParts, holder?: LogInventory) {
    this.#holder = holder;
    this.#replica = parts.replica;
    this.#parts = parts;
  }

  members(): readonly ClusterMember[] {
    return this.#replica.membership.members();
  }

  get revision(): number {
    return this.#replica.store.currentRevision;
  }

  get raftLeader(): MemberId | undefined {
    return this.#holder === undefined ? undefined : this.#replica.engine.leader;
  }

  get clusterVersion(): string | undefined {
    return this.#replica.membership.version;
  }

  get storageVersion(): string | undefined {
    return storageVersionOf(this.#replica);
  }

  get traits(): CairnTraits {
    return { version: CAIRN_RELEASE, copyFormat: COPY_FORMAT, ...this.#parts.health.report };
  }

  promote(id: MemberId, token?: string): Promise<readonly ClusterMember[]> {
    const { callers, reconfiguration } = this.#parts;
    return new Promise((resolve, reject) => {
      const waiter = { changed: resolve, failed: rejecting(reject) };
      callers.ofToken(token, (caller) => {
        const refused = this.#replica.applyContext.access.mayAdminister(caller);
        if (refused === undefined) reconfiguration.promote(id, waiter, undefined, token);
        else waiter.failed(refused);
      });
    });
  }

  renewLease(id: LeaseId): Promise<number> {
    return this.#parts.leases.renewed(id);
  }

  renewLeases(ids: readonly LeaseId[]): Promise<number[]> {
    return this.#parts.leases.renewedAll(ids);
  }

  leaseTimeToLive(id: LeaseId, withKeys: boolean): Promise<LeaseTimeToLive> {
    return this.#parts.leases.foundHere(id, withKeys);
  }

  copies(request: CopyRequest): Promise<Copy[]> {
    this.#holder?.asked(request);
    return serveCopies(this.#replica, request, this.#parts.digest);
  }

  holdings(range: EntryRange): Promise<Holdings> {
    return this.#holder?.holdings(range) ?? Promise.reject(new EtcdFault(errors.notCapable));
  }

  hashKv(revision: number, cancellation?: Cancellation): Promise<PeerHash> {
    return hashByRevision(this.#replica, revision, cancellation);
  }

  /**
   * Queried by joining members. Reports no downgrade once the cluster has reached the target version. Otherwise a
   * joining etcd 3.6 would expect a cluster of version 3.7, and crash at the entry that sets the lower version.
   */
  downgradeEnabled(): Promise<boolean> {
    return new Promise((resolve, reject) => {
      this.#replica.read({
        ready: () => {
          const { downgrade, version } = this.#replica.membership;
          resolve(downgrade.enabled && !hasVersion(version, downgrade.targetVersion));
        },
        failed: rejecting(reject),
      });
    });
  }
}

function hasVersion(version: string | undefined, target: string): boolean {
  const [has, wanted] = [parseVersion(version ?? ""), parseTargetVersion(target)];
  return has !== undefined && wanted !== undefined && isSame(has, wanted);
}

function rejecting(reject: (fault: EtcdFault) => void): (error: EtcdFault["etcdError"]) => void {
  return (error) => reject(new EtcdFault(error));
}
