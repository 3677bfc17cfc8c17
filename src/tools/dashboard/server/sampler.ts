// The overview of one cluster. All browsers share one sample. While no page is open, a timer reads only the metrics, so
// that the plots have the last hour. A sample never holds keys, values or anything else that depends on a user's roles.

import { withoutScheme } from "../../doctor/addresses.ts";
import type { MemberView, Target } from "../../doctor/observation.ts";
import type { Listed } from "../../host/cluster/peer.ts";
import type { Overview, Point, Sample } from "../page/api.ts";
import { backupAt } from "./backup.ts";
import { pointOf, sampleOf } from "./figures.ts";
import { withPoint } from "./points.ts";
import { probe } from "./probe.ts";
import { SharedResult } from "./shared-result.ts";
import type { Roster, Source } from "./source.ts";

/** The window for rates and percentiles. It is extended if necessary, so that it includes the previous reading. */
const SPAN_MILLIS = 15_000;
/** A longer time without a reading is a gap in the plots: the process was stopped, or its host was suspended. */
const GAP_MILLIS = 90_000;

/** `target` and `views` are what the doctor's checks need. */
export type Shared = {
  readonly overview: Omit<Overview, "user" | "load" | "verdict">;
  readonly target: Target;
  readonly views: readonly MemberView[];
};

export class Sampler {
  readonly #source: Source;
  readonly #shared: SharedResult<Shared>;
  readonly #timer: NodeJS.Timeout;
  /** Counts the started samples, so that a sample that finishes after a newer sample can be dropped. */
  #begun = 0;
  /** Whether a sample was requested since the timer last fired. */
  #wasAsked = false;
  #isRecording = false;
  /** The last member list that was shown to a viewer. */
  #roster: Roster | undefined;
  #clusterId = "";
  #readings: { at: number; views: readonly MemberView[] }[] = [];
  #points: readonly Point[] = [];
  /**
   * The configured endpoint at which each member last responded. Behind a tunnel, its advertised URL is unreachable.
   */
  #endpoints = new Map<string, string>();

  constructor(source: Source, keepMillis: number, recordMillis: number) {
    this.#source = source;
    this.#shared = new SharedResult(keepMillis);
    // Errors are ignored here, because the next viewer gets the same error.
    this.#timer = setInterval(() => void this.#record().catch(() => {}), recordMillis).unref();
  }

  close(): void {
    clearInterval(this.#timer);
  }

  get(roster: Roster): Promise<Shared> {
    return this.#shared.get(async () => {
      this.#begun++;
      this.#wasAsked = true;
      this.#roster = roster;
      const { backupUrl } = this.#source;
      const at = performance.now();
      const [probed, backup] = await Promise.all([
        this.#probeAll(roster, false),
        backupUrl === "" ? null : backupAt(backupUrl),
      ]);
      const { views, sample } = this.#add(at, probed);
      const target = {
        ...this.#source.target,
        endpoints: views.map(({ endpoint }) => endpoint).filter(Boolean),
      };
      return { overview: { ...sample, backup, points: this.#points }, target, views };
    });
  }

  async #record(): Promise<void> {
    const isNeeded = !this.#wasAsked && !this.#isRecording;
    this.#wasAsked = false;
    if (!isNeeded) return;
    const begun = this.#begun;
    this.#isRecording = true;
    try {
      const roster = await this.#source.roster().catch(() => this.#roster);
      const at = performance.now();
      const probed = await (roster === undefined ? this.#probeGiven() : this.#probeAll(roster, true));
      if (begun === this.#begun) this.#add(at, probed);
    } finally {
      this.#isRecording = false;
    }
  }

  #add(at: number, probed: readonly MemberView[]): { views: MemberView[]; sample: Sample } {
    const views = this.#withRates(at, probed);
    const sample = sampleOf(this.#clusterId, views);
    this.#points = withPoint(this.#points, pointOf(Date.now() / 1000, views, sample), GAP_MILLIS / 1000);
    return { views, sample };
  }

  #reset(): void {
    this.#readings = [];
    this.#points = [];
    this.#endpoints.clear();
  }

  /** Until a user has signed in, only the members at the configured endpoints are known. */
  async #probeGiven(): Promise<MemberView[]> {
    const { endpoints } = this.#source.target;
    const probed = await Promise.all(endpoints.map((endpoint) => probe(this.#source, endpoint, true)));
    return [...new Map(probed.map((view) => [view.id, view])).values()];
  }

  async #probeAll({ clusterId, members: memberList }: Roster, isPeek: boolean): Promise<MemberView[]> {
    if (this.#clusterId !== "" && clusterId !== this.#clusterId) this.#reset();
    this.#clusterId = clusterId;
    const given = this.#source.target.endpoints;
    const endpointOf = ({ id, clientUrls }: Listed): string =>
      this.#endpoints.get(id) ??
      given.find((url) => clientUrls.map(withoutScheme).includes(withoutScheme(url))) ??
      clientUrls[0] ??
      "";
    const endpoints = [...new Set([...given, ...memberList.map(endpointOf)])].filter(Boolean);
    const probed = await Promise.all(endpoints.map((endpoint) => probe(this.#source, endpoint, isPeek)));
    const isForeign = ({ status }: MemberView): boolean =>
      status !== undefined && status.clusterId !== this.#clusterId;
    const views = memberList.map((member): MemberView => {
      const { id, name } = member;
      const own = probed.find((view) => view.id === id && !isForeign(view));
      if (own !== undefined) return { ...own, name, memberList };
      const endpoint = endpointOf(member);
      const there = probed.find((view) => view.endpoint === endpoint);
      if (there?.id === "") return { ...there, id, name };
      const error =
        there === undefined
          ? "The member has not started yet."
          : "A different member responds at this member's URL.";
      return { id, name, endpoint, reachable: there !== undefined, error };
    });
    this.#endpoints = new Map(
      views.flatMap(({ id, endpoint }) => (given.includes(endpoint) ? [[id, endpoint]] : [])),
    );
    return views.sort((a, b) => a.name.localeCompare(b.name));
  }

  /** Pairs each reading with the oldest reading of the same process within SPAN_MILLIS. */
  #withRates(at: number, views: readonly MemberView[]): MemberView[] {
    const recent = this.#readings.filter((reading) => at - reading.at <= GAP_MILLIS);
    const inSpan = recent.filter((reading) => at - reading.at <= SPAN_MILLIS);
    this.#readings = [...(inSpan.length > 0 ? inSpan : recent.slice(-1)), { at, views }];
    const started = ({ metrics }: MemberView) => metrics?.last["process_start_time_seconds"];
    return views.map((view) => {
      for (const reading of this.#readings) {
        const first = reading.views.find((old) => old.id === view.id && started(old) === started(view))
          ?.metrics?.last;
        if (first !== undefined && view.metrics !== undefined)
          return { ...view, metrics: { first, last: view.metrics.last, seconds: (at - reading.at) / 1000 } };
      }
      return view;
    });
  }
}
