// Inputs that grow the transport layers: HTTP/2 frames, HPACK, and TLS handshakes and records.
import { X509Certificate } from "node:crypto";
import { huffmanEncode } from "../../../src/node/http2/huffman.ts";
import { Flag, FRAME_BYTES, FrameType, Setting } from "../../../src/node/http2/protocol.ts";
import {
  dataFrames,
  frame,
  grpcCall,
  grpcHeaders,
  grpcMessage,
  headerFrames,
  hpackField,
  hpackString,
  http2,
  httpHead,
  httpPost,
  streamId,
} from "./framing.ts";
import { HEADER_MOTIFS } from "./http-inputs.ts";
import {
  HEADER_BYTES,
  type Input,
  joined,
  MESSAGE_BYTES,
  motifName,
  numbered,
  type Script,
  STORE_PREFIX,
  type Target,
  text,
  uint,
  varint,
} from "./input.ts";

const RANGE = "/etcdserverpb.KV/Range";
const WATCH = "/etcdserverpb.Watch/Watch";
const GRPC_HEADER_NAMES = [
  ...[
    ":path",
    ":authority",
    ":method",
    "content-type",
    "token",
    "authorization",
    "grpc-timeout",
    "grpc-encoding",
  ],
  ...[
    "grpc-accept-encoding",
    "user-agent",
    "hasleader",
    "client-api-version",
    "traceparent",
    "tracestate",
    "a-bin",
  ],
];
/** The first entry of HPACK's dynamic table. */
const NEWEST_ENTRY = "\xbe";
const FRAMES_MAX = 1 << 18;
const STREAMS_MAX = 1 << 14;

const keyRequest = (key: string): string => `\x0a${varint(key.length)}${key}`;
const SMALL = keyRequest(numbered(STORE_PREFIX, 0));
const setting = (id: number, value: number): string => uint(2, id) + uint(4, value);

/** One frame of each type that is valid while a stream is open. */
const FRAMES: Readonly<Record<string, (index: number) => string>> = {
  "empty DATA": () => frame(FrameType.Data, 0, 1),
  "padded DATA": () => frame(FrameType.Data, Flag.Padded, 1, "\x01\0"),
  PRIORITY: (index) => frame(FrameType.Priority, 0, streamId(index + 1), `${uint(4, streamId(index))}\0`),
  SETTINGS: (index) =>
    frame(FrameType.Settings, 0, 0, setting(Setting.InitialWindowSize, 65_535 + (index % 2))),
  PING: (index) => frame(FrameType.Ping, 0, 0, uint(8, index)),
  "PING acknowledgement": (index) => frame(FrameType.Ping, Flag.Ack, 0, uint(8, index)),
  WINDOW_UPDATE: () => frame(FrameType.WindowUpdate, 0, 0, uint(4, 1)),
  RST_STREAM: () => frame(FrameType.RstStream, 0, 1, uint(4, 8)),
  unknown: () => frame(0x77, 0, 0),
};

