// Goal: the memory that a server holds for its clients is bounded, the client that holds too much is rejected or
// disconnected, and the others are served (docs/limits.md). Method: greedy clients over in-memory sockets, with small
// limits.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Code } from "../../base/errors.ts";
import { CALL_BYTES, HeldMemory, type MemoryLimits } from "../../base/held-memory.ts";
import { ErrorCode, Flag, FrameType } from "../../node/http2/protocol.ts";
import type { Method, ServerCall } from "../../ports/call.ts";
import {
  CONNECTION_WINDOW_BYTES,
  STREAM_WINDOW_BYTES,
  SWEEP_MS,
  UNFINISHED_TIMEOUT_MS,
  UNREAD_BYTES_MAX,
  WIDE_WINDOW_BYTES,
} from "../http2/limits.ts";
import type { GrpcServerOptions } from "./server.ts";
import { MAX_RECEIVE, PeerSession, testMethods } from "./testing/peer-session.ts";
import { type Frame, frame, headerBlock, message, REQUEST, request, u32 } from "./testing/wire.ts";

const FRAME_BYTES = 16384;

function open(id: number, path: string): Buffer {
  return frame(FrameType.Headers, Flag.EndHeaders, id, request(path));
}

function echo(id: number): Buffer {
  const data = frame(FrameType.Data, Flag.EndStream, id, message(Buffer.from("x")));
  return Buffer.concat([open(id, "/t.T/Echo"), data]);
}

/** Splits bytes into DATA frames of at most 16 KiB. */
function data(id: number, bytes: Buffer): Buffer {
  const frames: Buffer[] = [];
  for (let at = 0; at < bytes.length; at += FRAME_BYTES)
    frames.push(frame(FrameType.Data, 0, id, bytes.subarray(at, at + FRAME_BYTES)));
  return Buffer.concat(frames);
}

/** gRPC status and message, by stream. */
function statuses(session: PeerSession, replies: readonly Frame[]): Map<number, string> {
  const found = new Map<number, string>();
  for (const sent of replies) {
    if (sent.type !== FrameType.Headers) continue;
    const fields = session.headers.read(sent);
    const status = fields["grpc-status"];
    if (status !== undefined) found.set(sent.streamId, `${status} ${fields["grpc-message"] ?? ""}`.trim());
  }
  return found;
}

const TAKE: Method = {
  kind: "unary",
  handle(call) {
    call.send(new Uint8Array(0));
    call.end();
  },
};

const REFUSED = `${Code.ResourceExhausted} etcdserver: too many requests`;

function credits(replies: readonly Frame[], id: number): number {
  const updates = replies.filter((sent) => sent.type === FrameType.WindowUpdate && sent.streamId === id);
  return updates.reduce((sum, sent) => sum + sent.payload.readUInt32BE(0), 0);
}

/** Runs `body`, then checks that no memory is counted any more after all connections have closed. */
function withLimits(
  limits: Partial<MemoryLimits>,
  body: (first: PeerSession, another: () => PeerSession, memory: HeldMemory) => void,
  options: Partial<GrpcServerOptions> = {},
): void {
  const memory = new HeldMemory(limits);
  const first = new PeerSession({ memory, ...options }).greet();
  const all = [first];
  const another = (): PeerSession => {
    const session = new PeerSession({}, first).greet();
    all.push(session);
    return session;
  };
  body(first, another, memory);
  for (const session of all) session.socket.emit("close");
  first.clock.settle();
  assert.deepEqual([memory.requests, memory.responses, memory.lists], [0, 0, 0]);
}

test("a connection's requests are rejected beyond its limit, and other connections are served", () => {
  const calls = 10;
  withLimits({ connectionRequestBytesMax: calls * 2 * CALL_BYTES }, (greedy, another) => {
    const body = message(Buffer.alloc(CALL_BYTES));
    const replies: Frame[] = [];
    for (let id = 1; id <= 4 * calls; id += 2)
      replies.push(
        ...greedy.exchange(open(id, "/t.T/Hold"), frame(FrameType.Data, Flag.EndStream, id, body)),
      );
    const refused = statuses(greedy, replies);
    assert.ok(refused.size > calls && refused.size < 2 * calls, `${refused.size} refused`);
    assert.deepEqual(new Set(refused.values()), new Set([REFUSED]));
    const honest = another();
    assert.equal(statuses(honest, honest.exchange(echo(1))).get(1), "0");
  });
});

