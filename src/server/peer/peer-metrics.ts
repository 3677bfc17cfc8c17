// The etcd_network_peer_* and etcd_network_snapshot_* metrics, looked up once per peer. The registry takes help texts
// and buckets from src/node/metrics/catalog.ts if the name is listed there.
import { type MemberId, memberId } from "../../base/brand.ts";
import { hexId } from "../../core/cluster/ids.ts";
import {
  type Counter,
  exponentialBuckets,
  type Gauge,
  type Histogram,
  type Metrics,
} from "../../ports/metrics.ts";

const SNAPSHOT_SECONDS = exponentialBuckets(0.1, 2, 10);
const ROUND_TRIP_SECONDS = exponentialBuckets(0.0001, 2, 16);

/** The metrics of one peer, which has its id as a label. */
export type PeerSeries = {
  readonly active: Gauge;
  readonly disconnected: Counter;
  readonly sentBytes: Counter;
  readonly sentFailures: Counter;
  readonly receivedFailures: Counter;
  readonly roundTripSeconds: Histogram;
};

export type SnapshotSeries = {
  readonly succeeded: Counter;
  readonly failed: Counter;
  readonly inflight: Gauge;
  readonly seconds: Histogram;
};

/**
 * Limits the label values, because a peer chooses the sender id in a message and its own port. Further senders are
 * counted as "unknown", and so are removed members.
 */
export const SENDERS_MAX = 256;

export class PeerMetrics {
  readonly #metrics: Metrics;
  readonly #local: string;
  readonly #received = new Map<bigint, Counter>();
  readonly #senders = new Set<string>();
  readonly #isRemoved: (id: MemberId) => boolean;

  constructor(metrics: Metrics, local: MemberId, isRemoved: (id: MemberId) => boolean) {
    this.#isRemoved = isRemoved;
    this.#metrics = metrics;
    this.#local = hexId(local);
  }

  peer(id: MemberId): PeerSeries {
    const metrics = this.#metrics;
    this.#senders.add(hexId(id));
    const both = { Local: this.#local, Remote: hexId(id) };
    const to = { To: hexId(id) };
    return {
      active: metrics.gauge(
        "etcd_network_active_peers",
        "The current number of active peer connections.",
        both,
      ),
      disconnected: metrics.counter(
        "etcd_network_disconnected_peers_total",
        "The total number of disconnected peers.",
        both,
      ),
      sentBytes: metrics.counter(
        "etcd_network_peer_sent_bytes_total",
        "The total number of bytes sent to peers.",
        to,
      ),
      sentFailures: metrics.counter(
        "etcd_network_peer_sent_failures_total",
        "The total number of send failures from peers.",
        to,
      ),
      receivedFailures: this.receivedFailures(hexId(id)),
      roundTripSeconds: metrics.histogram(
        "etcd_network_peer_round_trip_time_seconds",
        "Round-Trip-Time histogram between peers",
        ROUND_TRIP_SECONDS,
        to,
      ),
    };
  }

  /** Deletes the series of a peer that is gone. etcd keeps them until it restarts. */
  forget(id: MemberId): void {
    this.#received.delete(id);
    this.#senders.delete(hexId(id));
    for (const label of ["To", "From", "Remote"]) this.#metrics.removeLabeled(label, hexId(id));
  }

  /** Counts received bytes by the sender in the message. Link heartbeats have sender 0, like in etcd. */
  received(from: bigint, bytes: number): void {
    let cell = this.#received.get(from);
    if (cell === undefined) {
      cell = this.#metrics.counter(
        "etcd_network_peer_received_bytes_total",
        "The total number of bytes received from peers.",
        { From: this.#label(hexId(from)) },
      );
      if (this.#senders.has(hexId(from))) this.#received.set(from, cell);
    }
    cell.add(bytes);
  }

  /** `from` is a member id, or the remote address if the message was invalid. */
  receivedFailures(from: string): Counter {
    return this.#metrics.counter(
      "etcd_network_peer_received_failures_total",
      "The total number of receive failures from peers.",
      { From: this.#label(from) },
    );
  }

  snapshotsTo(id: MemberId): SnapshotSeries {
    return this.#snapshots("send", { To: hexId(id) });
  }

  snapshotsFrom(from: string): SnapshotSeries {
    return this.#snapshots("receive", { From: this.#label(from) });
  }

  snapshotDidNotFit(): void {
    const help = "Snapshots of the leader that were refused because the disk had no space for them.";
    this.#metrics.counter("cairn_snapshots_without_space_total", help, {}).add(1);
  }

  #label(from: string): string {
    const isRemoved = /^[0-9a-f]{1,16}$/.test(from) && this.#isRemoved(memberId(BigInt(`0x${from}`)));
    if (!isRemoved && this.#senders.size < SENDERS_MAX) this.#senders.add(from);
    return this.#senders.has(from) ? from : "unknown";
  }

  #snapshots(way: "send" | "receive", labels: Readonly<Record<string, string>>): SnapshotSeries {
    const metrics = this.#metrics;
    const name = `etcd_network_snapshot_${way}`;
    return {
      succeeded: metrics.counter(`${name}_success`, `Total number of successful snapshot ${way}s`, labels),
      failed: metrics.counter(`${name}_failures`, `Total number of snapshot ${way} failures`, labels),
      inflight: metrics.gauge(`${name}_inflights_total`, `Total number of inflight snapshot ${way}s`, labels),
      seconds: metrics.histogram(
        `${name}_total_duration_seconds`,
        `Total latency distributions of v3 snapshot ${way}s`,
        SNAPSHOT_SECONDS,
        labels,
      ),
    };
  }
}
