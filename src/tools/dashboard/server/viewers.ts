// The users who view one cluster. Each login has its own client, and visitors without a login share one.

import { randomBytes } from "node:crypto";
import { Client } from "../../../client/client.ts";
import { type ClientOptions, transportOptions } from "../../../client/options.ts";
import { ServiceClient } from "../../../client/services/service-client.ts";
import { currentTls } from "../../../client/transport/secure-context.ts";
import { leafInPem } from "../../../node/x509/certificate.ts";
import { fullest, isFull } from "../../doctor/facts/space-facts.ts";
import type { KeysView, MemberView, Observation } from "../../doctor/model/observation.ts";
import { Deadline } from "../../doctor/observe/collect/deadline.ts";
import { keysOf } from "../../doctor/observe/collect/key-sizes.ts";
import type { Overview } from "../page/api.ts";
import { Failure, failureOf } from "./failure.ts";
import { sampleOf } from "./figures.ts";
import { loadOf } from "./load.ts";
import { statusPart } from "./probe.ts";
import type { Shared } from "./sampler.ts";
import { SharedResult } from "./shared-result.ts";
import { PROBE_MILLIS, type Roster, rosterOf, type Source } from "./source.ts";
import { observationOf, verdictOf } from "./verdict.ts";

/** Beyond this number of viewers, the one that has been idle longest has to sign in again. */
const VIEWERS_MAX = 100;
const IDLE_MILLIS = 30 * 60_000;
/** Each login costs the member a password hash. */
const LOGINS_MAX = 2;
const ENDPOINT_CHECK_MILLIS = 15_000;
const KEYS_MILLIS = 4000;
const KEYS_KEEP_MILLIS = 60_000;
const MESSAGE_BYTES_MAX = 16 << 20;

export class Viewer {
  readonly client: Client;
  readonly user: string;
  readonly openServices: () => ServiceClient;
  readonly #admission: SharedResult<Roster>;
  readonly #sameCluster = new SharedResult<void>(ENDPOINT_CHECK_MILLIS);
  readonly #keys = new SharedResult<KeysView | undefined>(KEYS_KEEP_MILLIS);
  readonly #overviews = new WeakMap<Shared, Promise<Overview>>();
  #members: Roster | undefined;

  constructor(client: Client, user: string, keepMillis: number, options: ClientOptions = {}) {
    this.client = client;
    this.openServices = () => new ServiceClient(transportOptions(options));
    this.user = user;
    this.#admission = new SharedResult(keepMillis);
  }

  /**
   * Adds the load that this viewer may see to a sample, and the verdict on both. All parts of the page therefore show
   * the same moment, and the verdict names the same client as the load.
   */
  overviewOf(shared: Shared): Promise<Overview> {
    if (!this.#overviews.has(shared)) this.#overviews.set(shared, this.#overviewOf(shared));
    return this.#overviews.get(shared)!;
  }

  async #overviewOf({ overview, target, views: sampled }: Shared): Promise<Overview> {
    const [{ load, busiest }, views] = await Promise.all([
      loadOf(this.client, overview.members),
      Promise.all(sampled.map((view) => this.#withStatus(view, overview.clusterId))),
    ]);
    const sample = views.some((view, at) => view !== sampled[at]) && sampleOf(overview.clusterId, views);
    const observation = observationOf(target, views, busiest);
    const keys = isNearQuota(observation)
      ? await this.#keys.get(() => this.#countKeys(observation))
      : undefined;
    const verdict = verdictOf({ ...observation, ...(keys && { keys }) });
    return { ...overview, ...sample, load, verdict, user: this.user };
  }

  /** Only the keys show whether a compaction would make room. Undefined if this viewer may not read them all. */
  async #countKeys(observation: Observation): Promise<KeysView | undefined> {
    const client = this.openServices();
    const keys = await keysOf(observation, client, new Deadline(KEYS_MILLIS)).catch(() => undefined);
    await client.close();
    // The manager is read from a value, which may be a Secret.
    return keys && { ...keys, prefixes: keys.prefixes.map(({ manager: _, ...row }) => row) };
  }

  /** With authentication, only a user gets a member's status, which has the alarms. The command may have no user. */
  async #withStatus(view: MemberView, clusterId: string): Promise<MemberView> {
    if (view.status !== undefined || !view.reachable || this.user === "") return view;
    const started = performance.now();
    const part = await this.client.maintenance
      .status({ endpoint: view.endpoint, timeoutMillis: PROBE_MILLIS })
      .then(
        (response) => statusPart(response, started),
        () => undefined,
      );
    return part?.id === view.id && part.status.clusterId === clusterId ? { ...view, ...part } : view;
  }

