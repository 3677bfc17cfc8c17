// The overview of one cluster. All browsers share one sample. While no page is open, a timer reads only the metrics, so
// that the plots have the last hour. A sample never holds keys, values or anything else that depends on a user's roles.

import type { MemberView, Target } from "../../doctor/model/observation.ts";
import { roleOf } from "../../host/cluster/readings.ts";
import type { Overview, Point, Sample } from "../page/api.ts";
import { backupAt } from "./backup.ts";
import { pointOf, sampleOf } from "./figures.ts";
import { MemberViews } from "./member-views.ts";
import { withPoint } from "./points.ts";
import { GAP_MILLIS, Rates } from "./rates.ts";
import { SharedResult } from "./shared-result.ts";
import type { Roster, Source } from "./source.ts";
import { verdictWithoutLogin } from "./verdict.ts";

/** `target` and `views` are what the doctor's checks need. */
export type Shared = {
  readonly overview: Omit<Overview, "user" | "load" | "verdict">;
  readonly target: Target;
  readonly views: readonly MemberView[];
};

export class Sampler {
  readonly #source: Source;
  readonly #shared: SharedResult<Shared>;
  readonly #anonymous: SharedResult<Overview | undefined>;
  readonly #timer: NodeJS.Timeout;
  /** Counts the started samples, so that a sample that finishes after a newer sample can be dropped. */
  #begun = 0;
  /** Whether a sample was requested since the timer last fired. */
  #wasAsked = false;
  #isRecording = false;
  /** The last member list that was shown to a viewer. */
  #roster: Roster | undefined;
  #clusterId = "";
  #views: MemberViews;
  #rates = new Rates();
  #points: readonly Point[] = [];

  constructor(source: Source, keepMillis: number, recordMillis: number) {
    this.#source = source;
    this.#views = new MemberViews(source);
    this.#shared = new SharedResult(keepMillis);
    this.#anonymous = new SharedResult(keepMillis);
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

  /** What the metrics show, which need no login. Undefined unless they show that nobody can sign in. */
  withoutLogin(): Promise<Overview | undefined> {
    return this.#anonymous.get(async () => {
      const [at, { backupUrl }] = [performance.now(), this.#source];
      const probed = (await this.#views.ofGiven()).map((view) => ({ ...view, name: view.endpoint }));
      const roles = probed.map(roleOf).filter((role) => role !== "unreachable" && role !== "unknown");
      if (roles.length === 0 || roles.some((role) => role !== "no leader")) return undefined;
      const { views, sample } = this.#add(at, probed);
      return {
        ...{ ...sample, clusterId: "unknown", tolerance: "", points: this.#points, user: "" },
        backup: backupUrl === "" ? null : await backupAt(backupUrl),
        load: {
          prefixes: [],
          callers: [],
          sizes: [],
          grown: [],
          missing: views.map(({ name }) => ({ name, reason: "denied" })),
        },
        verdict: verdictWithoutLogin(views),
      };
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
      const probed = await (roster === undefined ? this.#views.ofGiven() : this.#probeAll(roster, true));
      if (begun === this.#begun) this.#add(at, probed);
    } finally {
      this.#isRecording = false;
    }
  }

  #add(at: number, probed: readonly MemberView[]): { views: MemberView[]; sample: Sample } {
    const views = this.#rates.add(at, probed);
    const sample = sampleOf(this.#clusterId, views);
    this.#points = withPoint(this.#points, pointOf(Date.now() / 1000, views, sample), GAP_MILLIS / 1000);
    return { views, sample };
  }

  /** The readings of one cluster say nothing about another that has taken its addresses. */
  #probeAll(roster: Roster, isPeek: boolean): Promise<MemberView[]> {
    if (this.#clusterId !== "" && roster.clusterId !== this.#clusterId) {
      this.#views = new MemberViews(this.#source);
      this.#rates = new Rates();
      this.#points = [];
    }
    this.#clusterId = roster.clusterId;
    return this.#views.ofRoster(roster, isPeek);
  }
}