test("header lists count as memory of their calls", () => {
  withLimits({ connectionRequestBytesMax: 100_000 }, (greedy) => {
    const many = Array.from({ length: 70 }, () => ["x", "y".repeat(100)] as const);
    const head = (id: number): Buffer =>
      frame(FrameType.Headers, Flag.EndHeaders, id, request("/t.T/Hold", many));
    const replies: Frame[] = [];
    for (let id = 1; id < 40; id += 2) replies.push(...greedy.exchange(head(id)));
    assert.equal(statuses(greedy, replies).get(39), REFUSED);
  });
});

test("over the server's request limit, requests are rejected on the connection that holds the most memory", () => {
  withLimits({ requestBytesMax: 40 * CALL_BYTES }, (greedy, another) => {
    for (let id = 1; id < 76; id += 2) greedy.send(open(id, "/t.T/Chat"));
    const honest = another();
    for (let id = 1; id < 20; id += 2) honest.send(open(id, "/t.T/Chat"));
    assert.equal(statuses(honest, honest.exchange(echo(21))).get(21), "0");
    const goaway = greedy.replies().find((sent) => sent.type === FrameType.Goaway);
    assert.equal(goaway?.payload.readUInt32BE(4), ErrorCode.EnhanceYourCalm);
    assert.equal(honest.socket.ended, false);
  });
});

test("large messages wait for flow control, and none is rejected", () => {
  const long = message(Buffer.alloc(90_000, 7));
  const rest = long.length - STREAM_WINDOW_BYTES;
  withLimits(
    { uploadBytesMax: rest + 100 },
    (first, another) => {
      const second = another();
      const start = data(1, long.subarray(0, STREAM_WINDOW_BYTES));
      assert.equal(credits(first.exchange(open(1, "/t.T/Take"), start), 1), rest);
      assert.equal(credits(second.exchange(open(1, "/t.T/Take"), start), 1), 0);
      const end = [data(1, long.subarray(STREAM_WINDOW_BYTES)), frame(FrameType.Data, Flag.EndStream, 1)];
      first.send(...end);
      first.clock.settle();
      assert.equal(credits(second.replies(), 1), rest, "the first is complete");
      assert.equal(statuses(second, second.exchange(...end)).get(1), "0");
    },
    { methods: new Map([["/t.T/Take", TAKE]]) },
  );
});

test("a stalled large message is rejected only when others wait for its memory", () => {
  const long = message(Buffer.alloc(90_000));
  const start = data(1, long.subarray(0, STREAM_WINDOW_BYTES));
  withLimits({ uploadBytesMax: 30_000 }, (greedy, another) => {
    greedy.send(open(1, "/t.T/Echo"), start);
    greedy.clock.advance(10 * UNFINISHED_TIMEOUT_MS);
    assert.equal(statuses(greedy, greedy.replies()).size, 0);
    const honest = another();
    assert.equal(credits(honest.exchange(open(1, "/t.T/Echo"), start), 1), 0);
    greedy.clock.advance(UNFINISHED_TIMEOUT_MS + 2000);
    assert.equal(statuses(greedy, greedy.replies()).get(1), REFUSED);
    assert.equal(credits(honest.replies(), 1), long.length - STREAM_WINDOW_BYTES);
  });
});

const LARGE = message(Buffer.alloc(1_500_000));
const LARGE_START = LARGE.subarray(0, FRAME_BYTES);
const TAKES_LARGE = { methods: new Map([["/t.T/Take", TAKE]]), maxReceiveBytes: 2 << 20 };
const SETTINGS_ACK = frame(FrameType.Settings, Flag.Ack, 0);
/** Room for one wide window. */
const TIGHT = { uploadBytesMax: 9 << 20 };

/** Sends a large request, or only its start, without waiting for any window. */
function upload(session: PeerSession, id: number, bytes = LARGE): Frame[] {
  const end = bytes === LARGE ? [frame(FrameType.Data, Flag.EndStream, id)] : [];
  return session.exchange(open(id, "/t.T/Take"), data(id, bytes), ...end);
}

function announcedWindows(replies: readonly Frame[]): number[] {
  return replies
    .filter(({ type }) => type === FrameType.Settings)
    .map(({ payload }) => payload.readUInt32BE(2));
}

