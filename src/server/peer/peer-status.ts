// Whether a peer is connected, and since when, with etcd's log lines and gauges (peer_status.go). Any success
// makes it active; any failure of a stream, the pipeline or a snapshot makes it inactive.
import type { MemberId } from "../../base/brand.ts";
import { hexId } from "../../core/cluster/ids.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import type { PeerSeries } from "./peer-metrics.ts";

export class PeerStatus {
  readonly #id: MemberId;
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #series: PeerSeries;
  #since: number | undefined = undefined;

  constructor(id: MemberId, clock: Clock, logger: Logger, series: PeerSeries) {
    this.#id = id;
    this.#clock = clock;
    this.#logger = logger;
    this.#series = series;
  }

  get activeSince(): number | undefined {
    return this.#since;
  }

  activate(): void {
    if (this.#since !== undefined) return;
    this.#logger.info("peer became active", { "peer-id": hexId(this.#id) });
    this.#since = this.#clock.now();
    this.#series.active.set(1);
  }

  /** `source` and `action` as in etcd's log lines, for example "stream MsgApp v2" and "dial". */
  deactivate(source: string, action: string, reason: string): void {
    const fields = {
      "peer-id": hexId(this.#id),
      error: `failed to ${action} ${hexId(this.#id)} on ${source} (${reason})`,
    };
    if (this.#since === undefined) {
      this.#logger.debug("peer deactivated again", fields);
      return;
    }
    this.#logger.warn("peer became inactive (message send to peer failed)", fields);
    this.end();
    this.#series.disconnected.add(1);
  }

  /** Marks a removed peer as inactive without logging. */
  end(): void {
    if (this.#since === undefined) return;
    this.#since = undefined;
    this.#series.active.set(0);
  }
}
