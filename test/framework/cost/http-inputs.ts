// Cost fuzzer inputs that enlarge each part of an HTTP/1.1 request on each listener, and WebSocket traffic.
import { RPCS } from "../../../src/wire/rpcs.ts";
import { type Headers, httpHead, httpPost, webSocketFrame, webSocketUpgrade } from "./framing.ts";
import {
  HEADER_BYTES,
  type Input,
  joined,
  type Listener,
  MESSAGE_BYTES,
  motifName,
  numbered,
  type Script,
  STORE_PREFIX,
  type Target,
  text,
} from "./input.ts";

/** The separators and escapes that HTTP header syntax uses. */
export const HEADER_MOTIFS = ["a", "0", " ", ",", ";", "a=b; ", "a, ", "/", ":", ".", '"', "%41", "\xe9"];
const URL_MOTIFS = ["a", "/", "/a", "/.", "/..", "/a/..", "%2f", "%", "?", "a=b&", "&", "exclude=a&", "+"];
const HEADER_NAMES = [
  ...[
    "host",
    "origin",
    "accept",
    "accept-encoding",
    "authorization",
    "cookie",
    "connection",
    "upgrade",
    "expect",
  ],
  ...[
    "content-type",
    "content-length",
    "transfer-encoding",
    "te",
    "if-none-match",
    "x-forwarded-for",
    "x-other",
  ],
];
const HEALTH = ["/metrics", "/health", "/livez", "/readyz"];
const CHUNKED = { "transfer-encoding": "chunked" };
/** Below the limit of a gateway body. */
const BODY_BYTES = 4_000_000;

type Site = {
  readonly listener: Listener;
  readonly pages: readonly string[];
  /** Paths that read a body. */
  readonly uploads: readonly string[];
  readonly headerNames: readonly string[];
  headers(target: Target): Headers;
};

const SITES: readonly Site[] = [
  {
    listener: "client",
    pages: [...HEALTH, "/version", "/debug/vars"],
    uploads: ["/v3/kv/put", "/v3/kv/txn", "/v3/watch"],
    headerNames: ["grpc-timeout", "grpc-metadata-a", "grpc-metadata-a-bin", "access-control-request-headers"],
    headers: () => ({}),
  },
  { listener: "metrics", pages: HEALTH, uploads: ["/health"], headerNames: [], headers: () => ({}) },
  {
    listener: "peer",
    pages: [
      "/members",
      "/version",
      "/raft/probing",
      "/downgrade/enabled",
      "/members/hashkv",
      "/raft/stream/message/1",
    ],
    uploads: [
      "/raft",
      "/raft/snapshot",
      "/leases",
      "/leases/internal",
      "/cairn/leases",
      "/members/promote/1",
    ],
    headerNames: [
      "x-etcd-cluster-id",
      "x-server-from",
      "x-server-version",
      "x-min-cluster-version",
      "x-peerurls",
    ],
    headers: ({ clusterId }) => ({
      "x-etcd-cluster-id": clusterId.toString(16),
      "x-server-version": "3.7.0",
      "x-min-cluster-version": "3.0.0",
    }),
  },
];

function siteInputs(site: Site): Input[] {
  const { listener, pages, uploads } = site;
  const requestsMax = 1 << 14;
  const inputs: Input[] = [];
  type Make = (size: number, headers: Headers) => Omit<Script, "listener"> | string;
  const add = (dimension: string, variant: string, sizeMax: number, make: Make): void => {
    const build = (size: number, target: Target): Script => {
      const made = make(size, site.headers(target));
      return { listener, ...(typeof made === "string" ? { bytes: made } : made) };
    };
    inputs.push({ dimension: `${listener} port ${dimension}`, variant, sizeMax, build });
  };
  for (const path of [...pages, ...uploads]) {
    const request = (url: string, headers: Headers): string =>
      pages.includes(path) ? httpHead("GET", url, headers) : httpPost(url, "{}", headers);
    for (const motif of URL_MOTIFS)
      for (const start of [`${path}/`, `${path}?`])
        add("length of the URL", `${start} of ${motifName(motif)}`, HEADER_BYTES, (size, headers) =>
          request(start + text(motif, size), headers),
        );
    for (const name of [...HEADER_NAMES, ...site.headerNames]) {
      for (const motif of HEADER_MOTIFS)
        add("length of a header", `${path} ${name} of ${motifName(motif)}`, HEADER_BYTES, (size, headers) =>
          request(path, { ...headers, [name]: `x${text(motif, size)}` }),
        );
      add(
        "count of headers",
        `${path} ${name}`,
        Math.floor(HEADER_BYTES / (name.length + 5)),
        (size, headers) => request(path, headers).replace("\r\n", `\r\n${`${name}: a\r\n`.repeat(size)}`),
      );
    }
    add("count of headers", `${path} with distinct names`, 1 << 15, (size, headers) =>
      request(path, headers).replace(
        "\r\n",
        `\r\n${joined(size, (i) => `${numbered("grpc-metadata-", i)}: a\r\n`)}`,
      ),
    );
    add("pieces of a head", path, 1 << 13, (size, headers) => ({
      bytes: request(path, { ...headers, "x-other": text("a", size) }),
      drip: true,
    }));
    add("count of connections", path, Math.min(512, requestsMax), (size, headers) => ({
      bytes: request(path, headers),
      connections: size,
    }));
  }
  for (const unread of [false, true])
    add(
      "count of pipelined requests",
      `all pages, ${unread ? "unread" : "read"}`,
      requestsMax,
      (size, headers) => ({
        bytes: joined(size, (index) => httpHead("GET", pages[index % pages.length]!, headers)),
        responses: size,
        unread,
      }),
    );
  for (const path of uploads) {
    const chunked = (headers: Headers, chunks: string): string =>
      httpHead("POST", path, { ...headers, ...CHUNKED }) + chunks;
    for (const motif of [" ", "\0", "\x08", "[", "{}"])
      add("length of a body", `${path} of ${motifName(motif)}`, BODY_BYTES, (size, headers) =>
        httpPost(path, text(motif, size), headers),
      );
    add("count of chunks", `${path} finished`, BODY_BYTES, (size, headers) =>
      chunked(headers, `${"1\r\n \r\n".repeat(size)}0\r\n\r\n`),
    );
    add("count of chunks", `${path} unfinished`, BODY_BYTES, (size, headers) => ({
      bytes: chunked(headers, "1\r\n \r\n".repeat(size)),
      responses: 0,
    }));
    add("length of chunk framing", `${path} extension`, HEADER_BYTES, (size, headers) =>
      chunked(headers, `2;${text("a", size)}\r\n{}\r\n0\r\n\r\n`),
    );
    add("length of chunk framing", `${path} size`, HEADER_BYTES, (size, headers) =>
      chunked(headers, `${"0".repeat(size)}2\r\n{}\r\n0\r\n\r\n`),
    );
    add("length of chunk framing", `${path} trailers`, HEADER_BYTES, (size, headers) =>
      chunked(headers, `2\r\n{}\r\n0\r\n${"a: b\r\n".repeat(size / 6)}\r\n`),
    );
  }
  return inputs;
}

