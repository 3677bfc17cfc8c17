// Members with their real peer network, connected by links in memory and running on virtual time. Only TCP and TLS are
// replaced, so the timings are those of production, and nothing depends on the speed of the machine.
import {
  createServer,
  type IncomingMessage,
  type OutgoingHttpHeaders,
  type RequestListener,
  request,
} from "node:http";
import type { OnReadOpts, Socket } from "node:net";
import type { TestContext } from "node:test";
import { PEER_TIMINGS, type PeerTimings } from "../limits.ts";
import { MemoryLink, systemError } from "./memory-link.ts";
import { TestMember, type TestMemberOptions } from "./test-member.ts";
import { VirtualTime } from "./virtual-time.ts";

/** Probes are rare, so that a test sees only the connections that it causes. */
export const MEMORY_TIMINGS: PeerTimings = { ...PEER_TIMINGS, probeIntervalMillis: 3_600_000 };

/** The headers of member a of the test cluster. */
export const FROM_A = {
  "X-Server-From": "a",
  "X-Server-Version": "3.7.5",
  "X-Min-Cluster-Version": "3.0.0",
  "X-Etcd-Cluster-ID": "c1",
};

export type Reply = {
  readonly status: number;
  readonly headers: IncomingMessage["headers"];
  readonly body: string;
};
export type MemberOptions = TestMemberOptions & { readonly scheme?: "http" | "https" };

export class MemoryNetwork extends VirtualTime {
  /** All connections that were dialled, oldest first. */
  readonly links: MemoryLink[] = [];
  /** Sees each connection before it is established. If it returns "lost", the connection attempt gets no response. */
  onDial: (link: MemoryLink) => unknown = () => {};
  readonly #listeners = new Map<string, (socket: Socket) => void>();
  readonly #members = new Set<TestMember>();

  constructor(t: TestContext) {
    super(t, () => this.clear());
  }

  /** Starts a member at `http://ID:2380`. */
  member(id: bigint, options: MemberOptions = {}): TestMember {
    const member = this.unconnectedMember(id, options);
    member.network.connect(member, member);
    return member;
  }

  /** A member whose port is open, but which is not attached to its network yet. */
  unconnectedMember(id: bigint, options: MemberOptions = {}): TestMember {
    const authority = `${id.toString(16)}:2380`;
    const url = `${options.scheme ?? "http"}://${authority}`;
    const memory = { url, openSocket: this.openSocket };
    const member = new TestMember(id, { timings: MEMORY_TIMINGS, peerUrls: [url], ...options, memory });
    this.#listeners.set(authority, (socket) => member.network.accept(socket));
    this.#members.add(member);
    return member;
  }

  /** Members a and b, with all their streams connected. */
  async pair(options: MemberOptions = {}): Promise<readonly [TestMember, TestMember]> {
    const [a, b] = [this.member(0xan, options), this.member(0xbn, options)];
    a.knows(b);
    b.knows(a);
    await this.advance();
    return [a, b];
  }

  /** Serves `http://NAME:2380` with a handler of the test, and returns that URL. */
  serve(name: string, handler: RequestListener): string {
    const server = createServer({ keepAliveTimeout: 0 }, handler);
    this.#listeners.set(`${name}:2380`, (socket) => server.emit("connection", socket));
    return `http://${name}:2380`;
  }

  /** Closes a member, whose address then refuses connections. */
  async stop(member: TestMember): Promise<void> {
    this.#listeners.delete(new URL(member.url).host);
    this.#members.delete(member);
    await member.close();
  }

  /** Closes all members and connections. */
  async clear(): Promise<void> {
    for (const member of this.#members) await this.stop(member);
    for (const link of this.links.splice(0)) link.reset();
    this.#listeners.clear();
    this.onDial = () => {};
    await this.advance();
  }

  /** The connections whose first request begins with `start`. */
  linksOf(start: string): MemoryLink[] {
    return this.links.filter((link) => link.request.startsWith(start));
  }

  readonly openSocket = (authority: string, onread?: OnReadOpts): Socket => {
    const link = new MemoryLink(this.clock, authority, onread);
    const { client, server } = link;
    this.links.push(link);
    this.clock.endOfTurn(() => {
      if (client.destroyed || this.onDial(link) === "lost") return;
      const accept = this.#listeners.get(authority);
      if (accept === undefined) return void client.destroy(systemError("ECONNREFUSED"));
      accept(server.socket);
      client.connecting = false;
      client.allow(client.stallsAt);
      client.emit("connect");
      client.emit("secureConnect");
    });
    return client.socket;
  };

  /** Sends one request on a new connection, and runs until its response is complete. */
  call(
    to: Pick<TestMember, "url">,
    method: string,
    path: string,
    headers: OutgoingHttpHeaders = {},
    body: Uint8Array | string = "",
  ): Promise<Reply> {
    const createConnection = (): Socket => this.openSocket(new URL(to.url).host);
    return this.result(
      new Promise((resolve, reject) => {
        const sent = request({ method, path, headers, createConnection }, (response) => {
          const reply = { status: response.statusCode!, headers: response.headers, body: "" };
          response.setEncoding("utf8").on("data", (piece: string) => {
            reply.body += piece;
          });
          response.on("end", () => resolve(reply)).on("error", reject);
        });
        sent.on("error", reject).end(body);
      }),
    );
  }

  /** Sends the headers of a request whose body has `length` bytes, and the first of these bytes. */
  begin(
    to: TestMember,
    line: string,
    headers: OutgoingHttpHeaders,
    length: number,
    start: Uint8Array,
  ): MemoryLink {
    const lines = Object.entries({ Host: "x", ...headers, "Content-Length": length });
    const head = `${line} HTTP/1.1\r\n${lines.map(([name, value]) => `${name}: ${value}\r\n`).join("")}\r\n`;
    this.openSocket(new URL(to.url).host)
      .resume()
      .write(Buffer.concat([Buffer.from(head), start]));
    return this.links.at(-1)!;
  }
}