/** Widens the session's window, and then uses up the memory of TIGHT from `other`. */
function exhaust(session: PeerSession, other: PeerSession): void {
  const replies = upload(session, 1);
  assert.equal(statuses(session, replies).get(1), "0");
  assert.deepEqual(announcedWindows(replies), [WIDE_WINDOW_BYTES]);
  const granted = [1, 3, 5, 7].map((id) => credits(upload(other, id, LARGE_START), id) > 0);
  assert.deepEqual(granted, [true, true, true, false]);
  assert.deepEqual(announcedWindows(session.replies()), [STREAM_WINDOW_BYTES]);
}

test("a wide window shrinks when memory is short, what was in flight is served, and its memory goes to others", () => {
  withLimits(
    TIGHT,
    (session, another) => {
      const other = another();
      exhaust(session, other);
      assert.equal(statuses(session, upload(session, 3)).get(3), "0");
      session.clock.advance(2 * SWEEP_MS);
      assert.equal(credits(other.replies(), 7), 0, "the client may not have seen the smaller window yet");
      session.send(SETTINGS_ACK, SETTINGS_ACK, SETTINGS_ACK);
      session.clock.advance(2 * SWEEP_MS);
      assert.equal(credits(other.replies(), 7), LARGE.length - STREAM_WINDOW_BYTES);
    },
    TAKES_LARGE,
  );
});

test("a client that ignores the smaller window can send no more than was reserved for it", () => {
  withLimits(
    TIGHT,
    (session, another) => {
      exhaust(session, another());
      const accepted = [3, 5, 7, 9].filter((id) =>
        upload(session, id, LARGE.subarray(0, -1)).every(({ type }) => type !== FrameType.RstStream),
      );
      assert.equal(accepted.length, Math.floor(CONNECTION_WINDOW_BYTES / LARGE.length));
    },
    TAKES_LARGE,
  );
});

test("the wide window of an idle or closed connection goes to one that needs it", () => {
  withLimits(
    TIGHT,
    (idle, another) => {
      upload(idle, 1);
      const active = another();
      idle.clock.advance(60_000);
      assert.deepEqual(announcedWindows(upload(active, 1)), []);
      assert.deepEqual(announcedWindows(idle.replies()), [STREAM_WINDOW_BYTES]);
      idle.socket.emit("close");
      assert.deepEqual(announcedWindows(upload(active, 3)), [WIDE_WINDOW_BYTES]);
    },
    TAKES_LARGE,
  );
});

test("a unary call with two large messages frees the memory of both", () => {
  withLimits(
    { uploadBytesMax: 2 << 20 },
    (session) => {
      upload(session, 1, Buffer.concat([LARGE, LARGE_START]));
      session.exchange(frame(FrameType.RstStream, 0, 1, u32(ErrorCode.Cancel)));
      assert.ok(credits(upload(session, 3, LARGE_START), 3) > 0);
    },
    TAKES_LARGE,
  );
});

test("a slow upload that shuts no other connection out is rejected only when it stops", () => {
  withLimits(
    { connectionUploadBytesMax: 2 << 20 },
    (session) => {
      for (const id of [1, 3]) upload(session, id, LARGE_START);
      for (let second = 0; second < 20; second++) {
        session.clock.advance(SWEEP_MS);
        assert.equal(statuses(session, session.exchange(data(1, Buffer.alloc(1000)))).size, 0);
      }
      session.clock.advance(UNFINISHED_TIMEOUT_MS + 2 * SWEEP_MS);
      assert.equal(statuses(session, session.replies()).get(1), REFUSED);
    },
    TAKES_LARGE,
  );
});

/** Starts a response on a socket that sends only when the test says so. */
function download(session: PeerSession, bytes: number): void {
  const windows = [0, 1].map((id) => frame(FrameType.WindowUpdate, 0, id, u32(1 << 30)));
  session.exchange(
    open(1, "/t.T/Hold"),
    frame(FrameType.Data, Flag.EndStream, 1, message(u32(0))),
    ...windows,
  );
  session.socket.stuck = true;
  session.calls[0]!.send(new Uint8Array(bytes));
  session.calls[0]!.end();
}

