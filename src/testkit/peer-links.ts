// The network between the members of a test cluster. It uses the simulator's network without delay or loss, and tracks
// which members can reach each other.
import type { MemberId } from "../base/brand.ts";
import type { Connect } from "../member/network/network.ts";
import type { Clock } from "../ports/clock.ts";
import { SimNetwork } from "../sim/network.ts";
import { SeededRandom } from "../sim/random.ts";
import type { Timeline } from "./timeline.ts";

/**
 * Links count as long established, so that a membership change need not wait for etcd's five-second health interval.
 */
const CONNECTED_SINCE = -60_000;

export class PeerLinks {
  readonly #network: SimNetwork;
  readonly #timeline: Timeline;
  readonly #attached = new Set<MemberId>();
  /** When a link was last connected or cut. */
  changedAt = Number.NEGATIVE_INFINITY;

  constructor(timeline: Timeline) {
    this.#timeline = timeline;
    this.#network = new SimNetwork(
      {
        now: () => timeline.now(),
        after: (delay, callback) => timeline.after(delay, callback, "routine"),
      },
      new SeededRandom(1),
    );
    this.heal();
  }

  /** Closing the transport detaches the member. */
  connector(peerUrls: readonly string[], clock: Clock): Connect {
    return (receiver, service) => {
      const { localId } = receiver;
      const { transport, peers } = this.#network.attach(receiver, service, peerUrls, clock);
      this.#attached.add(localId);
      this.changedAt = clock.now();
      const activeSince = (id: MemberId) => (this.reaches(localId, id) ? CONNECTED_SINCE : undefined);
      const close = (): Promise<void> => {
        this.#attached.delete(localId);
        this.changedAt = clock.now();
        return transport.close();
      };
      return { peers, transport: { ...transport, activeSince, close } };
    };
  }

  reaches(from: MemberId, to: MemberId): boolean {
    return this.#attached.has(to) && !this.#network.isCut(from, to);
  }

  partition(some: readonly MemberId[], others: readonly MemberId[]): void {
    this.#network.partition([some, others]);
    this.changedAt = this.#timeline.now();
  }

  heal(): void {
    this.#network.heal();
    Object.assign(this.#network.conditions, { delayMin: 0, delayMax: 0 });
    this.changedAt = this.#timeline.now();
  }
}