function http2Inputs(caller: "anonymous" | "user"): Input[] {
  const inputs: Input[] = [];
  const add = (
    dimension: string,
    variant: string,
    sizeMax: number,
    make: (size: number, token: string) => Script,
  ) =>
    inputs.push({
      dimension,
      variant: `${variant} as ${caller}`,
      sizeMax,
      build: (size, { tokens }) => make(size, tokens[caller]),
    });
  const open = (count: number, token: string): string => {
    const headers = grpcHeaders(WATCH, token);
    return joined(count, (index) => headerFrames(streamId(index), headers));
  };
  for (const [name, make] of Object.entries(FRAMES)) {
    add("http2 count of frames", name, FRAMES_MAX, (size, token) =>
      http2(open(1, token) + joined(size, make), 0),
    );
    add("http2 count of frames and streams", name, STREAMS_MAX, (size, token) =>
      http2(open(size, token) + joined(size, make), 0),
    );
  }
  add("http2 count of frames and streams", "entries of SETTINGS", STREAMS_MAX, (size, token) => {
    const entries = joined(size / 8, (index) => setting(Setting.InitialWindowSize, 65_535 + (index % 2)));
    return http2(open(size, token) + frame(FrameType.Settings, 0, 0, entries), 0);
  });
  const streams: Readonly<Record<string, (index: number, token: string) => string>> = {
    reset: (index, token) =>
      grpcCall(index, grpcHeaders(RANGE, token), [SMALL]) +
      frame(FrameType.RstStream, 0, streamId(index), uint(4, 8)),
    "with a partial message": (index, token) =>
      headerFrames(streamId(index), grpcHeaders(RANGE, token)) +
      dataFrames(streamId(index), `\0${uint(4, MESSAGE_BYTES)}a`, false),
    "with distinct timeouts": (index, token) =>
      headerFrames(streamId(index), grpcHeaders(WATCH, token, { "grpc-timeout": `${100 + index}S` })),
    "with distinct tokens": (index) =>
      grpcCall(index, grpcHeaders(RANGE, `abcdefghijklmnop.${index % 9}${index}`), [SMALL]),
    "with distinct methods": (index, token) => grpcCall(index, grpcHeaders(`/a.B/C${index}`, token), [SMALL]),
    "with a watcher": (index, token) =>
      grpcCall(index, grpcHeaders(WATCH, token), [keyRequest(SMALL)], false),
  };
  for (const [name, make] of Object.entries(streams))
    add("http2 count of streams", name, STREAMS_MAX, (size, token) =>
      http2(
        joined(size, (i) => make(i, token)),
        0,
      ),
    );
  for (const path of ["/metrics", "/health", "/version"])
    add("http2 count of plain requests", path, STREAMS_MAX / 4, (size) => {
      const headers = grpcHeaders(path, "", { ":method": "GET", "content-type": "text/plain" });
      return http2(
        joined(size, (index) => headerFrames(streamId(index), headers, Flag.EndStream)),
        size,
      );
    });
  add("http2 count of connections", "with one call", 512, (size, token) => ({
    ...http2(grpcCall(0, grpcHeaders(RANGE, token), [SMALL])),
    connections: size,
  }));
  add("http2 pieces of a message", "gRPC", MESSAGE_BYTES / 4, (size, token) =>
    http2(
      headerFrames(1, grpcHeaders(RANGE, token)) +
        dataFrames(1, grpcMessage(keyRequest(text("a", size))), true, 1),
    ),
  );
  add("http2 pieces of a message", "JSON", MESSAGE_BYTES / 4, (size, token) => {
    const headers = grpcHeaders("/v3/kv/range", token, { "content-type": "application/json" });
    return http2(headerFrames(1, headers) + dataFrames(1, text(" ", size), true, 1));
  });
  add("http2 pieces of a header block", "CONTINUATION", 1 << 16, (size, token) =>
    http2(headerFrames(1, grpcHeaders(RANGE, token, { a: text("a", size) }), Flag.EndStream, 1)),
  );
  const call = (headers: string): Script => http2(grpcCall(0, headers, [SMALL]));
  for (const name of GRPC_HEADER_NAMES) {
    for (const motif of HEADER_MOTIFS)
      add("hpack length of a value", `${name} of ${motifName(motif)}`, HEADER_BYTES, (size, token) =>
        call(grpcHeaders(RANGE, token, { [name]: text(motif, size) })),
      );
    add("hpack count of long values", name, 1024, (size, token) => {
      const value = (index: number): string => numbered(text("a", FRAME_BYTES), index);
      return http2(
        joined(size, (i) => grpcCall(i, grpcHeaders(RANGE, token, { [name]: value(i) }), [SMALL])),
        size,
      );
    });
    add("hpack count of references", name, HEADER_BYTES, (size, token) =>
      call(grpcHeaders(RANGE, token) + hpackField(name, "a", true) + NEWEST_ENTRY.repeat(size)),
    );
  }
  const blocks: Readonly<Record<string, (size: number) => string>> = {
    "distinct fields": (size) => joined(size / 12, (index) => hpackField(numbered("", index), "a")),
    "table insertions": (size) => joined(size / 12, (index) => hpackField(numbered("", index), "a", true)),
    "references to a long entry": (size) =>
      hpackField("a", text("a", 4000), true) + NEWEST_ENTRY.repeat(size),
    "Huffman code": (size) =>
      `\0${hpackString("a")}${hpackString(Buffer.from(huffmanEncode(text("a", size))).toString("latin1"), 0x80)}`,
    "an integer": (size) => `\xff${"\x80".repeat(size)}\0`,
  };
  for (const [name, make] of Object.entries(blocks))
    add("hpack length of a block", name, HEADER_BYTES, (size, token) =>
      call(grpcHeaders(RANGE, token) + make(size)),
    );
  add("hpack length of a block", "table size updates", HEADER_BYTES, (size, token) =>
    call("\x20".repeat(size) + grpcHeaders(RANGE, token)),
  );
  return inputs;
}