  /** Rejects if the given endpoints belong to several clusters, because calls may go to any of them. */
  async checkEndpoints(): Promise<void> {
    const { endpoints } = this.client;
    if (endpoints.length === 1) return;
    await this.#sameCluster.get(async () => {
      const lists = await Promise.allSettled(
        endpoints.map((endpoint) =>
          this.client.cluster.memberList({ endpoint, serializable: true, timeoutMillis: PROBE_MILLIS / 2 }),
        ),
      );
      const ids = lists.flatMap((list) =>
        list.status === "fulfilled" ? [list.value.header?.clusterId] : [],
      );
      if (new Set(ids).size > 1)
        throw new Failure(
          "invalid",
          "The endpoints belong to different clusters. Name each one with --cluster.",
        );
    });
  }

  /**
   * Rejects unless this viewer may list the cluster's members. While the cluster is unresponsive, an earlier permission
   * still counts.
   */
  admit(): Promise<Roster> {
    return this.#admission.get(async () => {
      try {
        this.#members = rosterOf(
          await this.client.cluster.memberList({ serializable: true, timeoutMillis: PROBE_MILLIS }),
        );
      } catch (error) {
        if (failureOf(error).kind !== "unavailable") this.#members = undefined;
        if (this.#members === undefined) throw error;
      }
      return this.#members;
    });
  }
}

function isNearQuota(observation: Observation): boolean {
  const space = fullest(observation);
  return space !== undefined && (space.share >= 0.75 || (isFull(space) && space.share >= 0.5));
}

export class Viewers {
  readonly #source: Source;
  readonly #keepMillis: number;
  /** By session, in the order of their last use. */
  readonly #known = new Map<string, { viewer: Viewer; idle: NodeJS.Timeout }>();
  #logins = 0;

  constructor(source: Source, keepMillis: number) {
    this.#source = source;
    this.#keepMillis = keepMillis;
  }

  /** `session` is "" without a login. */
  get(session: string): Viewer {
    const viewer = this.#known.get(session)?.viewer;
    if (viewer === undefined && session !== "") throw new Failure("login", "Your session has expired.");
    return this.#keep(session, viewer ?? this.#open({}));
  }

  /** Resolves with a new session. */
  async login(username: string, password: string): Promise<string> {
    if (username === "" || password === "") throw new Failure("login", "Enter a user name and a password.");
    if (this.#logins >= LOGINS_MAX)
      throw new Failure("busy", "Too many concurrent sign-ins. Try again in a moment.");
    const viewer = this.#open({ username, password });
    this.#logins++;
    try {
      await viewer.client.authenticate();
    } catch (error) {
      await viewer.client.close();
      throw error;
    } finally {
      this.#logins--;
    }
    const session = randomBytes(24).toString("base64url");
    this.#keep(session, viewer);
    return session;
  }

  async logout(session: string): Promise<void> {
    if (session !== "") await this.#drop(session);
  }

  async close(): Promise<void> {
    await Promise.all([...this.#known.keys()].map((id) => this.#drop(id)));
  }

  #open(login: { username?: string; password?: string }): Viewer {
    const options = { ...this.#source.clientOptions, ...login };
    const client = new Client({
      ...options,
      sendBytesMax: MESSAGE_BYTES_MAX,
      receiveBytesMax: MESSAGE_BYTES_MAX,
    });
    const cert = options.tls && currentTls(options.tls).cert;
    const certified = cert === undefined ? undefined : leafInPem(cert).commonName;
    return new Viewer(client, options.username ?? certified ?? "", this.#keepMillis, options);
  }

  #keep(id: string, viewer: Viewer): Viewer {
    clearTimeout(this.#known.get(id)?.idle);
    this.#known.delete(id);
    this.#known.set(id, { viewer, idle: setTimeout(() => void this.#drop(id), IDLE_MILLIS).unref() });
    if (this.#known.size > VIEWERS_MAX) void this.#drop(this.#known.keys().next().value!);
    return viewer;
  }

  async #drop(id: string): Promise<void> {
    const known = this.#known.get(id);
    this.#known.delete(id);
    clearTimeout(known?.idle);
    await known?.viewer.client.close();
  }
}