test("a silent client outlives the keepalive timeout while its download advances", () => {
  withLimits(
    {},
    (session) => {
      download(session, 8 << 20);
      for (let step = 0; step < 10; step++) {
        session.clock.advance(2000);
        session.socket.taken();
      }
      assert.equal(session.socket.destroyed, false);
      session.clock.advance(7000);
      assert.equal(session.socket.destroyed, true);
    },
    { keepaliveIntervalMs: 2000, keepaliveTimeoutMs: 2000 },
  );
});

test("a slow client may read its last response until the deadline of a graceful shutdown", () => {
  withLimits({}, (session) => {
    download(session, 100_000);
    void session.server.drain(7000);
    const ping = session.replies().find(({ type }) => type === FrameType.Ping)!;
    session.send(frame(FrameType.Ping, Flag.Ack, 0, ping.payload));
    session.clock.advance(6000);
    assert.deepEqual([session.socket.ended, session.socket.destroyed], [true, false]);
    session.clock.advance(2000);
    assert.equal(session.socket.destroyed, true);
  });
});

test("complete requests without a half-close are rejected at the server's limit", () => {
  withLimits({ requestBytesMax: 200_000 }, (greedy, another) => {
    for (let id = 1; id < 40; id += 2)
      greedy.send(open(id, "/t.T/Echo"), frame(FrameType.Data, 0, id, message(Buffer.alloc(5000))));
    const honest = another();
    for (let id = 1; id < 20; id += 2) assert.equal(statuses(honest, honest.exchange(echo(id))).get(id), "0");
    assert.equal(greedy.socket.ended, false, "refusing its requests is enough");
  });
});

test("a stream's requests wait while its responses are unread, and are then handled in order", () => {
  withLimits({}, (session, _, memory) => {
    session.send(open(1, "/t.T/Chat"));
    let sent = 0;
    let window = STREAM_WINDOW_BYTES;
    const one = (): Buffer => message(u32(sent++));
    const received: Buffer[] = [];
    const take = (replies: readonly Frame[]): void => {
      window += credits(replies, 1);
      for (const each of replies) if (each.type === FrameType.Data) received.push(each.payload);
    };
    // The first responses fill the client's 64 KiB window; later responses stay queued in the server.
    while (window >= 9000) {
      const batch = Buffer.concat(Array.from({ length: 1000 }, one));
      window -= batch.length;
      take(session.exchange(frame(FrameType.Data, 0, 1, batch)));
    }
    assert.ok(memory.responses < UNREAD_BYTES_MAX + 20_000, `${memory.responses} bytes wait`);
    const before = sent;
    while (received.reduce((sum, part) => sum + part.length, 0) < before * 9)
      take(
        session.exchange(
          frame(FrameType.WindowUpdate, 0, 1, u32(50_000)),
          frame(FrameType.WindowUpdate, 0, 0, u32(50_000)),
        ),
      );
    const replies = Buffer.concat(received);
    for (let i = 0; i < before; i++) assert.equal(replies.readUInt32BE(9 * i + 5), i);
    assert.ok(window > STREAM_WINDOW_BYTES / 2, "the client may send again");
  });
});

test("requests of a busy stream wait, and its client is slowed by flow control", () => {
  let call: ServerCall | undefined;
  let busy = false;
  const seen: number[] = [];
  const methods = new Map<string, Method>([
    [
      "/t.T/Busy",
      {
        kind: "bidi",
        open: (opened) => {
          call = opened;
          return {
            get busy() {
              return busy;
            },
            message: (bytes) => {
              seen.push(bytes[0]!);
              busy = true;
            },
            requestsEnded: () => seen.push(-1),
          };
        },
      },
    ],
  ]);
  const body = (): void =>
    withLimits(
      {},
      (session) => {
        const three = Buffer.concat([1, 2, 3].map((value) => message(Buffer.of(value))));
        session.send(open(1, "/t.T/Busy"), frame(FrameType.Data, Flag.EndStream, 1, three));
        for (const wanted of [[1], [1, 2], [1, 2, 3, -1]]) {
          assert.deepEqual(seen, wanted);
          busy = false;
          call!.proceed();
        }
      },
      { methods },
    );
  body();
});

