// Measures the network between this machine and a member with plain TCP: round trip, packet loss and MTU (decision
// 095). Connections are answered by the member's kernel, so a busy process does not look like a bad network. No probe
// completes a request, except for a GET of /metrics.

import { request as httpRequest } from "node:http";
import { request as httpsRequest } from "node:https";
import { connect, type Socket } from "node:net";
import { setTimeout as pause } from "node:timers/promises";
import { httpGet, responseTo } from "../../../../client/transport/http-get.ts";
import { connectSecurely, type TlsOptions } from "../../../../client/transport/secure-context.ts";
import { httpAgent } from "../../../../node/dns/http-agent.ts";
import { firstAddress } from "../../../../node/dns/resolver.ts";
import { dial } from "../../../host/cluster/dial.ts";
import { failureOf } from "../../../host/cluster/failure.ts";
import { afterPolling } from "../../../host/path-probe.ts";
import { hostOf, portOf } from "../../model/addresses.ts";
import type { NetworkView } from "../../model/observation.ts";
import { isOwnAddress } from "./own-addresses.ts";
import { ownClock } from "./own-delay.ts";

/**
 * 150 connections reveal a loss of 2 %. A member that logs each connection gets that many only after a first loss was
 * seen.
 */
const QUICK = { connections: 30, apartMillis: 80 } as const;
const THOROUGH = { connections: 150, apartMillis: 10 } as const;
const SILENT_MAX = 12;
/** The kernel retransmits a SYN after one second. */
const SYN_LOST_MILLIS = 950;
const PROBE_MILLIS = 2000;
/** A response counts as prompt if it takes no longer than this, apart from the round trips. */
const PROMPT_MILLIS = 300;
/** More than a jumbo frame. */
const LARGE_BYTES = 10_000;
const SMALL_BYTES = 100;
/** The headers of IPv4 and TCP, with timestamps. */
const HEADER_BYTES = 52;
/** The MTUs of usual tunnels and networks. */
const PACKET_SIZES = [576, 1200, 1280, 1350, 1400, 1420, 1450, 1460, 1480, 1500, 4000, 8900, 8950];
/** With more loss, large probes also fail by chance. */
const LOSS_MAX = 0.15;

/** How often the doctor notes that a connection is still pending. */
const POLL_MILLIS = 4;
const SMALL_PROBES_MIN = 4;

type Connect = {
  /** The time until the doctor noticed the answer. It is too long if the doctor had to wait for a CPU. */
  readonly millis: number | undefined;
  /** The time until the doctor last saw that the connection was still pending. */
  readonly pendingMillis: number;
};

export class NetworkProbe {
  readonly #url: string;
  readonly #tls: TlsOptions | undefined;
  readonly #connects: Connect[] = [];
  #host = "";
  #polledAt = 0;
  #isLogged: boolean;

  /** `url` begins with http:// or https://. */
  constructor(url: string, tls: TlsOptions | undefined) {
    this.#url = url;
    this.#tls = tls;
    this.#isLogged = this.#isSecure;
  }

  /** etcd 3.5 warns of each connection that ends before its TLS handshake. Later versions log it at debug level. */
  noteVersion(version: string | undefined): void {
    if (version !== undefined && !/^3\.[0-5]\./.test(version)) this.#isLogged = false;
  }

  /** The member's machine has answered a probe, so it is not off. */
  get isAnswered(): boolean {
    return this.#connects.some(({ millis }) => millis !== undefined);
  }

