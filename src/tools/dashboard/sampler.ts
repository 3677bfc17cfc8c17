// The overview of one cluster. All browsers share one sample, and there is no timer: while nobody asks, no member is
// asked. A sample never holds keys, values or anything else that depends on a user's roles (decision 121).

import { hexId } from "../../cli/format.ts";
import type { Client } from "../../client/client.ts";
import type { MemberListResponse } from "../../wire/generated/etcdserverpb.ts";
import { withoutScheme } from "../doctor/addresses.ts";
import { listed } from "../doctor/collect/member-calls.ts";
import { troubleOf } from "../doctor/facts/journal-facts.ts";
import type { ListedMember, MemberView } from "../doctor/observation.ts";
import { pointOf, sampleOf } from "./figures.ts";
import type { Overview, Point, Verdict } from "./page/api.ts";
import { probe } from "./probe.ts";
import { SharedResult } from "./shared-result.ts";
import type { Source } from "./source.ts";
import { verdictOf } from "./verdict.ts";

/** Rates and percentiles are counted over this time. A longer pause is a gap in the plots. */
const SPAN_MILLIS = 15_000;
const PLOT_SECONDS = 15 * 60;
const POINTS_MAX = 400;

type Shared = Omit<Overview, "user">;

export class Sampler {
  readonly #source: Source;
  readonly #shared: SharedResult<Shared>;
  #clusterId = "";
  #readings: { at: number; views: readonly MemberView[] }[] = [];
  #points: Point[] = [];
  /** The given endpoint at which a member last answered. Behind a tunnel, its advertised URL is of no use. */
  #endpoints = new Map<string, string>();
  #verdict: { state: string; result: SharedResult<Verdict> } | undefined;

  constructor(source: Source, keepMillis: number) {
    this.#source = source;
    this.#shared = new SharedResult(keepMillis);
  }

  get(viewer: Client, list: MemberListResponse): Promise<Shared> {
    return this.#shared.get(async () => {
      const clusterId = hexId(list.header?.clusterId ?? 0n);
      if (clusterId !== this.#clusterId) this.#reset(clusterId);
      const at = performance.now();
      const views = this.#withRates(at, await this.#probeAll(viewer, list.members.map(listed)));
      const sample = sampleOf(clusterId, views);
      this.#plot(pointOf(Date.now() / 1000, views, sample));
      const state = JSON.stringify([
        sample.members.map(({ role }) => role),
        sample.alarms,
        views.map((view) => troubleOf(view)?.reason),
        sample.spanSeconds > 0,
      ]);
      if (this.#verdict?.state !== state) this.#verdict = { state, result: new SharedResult(SPAN_MILLIS) };
      const target = {
        ...this.#source.target,
        endpoints: views.map(({ endpoint }) => endpoint).filter(Boolean),
      };
      const verdict = await this.#verdict.result.get(() => verdictOf(target, views));
      return { ...sample, verdict, points: this.#points };
    });
  }

  #reset(clusterId: string): void {
    this.#clusterId = clusterId;
    this.#readings = [];
    this.#points = [];
    this.#endpoints.clear();
    this.#verdict = undefined;
  }

  async #probeAll(viewer: Client, memberList: readonly ListedMember[]): Promise<MemberView[]> {
    const given = this.#source.target.endpoints;
    const endpointOf = ({ id, clientUrls }: ListedMember): string =>
      this.#endpoints.get(id) ??
      given.find((url) => clientUrls.map(withoutScheme).includes(withoutScheme(url))) ??
      clientUrls[0] ??
      "";
    const endpoints = [...new Set([...given, ...memberList.map(endpointOf)])].filter(Boolean);
    const probed = await Promise.all(endpoints.map((endpoint) => probe(this.#source, endpoint, viewer)));
    const isForeign = ({ status }: MemberView): boolean =>
      status !== undefined && status.clusterId !== this.#clusterId;
    const views = memberList.map((member): MemberView => {
      const { id, name } = member;
      const own = probed.find((view) => view.id === id && !isForeign(view));
      if (own !== undefined) return { ...own, name, memberList };
      const endpoint = endpointOf(member);
      const there = probed.find((view) => view.endpoint === endpoint);
      if (there?.id === "") return { ...there, id, name };
      const error = there === undefined ? "It has not started yet." : "Another member answers at its URL.";
      return { id, name, endpoint, reachable: there !== undefined, error };
    });
    this.#endpoints = new Map(
      views.flatMap(({ id, endpoint }) => (given.includes(endpoint) ? [[id, endpoint]] : [])),
    );
    return views.sort((a, b) => a.name.localeCompare(b.name));
  }

  /** Pairs each reading with the oldest one of the same process within the span. */
  #withRates(at: number, views: readonly MemberView[]): MemberView[] {
    this.#readings = [...this.#readings.filter((reading) => at - reading.at <= SPAN_MILLIS), { at, views }];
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

  /** Points from the future, after the clock was set back, are dropped. */
  #plot(point: Point): void {
    const kept = this.#points.filter(({ at }) => at < point.at && at > point.at - PLOT_SECONDS);
    const last = kept.at(-1)?.at ?? point.at;
    if (point.at - last > SPAN_MILLIS / 1000)
      kept.push({ at: last + 1, writes: null, reads: null, request: null, flush: null, bytes: null });
    this.#points = [...kept, point].slice(-POINTS_MAX);
  }
}