test("with too many unread responses, the slowest reader is disconnected, and a fast one stays", () => {
  const calls: ServerCall[] = [];
  withLimits(
    { responseBytesMax: 1 << 20 },
    (slow, another) => {
      const quick = another();
      const body = message(Buffer.alloc(200, 255));
      slow.send(open(1, "/t.T/List"), frame(FrameType.Data, Flag.EndStream, 1, body));
      quick.send(open(1, "/t.T/Chat"));
      slow.clock.advance(5000);
      assert.equal(slow.socket.destroyed, true);
      assert.equal(quick.socket.ended, false);
    },
    { methods: testMethods(calls) },
  );
});

test("a response counts in full until its last byte is sent, and those that wait learn when it is gone", () => {
  const memory = new HeldMemory({ responseBytesMax: 1 << 20 });
  let rooms = 0;
  memory.onRoom = () => rooms++;
  withLimits(
    {},
    (session) => {
      session.send(open(1, "/t.T/Hold"), frame(FrameType.Data, Flag.EndStream, 1, message(Buffer.of(1))));
      session.calls[0]!.send(new Uint8Array((1 << 20) + 1));
      memory.waitingResponses = 1;
      assert.ok(session.exchange().some(({ type }) => type === FrameType.Data));
      assert.deepEqual([memory.responses, rooms], [(1 << 20) + 1, 0]);
      session.send(frame(FrameType.RstStream, 0, 1, u32(ErrorCode.Cancel)));
      assert.deepEqual([memory.responses, rooms > 0], [0, true]);
    },
    { memory },
  );
});

test("a connection that keeps others waiting for memory is closed, even if it reads its other streams", () => {
  const memory = new HeldMemory({ responseBytesMax: 1 << 20 });
  const credit = (id: number, bytes: number): Buffer => frame(FrameType.WindowUpdate, 0, id, u32(bytes));
  withLimits(
    {},
    (session) => {
      for (const id of [1, 3])
        session.send(open(id, "/t.T/Hold"), frame(FrameType.Data, Flag.EndStream, id, message(Buffer.of(1))));
      session.send(credit(0, 1 << 30), credit(3, 1 << 30));
      session.calls[0]!.send(new Uint8Array(2 << 20));
      memory.waitingResponses = 1;
      let sweeps = 0;
      for (; sweeps < 10 && !session.socket.destroyed; sweeps++) {
        session.calls[1]!.send(new Uint8Array(3 << 20));
        while (session.calls[1]!.bufferedBytes > 0) session.exchange();
        session.clock.advance(SWEEP_MS);
      }
      assert.deepEqual([sweeps, memory.responses], [5, 0]);
    },
    { memory },
  );
});

test("bodies of plain requests count against the request limit", () => {
  withLimits(
    { connectionRequestBytesMax: 100_000 },
    (session) => {
      const fields = REQUEST.map(
        ([name, value]) => [name, name === "content-type" ? "text/plain" : value] as const,
      );
      const plain = (id: number): Buffer =>
        frame(FrameType.Headers, Flag.EndHeaders, id, headerBlock(fields));
      const replies: Frame[] = [];
      for (let id = 1; id < 20; id += 2)
        replies.push(...session.exchange(plain(id), frame(FrameType.Data, 0, id, Buffer.alloc(FRAME_BYTES))));
      const heads = replies.filter((sent) => sent.type === FrameType.Headers);
      assert.equal(session.headers.read(heads[0]!)[":status"], "503");
    },
    { onPlainRequest: () => {}, plainRequestsWithoutTls: true, maxReceiveBytes: MAX_RECEIVE },
  );
});

test("a connection that leaves half a gibibyte unread is closed", () => {
  withLimits({ responseBytesMax: Number.POSITIVE_INFINITY }, (session) => {
    session.send(open(1, "/t.T/Hold"), frame(FrameType.Data, Flag.EndStream, 1, message(Buffer.of(1))));
    const shared = new Uint8Array(64 << 20);
    for (let i = 0; i < 7; i++) session.calls[0]!.sendShared(Buffer.of(1), shared);
    session.clock.advance(SWEEP_MS);
    assert.equal(session.socket.ended, false);
    for (let i = 0; i < 2; i++) session.calls[0]!.sendShared(Buffer.of(1), shared);
    session.clock.advance(SWEEP_MS);
    const goaway = session.replies().find((sent) => sent.type === FrameType.Goaway);
    assert.equal(goaway?.payload.readUInt32BE(4), ErrorCode.EnhanceYourCalm);
  });
});
