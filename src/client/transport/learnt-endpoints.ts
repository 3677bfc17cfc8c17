// Endpoints that members advertise. Such a URL may be unreachable, or lead to another cluster. No call, token or
// password is sent to the URL until its server has reported the same cluster id as the configured endpoints. The check
// is repeated after each reconnect.
import {
  createWatchCreateRequest,
  decodeWatchResponse,
  encodeWatchCreateRequest,
  type ResponseHeader,
} from "../../wire/generated/etcdserverpb.ts";
import type { ClientClock } from "../clock.ts";
import { Call } from "./call.ts";
import type { Connection } from "./connection.ts";
import { parseEndpoint } from "./endpoint.ts";

type Host = {
  readonly clock: ClientClock;
  given(): readonly Connection[];
  connect(text: string): Connection;
  drop(connection: Connection): void;
  changed(): void;
};

/** The identity that the server of one session reported. `header` is undefined if it reported none. */
type Identity = { readonly session: unknown; isPending: boolean; header: ResponseHeader | undefined };

/** Far more than a cluster has members. Further URLs are ignored. */
const LEARNT_MAX = 64;
const PROOF_MILLIS_MAX = 2000;
const PROOF_BYTES_MAX = 64 * 1024;
/** Field 1 of WatchRequest. */
const CREATE_REQUEST_TAG = 0x0a;

export class LearntEndpoints {
  readonly #host: Host;
  connections: readonly Connection[] = [];
  /** The connections that belonged to the cluster when they were last checked. */
  proven: readonly Connection[] = [];
  readonly #identities = new WeakMap<Connection, Identity>();
  readonly #learning = new Set<() => void>();

  constructor(host: Host) {
    this.#host = host;
  }

  learn(urls: readonly string[]): Promise<void> {
    this.#replace([...new Set(urls)].filter((url) => this.#isWorthTrying(url)).slice(0, LEARNT_MAX));
    return new Promise((resolve) => {
      const done = (): void => {
        timer.cancel();
        this.#learning.delete(done);
        resolve();
      };
      const timer = this.#host.clock.after(PROOF_MILLIS_MAX, done);
      for (const connection of this.#involved) {
        const known = this.#identities.get(connection);
        if (known?.isPending === false && known.header === undefined) this.#identities.delete(connection);
        connection.wake();
      }
      this.#learning.add(done);
      this.check();
    });
  }

  forget(): void {
    this.#replace([]);
    this.check();
  }

  /** Whether the current session of a discovered endpoint may receive calls. */
  trusts(connection: Connection): boolean {
    const known = this.#identities.get(connection);
    return (
      known?.isPending === false && known.session === connection.session && this.proven.includes(connection)
    );
  }

  /** Requests the identity of each new session's server and verifies it. Call this after each change. */
  check(): void {
    const involved = this.#involved;
    for (const connection of involved) {
      if (connection.ready && this.#identities.get(connection)?.session !== connection.session)
        this.#ask(connection);
    }
    this.proven = this.connections.filter((connection) => this.#isFurtherMember(connection));
    const isSettled = involved.every((connection) =>
      connection.ready
        ? this.#identities.get(connection)?.isPending === false
        : connection.failure !== undefined,
    );
    if (isSettled) for (const done of [...this.#learning]) done();
  }

  get #involved(): Connection[] {
    return this.connections.length === 0 ? [] : [...this.#host.given(), ...this.connections];
  }

  #replace(urls: readonly string[]): void {
    const before = this.connections;
    this.connections = urls.map(
      (url) => before.find(({ endpoint }) => endpoint.text === url) ?? this.#host.connect(url),
    );
    for (const connection of before) if (!this.connections.includes(connection)) this.#host.drop(connection);
  }

  #isWorthTrying(url: string): boolean {
    const { problem, host, port, path, tls } = parseEndpoint(url);
    if (problem !== "" || (path === "" && (port === 0 || ["", "0.0.0.0", "::"].includes(host)))) return false;
    const given = this.#host.given();
    if (tls !== "required" && given.some((connection) => connection.usesTls)) return false;
    return !given.some(
      ({ endpoint }) => endpoint.host === host && endpoint.port === port && endpoint.path === path,
    );
  }

  /**
   * Rejects a second URL for a known member, which would add little. The URL could belong to an unrelated server: ids
   * derive from the configuration, so two servers with default flags have the same cluster id and member id.
   */
  #isFurtherMember(connection: Connection): boolean {
    const header = this.#identities.get(connection)?.header;
    if (header === undefined || header.clusterId === 0n) return false;
    const known = this.#host.given().flatMap((given) => this.#identities.get(given)?.header ?? []);
    return (
      known.some(({ clusterId }) => clusterId === header.clusterId) &&
      known.every(({ memberId }) => memberId !== header.memberId)
    );
  }

  #ask(connection: Connection): void {
    const before = this.#identities.get(connection)?.header;
    const identity: Identity = { session: connection.session, isPending: true, header: before };
    this.#identities.set(connection, identity);
    void firstWatchResponse(connection)
      .then((bytes) => decodeWatchResponse(bytes).header)
      // An unresponsive configured endpoint must not invalidate the endpoints that were already verified.
      .catch(() => (this.connections.includes(connection) ? undefined : before))
      .then((header) => {
        identity.isPending = false;
        identity.header = header;
        this.#host.changed();
      });
  }
}

/** Gets a response header by watching an empty range. The server's rejection needs neither a token nor a leader. */
function firstWatchResponse(connection: Connection): Promise<Uint8Array> {
  const create = encodeWatchCreateRequest({
    ...createWatchCreateRequest(),
    key: Uint8Array.of(2),
    rangeEnd: Uint8Array.of(1),
  });
  const settings = {
    path: "/etcdserverpb.Watch/Watch",
    metadata: {},
    deadline: connection.clock.now() + PROOF_MILLIS_MAX,
    signal: undefined,
    sendBytesMax: PROOF_BYTES_MAX,
    receiveBytesMax: PROOF_BYTES_MAX,
  };
  return new Promise((resolve, reject) => {
    const onMessage = (message: Uint8Array): void => {
      resolve(message);
      call.cancel();
    };
    const call = new Call(connection, settings, { onMessage, onEnd: reject });
    call.send(Uint8Array.of(CREATE_REQUEST_TAG, create.length, ...create));
  });
}