  /** Undefined for a member on this machine, and if the name cannot be resolved. Starts no probe after `millis`. */
  async measure(millis: number): Promise<NetworkView | undefined> {
    const end = performance.now() + millis;
    this.#host = await firstAddress(hostOf(this.#url)).catch(() => "");
    if (this.#host === "" || (await isOwnAddress(this.#host))) return undefined;
    const [view, large, isResponseLost] = await Promise.all([
      this.#roundTrips(end),
      this.#arriving([LARGE_BYTES, LARGE_BYTES, LARGE_BYTES]),
      this.#losesLargeResponses(),
    ]);
    if (view.roundTripMillis === undefined || view.lost > LOSS_MAX * view.connects) return view;
    if (large?.length !== 0) return isResponseLost ? { ...view, largeLost: "responses" } : view;
    const arrived = await this.#arriving(PACKET_SIZES.map((size) => size - HEADER_BYTES));
    const packetBytesMax = arrived?.length ? Math.max(...arrived) + HEADER_BYTES : 0;
    return { ...view, largeLost: "requests", packetBytesMax };
  }

  async #roundTrips(end: number): Promise<NetworkView> {
    const started: Promise<Connect>[] = [];
    // The event loop polls the sockets between a timer and the setImmediate callback that it schedules.
    const poller = setInterval(() => {
      const now = performance.now();
      setImmediate(() => {
        this.#polledAt = now;
      });
    }, POLL_MILLIS);
    let pace: typeof QUICK | typeof THOROUGH = QUICK;
    while (started.length < pace.connections && performance.now() < end) {
      started.push(this.#connect());
      await pause(pace.apartMillis);
      const isSuspect = this.#connects.some(({ pendingMillis }) => pendingMillis >= SYN_LOST_MILLIS);
      if ((isSuspect || !this.#isLogged) && this.isAnswered) pace = THOROUGH;
      // The machine is off, and must not delay the diagnosis.
      if (!this.isAnswered && started.length >= SILENT_MAX) break;
    }
    return networkView(await Promise.all(started).finally(() => clearInterval(poller)));
  }

  /** A refused connection also counts as an answer, because the member's kernel has sent it. */
  #connect(): Promise<Connect> {
    const began = performance.now();
    const socket = connect({ host: this.#host, port: Number(portOf(this.#url)) });
    return new Promise((resolve) => {
      const end = (isAnswered: boolean): void => {
        cancel();
        socket.destroy();
        const millis = performance.now() - began;
        const one = isAnswered
          ? { millis, pendingMillis: Math.max(0, this.#polledAt - began) }
          : { millis: undefined, pendingMillis: millis };
        this.#connects.push(one);
        resolve(one);
      };
      // Once the round trip is known, the retransmitted SYN need not be awaited.
      const isNear = this.#fastestMillis < SYN_LOST_MILLIS / 2;
      const cancel = afterPolling(isNear ? SYN_LOST_MILLIS + POLL_MILLIS : PROBE_MILLIS, () => end(false));
      socket.once("connect", () => end(true));
      socket.on("error", (error: NodeJS.ErrnoException) => end(error.code === "ECONNREFUSED"));
    });
  }

  /**
   * Sends probes of these sizes at once, and returns those that arrive. The others count as lost once several later
   * small probes have overtaken them, so a busy machine only takes longer. Undefined if small probes fail too.
   */
  async #arriving(sizes: readonly number[]): Promise<number[] | undefined> {
    const end = performance.now() + PROBE_MILLIS;
    const arrived: number[] = [];
    const sockets = sizes.map((bytes) => this.#send(bytes).once("close", () => arrived.push(bytes)));
    let [passed, failed] = [0, 0];
    while (failed < (this.isAnswered ? 2 : 1) && (passed < SMALL_PROBES_MIN || performance.now() < end)) {
      await pause(PROMPT_MILLIS);
      if (arrived.includes(Math.max(...sizes))) break;
      if ((await this.#smallProbe()) === undefined) failed++;
      else passed++;
    }
    const result = arrived.length > 0 || passed >= SMALL_PROBES_MIN ? [...arrived] : undefined;
    for (const socket of sockets) abort(socket);
    return result;
  }

  /**
   * HEAD makes the member do the same work as GET, with a small response. With TLS, the handshake already has large
   * packets.
   */
  async #losesLargeResponses(): Promise<boolean> {
    const url = `${this.#url}/metrics`;
    const hangs = async (millis: number): Promise<boolean> => {
      const answer = await ownClock.retryIfStalled(millis, (limit) => httpGet(url, limit, this.#tls));
      return !answer.ok && failureOf(answer.error).kind === "silent";
    };
    if (!(await hangs(PROBE_MILLIS)) || !this.isAnswered) return false;
    const call = this.#isSecure
      ? httpsRequest(url, {
          method: "HEAD",
          createConnection: () => connectSecurely(new URL(url), this.#tls),
        })
      : httpRequest(url, { method: "HEAD", agent: httpAgent() });
    const [again, head, { failure }, isPrompt] = await Promise.all([
      hangs(2 * PROBE_MILLIS),
      responseTo(call, PROBE_MILLIS, LARGE_BYTES).catch(() => undefined),
      ownClock.retryIfStalled(PROBE_MILLIS, (millis) => dial(this.#url, millis, { tls: this.#tls })),
      this.#isPrompt(),
    ]);
    // A large response takes several round trips.
    const isNear = this.#fastestMillis < PROBE_MILLIS / 12;
    const isSmallFast = head !== undefined && head.millis < PROBE_MILLIS / 2;
    return again && isNear && (isSmallFast || (isPrompt && failure?.stalledAt === "tls"));
  }

  /** Whether the member's process reacts at once to several small probes in a row. */
  async #isPrompt(): Promise<boolean> {
    const times = await Promise.all(
      [0, 200, 400, 600].map((delay) => pause(delay).then(() => this.#smallProbe())),
    );
    const limit = PROMPT_MILLIS + 2 * this.#fastestMillis;
    return times.filter((millis) => millis !== undefined && millis < limit).length >= 3;
  }

  /** The milliseconds until the member has closed the connection. */
  #smallProbe(): Promise<number | undefined> {
    const elapsed = ownClock.stopwatch();
    const socket = this.#send(SMALL_BYTES);
    return new Promise((resolve) => {
      const cancel = ownClock.after(PROBE_MILLIS, () => {
        resolve(undefined);
        abort(socket);
      });
      socket.once("close", () => {
        cancel();
        resolve(elapsed());
      });
    });
  }

  /** Sends the beginning of a request and closes this side. The member closes too when all bytes have arrived. */
  #send(bytes: number): Socket {
    const socket = connect({ host: this.#host, port: Number(portOf(this.#url)) });
    socket.on("error", () => undefined).resume();
    return socket.end(unfinishedRequest(bytes, this.#isSecure));
  }

  get #isSecure(): boolean {
    return this.#url.startsWith("https:");
  }

  get #fastestMillis(): number {
    return Math.min(...this.#connects.map(({ millis }) => millis ?? Number.POSITIVE_INFINITY));
  }
}

/** `connects` are in the order in which they were started. */
export function networkView(connects: readonly Connect[]): NetworkView {
  // If all probes go unanswered from some moment on, that is not packet loss: the machine has stopped, or a frozen
  // process has a full listen backlog.
  const counted = connects.slice(0, connects.findLastIndex(({ millis }) => millis !== undefined) + 1);
  if (counted.length === 0) return { connects: connects.length, lost: connects.length };
  const answered = counted.filter(({ millis }) => millis !== undefined);
  const pending = answered.map(({ pendingMillis }) => pendingMillis).sort((a, b) => a - b);
  // A doctor that is short of CPU notices every answer late. The time for which it saw connections pending does not
  // have that error, so it caps the result.
  const fastest = Math.min(
    ...answered.map(({ millis }) => millis!),
    pending[pending.length >> 1]! + POLL_MILLIS,
  );
  const isLost = ({ millis, pendingMillis }: Connect): boolean =>
    pendingMillis >= SYN_LOST_MILLIS && (fastest < SYN_LOST_MILLIS || millis === undefined);
  const lost = counted.filter(isLost).length;
  return { connects: counted.length, lost, roundTripMillis: Math.round(fastest * 10) / 10 };
}

/** After a plain close, the kernel would go on retransmitting for minutes. */
function abort(socket: Socket): void {
  if (socket.connecting || socket.destroyed) socket.destroy();
  else socket.resetAndDestroy();
}

/** A whole TLS record with the first part of a ClientHello, whose end etcd logs as EOF, at debug level since 3.6. */
function unfinishedRequest(bytes: number, isSecure: boolean): Buffer {
  if (!isSecure) return Buffer.from("GET /".padEnd(bytes, "a"));
  const record = Buffer.alloc(bytes);
  record.set([22, 3, 1, (bytes - 5) >> 8, (bytes - 5) & 0xff, 1, 0, 0x3f, 0]);
  return record;
}