const Opcode = { Continuation: 0, Text: 1, Ping: 9, Pong: 10 } as const;

function webSocketInputs(): Input[] {
  const watch = JSON.stringify({ create_request: { key: btoa(STORE_PREFIX) } });
  const fragments = (size: number, payload: string): string =>
    webSocketFrame(Opcode.Text, " ", false) +
    webSocketFrame(Opcode.Continuation, payload, false).repeat(size);
  const shapes: [dimension: string, variant: string, sizeMax: number, make: (size: number) => string][] = [
    [
      "length of a message",
      "spaces",
      MESSAGE_BYTES,
      (size) => webSocketFrame(Opcode.Text, `${" ".repeat(size)}{}`),
    ],
    [
      "length of a message",
      "lines",
      MESSAGE_BYTES,
      (size) => webSocketFrame(Opcode.Text, "{}\n".repeat(size / 3)),
    ],
    ["count of messages", "empty", 1 << 19, (size) => webSocketFrame(Opcode.Text, "").repeat(size)],
    ["count of messages", "spaces", 1 << 19, (size) => webSocketFrame(Opcode.Text, " ").repeat(size)],
    ["count of messages", "requests", 1 << 16, (size) => webSocketFrame(Opcode.Text, watch).repeat(size)],
    ["count of fragments", "of one byte", MESSAGE_BYTES, (size) => fragments(size, " ")],
    ["count of fragments", "empty", MESSAGE_BYTES, (size) => fragments(size, "")],
    ["count of control frames", "pings", 1 << 19, (size) => webSocketFrame(Opcode.Ping, "a").repeat(size)],
    ["count of control frames", "pongs", 1 << 19, (size) => webSocketFrame(Opcode.Pong, "a").repeat(size)],
  ];
  const paths = ["/v3/watch", "/v3/lease/keepalive", "/v3/kv/range"];
  const traffic = paths.flatMap((path) =>
    (["anonymous", "user"] as const).flatMap((caller) =>
      shapes.map(
        ([dimension, variant, sizeMax, make]): Input => ({
          dimension: `websocket ${dimension}`,
          variant: `${path} ${variant} as ${caller}`,
          sizeMax,
          build: (size, { tokens }) => ({
            listener: "client",
            greeting: webSocketUpgrade(path, tokens[caller]),
            bytes: make(size),
          }),
        }),
      ),
    ),
  );
  const names = ["cookie", "sec-websocket-protocol", "sec-websocket-extensions", "sec-websocket-key"];
  const handshakes = names.flatMap((name) =>
    HEADER_MOTIFS.map(
      (motif): Input => ({
        dimension: "websocket length of a header",
        variant: `${name} of ${motifName(motif)}`,
        sizeMax: HEADER_BYTES,
        build: (size) => ({
          listener: "client",
          bytes: webSocketUpgrade(paths[0]!, "", { [name]: `x${text(motif, size)}` }),
        }),
      }),
    ),
  );
  return [...traffic, ...handshakes];
}

/** A body that arrives in TCP segments of one byte, for every path of the gateway. */
function gatewayChunks(): Input[] {
  return Object.values(RPCS)
    .flatMap(({ gateway }) => gateway ?? [])
    .map((path) => ({
      dimension: "gateway pieces of a body",
      variant: path,
      sizeMax: 1 << 13,
      build: (size) => ({
        listener: "client",
        bytes: httpPost(path, `{"a":"${text("a", size)}"}`),
        drip: true,
      }),
    }));
}

export function httpInputs(): Input[] {
  return [...SITES.flatMap(siteInputs), ...webSocketInputs(), ...gatewayChunks()];
}