const Content = { ChangeCipherSpec: 20, Alert: 21, Handshake: 22 } as const;
const Extension = {
  ServerName: 0,
  Groups: 10,
  Signatures: 13,
  Alpn: 16,
  Versions: 43,
  KeyShare: 51,
} as const;
const sized = (bytes: number, content: string): string => uint(bytes, content.length) + content;
const extension = (type: number, content: string): string => uint(2, type) + sized(2, content);

function records(type: number, content: string, recordBytes = 16_384): string {
  return joined(Math.ceil(content.length / recordBytes), (index) => {
    const part = content.slice(index * recordBytes, (index + 1) * recordBytes);
    return `${uint(1, type)}\x03\x03${sized(2, part)}`;
  });
}

/** Offers X25519 and P-256, ECDSA and RSA, and AES-GCM. */
function clientHello(version: "1.2" | "1.3", extensions = "", suites = ""): string {
  const share = `\0\x1d${sized(2, "\x09".padEnd(32, "\0"))}`;
  const modern =
    extension(Extension.Versions, sized(1, "\x03\x04")) + extension(Extension.KeyShare, sized(2, share));
  const all =
    extension(Extension.Groups, sized(2, "\0\x1d\0\x17")) +
    extension(Extension.Signatures, sized(2, "\x04\x03\x08\x04\x04\x01")) +
    (version === "1.3" ? modern : "") +
    extensions;
  const offered = sized(2, `${suites}\x13\x01\xc0\x2b\xc0\x2f`);
  return `\x01${sized(3, `\x03\x03${"r".repeat(32)}\0${offered}\x01\0${sized(2, all)}`)}`;
}

function tlsInputs(): Input[] {
  const inputs: Input[] = [];
  type Make = (size: number, target: Target) => Omit<Script, "listener">;
  const add = (dimension: string, variant: string, sizeMax: number, make: Make) =>
    inputs.push({
      dimension: `tls ${dimension}`,
      variant,
      sizeMax,
      build: (size, target) => ({ listener: "tls", ...make(size, target) }),
    });
  const handshake = (content: string): string => records(Content.Handshake, content);
  for (const version of ["1.2", "1.3"] as const) {
    const greeting = handshake(clientHello(version));
    const lists: Readonly<Record<string, (size: number) => string>> = {
      "cipher suites": (size) => clientHello(version, "", "\x0a\x0a".repeat(size / 2)),
      protocols: (size) =>
        clientHello(version, extension(Extension.Alpn, sized(2, `${"\x01a".repeat(size / 2)}\x02h2`))),
      extensions: (size) =>
        clientHello(
          version,
          joined(size / 4, (index) => extension(1000 + index, "")),
        ),
      "server name": (size) =>
        clientHello(version, extension(Extension.ServerName, sized(2, `\0${sized(2, text("a.", size))}`))),
    };
    for (const [name, make] of Object.entries(lists))
      add("length of a hello", `${name} in ${version}`, 60_000, (size) => ({ bytes: handshake(make(size)) }));
    add("pieces of a hello", version, 60_000, (size) => ({
      bytes: records(Content.Handshake, clientHello(version, extension(1000, text("a", size))), 1),
    }));
    add("count of handshakes", `unfinished in ${version}`, 1024, (size) => ({
      bytes: greeting,
      connections: size,
    }));
    const idle = {
      alerts: records(Content.Alert, "\x01\x5a"),
      "cipher changes": records(Content.ChangeCipherSpec, "\x01"),
    };
    for (const [name, record] of Object.entries(idle))
      add("count of records", `${name} in ${version}`, FRAMES_MAX, (size) => ({
        greeting,
        bytes: record.repeat(size),
      }));
  }
  for (const name of ["ca", "cert"] as const)
    add("count of certificates", name === "ca" ? "of the CA" : "of a client", 256, (size, { tls }) => {
      const certificate = sized(3, new X509Certificate(tls[name]).raw.toString("latin1"));
      const bytes = handshake(`\x0b${sized(3, sized(3, certificate.repeat(size)))}`);
      return { greeting: handshake(clientHello("1.2")), bytes };
    });
  add("count of handshakes", "complete", 256, (size) => ({
    bytes: httpHead("GET", "/version"),
    secure: true,
    connections: size,
  }));
  add("count of records", "of one byte of data", 1 << 13, (size) => ({
    bytes: httpPost("/v3/kv/range", text(" ", size)),
    secure: true,
    drip: true,
  }));
  return inputs;
}

export function transportInputs(): Input[] {
  return [...http2Inputs("anonymous"), ...http2Inputs("user"), ...tlsInputs()];
}
