// Finds out which members store entries now, before a membership change relies on them. An open connection, a heartbeat
// or an old acknowledgement does not show that, and an idle member has not noticed that its disk hangs. So the probe
// commits an entry that changes nothing, and asks who has it on disk. Silence never counts as success.
import type { MemberId } from "../../base/brand.ts";
import type { ClusterMember } from "../../core/cluster/membership.ts";
import { sleep } from "../../ports/clock.ts";
import type { MemberTest, Probe, ProbeResult } from "../membership/reconfiguration.ts";
import { askTimeoutMillis } from "../network/peer-reports.ts";
import type { CairnTraits } from "../network/transport.ts";
import type { Replica } from "../replica.ts";
import { EtcdFault } from "../requests/fault.ts";
import { LIST_ALARMS, RequestField } from "../requests/request.ts";
import { countsForQuorumWith } from "./conditions.ts";

/** The pause between two requests to a member doubles up to this. */
const PAUSE_MILLIS_MAX = 100;

type Host = Pick<Replica, "localId" | "options" | "clock" | "engine" | "network" | "stopped" | "proposer">;
type Report = Pick<CairnTraits, "conditions" | "storedIndex">;

export class WriteProbe implements Probe {
  readonly #host: Host;
  readonly #ownReport: () => Report;

  constructor(host: Host, ownReport: () => Report) {
    this.#host = host;
    this.#ownReport = ownReport;
  }

  async write(): Promise<MemberTest> {
    const host = this.#host;
    const started = host.clock.now();
    await new Promise<void>((resolve, reject) => {
      host.proposer.propose(RequestField.Alarm, LIST_ALARMS, {
        applied: () => resolve(),
        failed: (error) => reject(new EtcdFault(error)),
      });
    });
    const index = host.engine.committedIndex;
    const now = host.clock.now();
    // Where the quorum is slow, the others get that much longer.
    const deadline = now + askTimeoutMillis(host) + (now - started);
    return (member) => this.#test(member, index, deadline);
  }

  async #test(member: ClusterMember, index: number, deadline: number): Promise<ProbeResult> {
    const host = this.#host;
    const { clock, network, localId } = host;
    const { id, peerUrls } = member;
    const millisLeft = (): number => Math.max(1, deadline - clock.now());
    let hasStored = false;
    try {
      for (let pause = 1; clock.now() < deadline && !host.stopped; pause *= 2) {
        const report =
          id === localId ? this.#ownReport() : (await network.peers.versions(peerUrls, millisLeft())).cairn;
        if (report?.storedIndex !== undefined) hasStored = report.storedIndex >= index;
        else if (host.engine.isLeader) hasStored = this.#hasAcknowledged(id, index);
        else {
          // This request is a linearizable read. etcd may apply the entry during its fsync, but takes no further Ready
          // until that ends (etcdserver/raft.go, 3.5 to 3.7), so only the second read proves that the entry is stored.
          await network.peers.downgradeEnabled(peerUrls, millisLeft());
          await network.peers.downgradeEnabled(peerUrls, millisLeft());
          hasStored = true;
        }
        if (hasStored && countsForQuorumWith(report?.conditions ?? [])) return "healthy";
        await sleep(clock, Math.min(pause, PAUSE_MILLIS_MAX));
      }
    } catch {
      // The member is down or silent, or cannot be reached from here.
    }
    return hasStored || this.#hasAcknowledged(id, index) ? "impaired" : "failed";
  }

  #hasAcknowledged(id: MemberId, index: number): boolean {
    return (this.#host.engine.progress().get(id)?.match ?? 0) >= index;
  }
}
