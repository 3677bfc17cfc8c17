// Many short connections that send garbage: broken prefaces, and random or damaged frames, header blocks and messages.
// Unlike a conversation, such a connection rarely gets as far as a valid call. What is sent depends only on the seed.
import { connect } from "node:net";
import { Flag, FrameType, PREFACE } from "../../../src/node/http2/protocol.ts";
import { frame, message } from "../../../src/server/grpc/testing/wire.ts";
import { SeededRandom } from "../../../src/sim/random.ts";
import { keyOf, paths, put, range } from "../../../test/framework/load/requests.ts";

/** How long a connection stays open if the member does not close it. */
const OPEN_MILLIS_MAX = 300;
const FRAMES_MAX = 30;

/** Sends the garbage of a seed in one or two writes, and resolves when the connection has closed. */
export function sendGarbage(port: number, seed: number): Promise<void> {
  const random = new SeededRandom(seed);
  const bytes = garbage(random);
  const cut = random.once(3) ? random.below(bytes.length) : bytes.length;
  return new Promise((resolve) => {
    const socket = connect(port, "127.0.0.1");
    const limit = setTimeout(() => socket.destroy(), OPEN_MILLIS_MAX);
    socket.on("connect", () => {
      socket.write(bytes.subarray(0, cut));
      if (cut < bytes.length) setImmediate(() => socket.write(bytes.subarray(cut)));
    });
    socket.on("error", () => {});
    socket.on("close", () => {
      clearTimeout(limit);
      resolve();
    });
    socket.resume();
  });
}

function garbage(random: SeededRandom): Buffer {
  const parts = [random.once(20) ? random.bytes(PREFACE.length) : Buffer.from(PREFACE, "latin1")];
  if (!random.once(10)) parts.push(frame(FrameType.Settings, 0, 0));
  for (let left = 1 + random.below(FRAMES_MAX); left > 0; left--) parts.push(someFrame(random));
  const bytes = Buffer.concat(parts);
  if (random.once(3)) for (let i = 0; i < 3; i++) bytes[random.below(bytes.length)]! ^= 1 << random.below(8);
  return bytes;
}

function someFrame(random: SeededRandom): Buffer {
  const stream = random.pick([0, 1, 1, 3, 5, 7, 2, 0x7fffffff, 0x80000001]);
  switch (random.below(12)) {
    case 0:
      return frame(random.below(16), random.below(256), stream, random.bytes(random.below(40)));
    case 1:
      return frame(FrameType.Settings, 0, 0, [0, random.below(8), ...random.bytes(4)]);
    case 2:
      return frame(FrameType.WindowUpdate, 0, stream, random.bytes(random.pick([4, 4, 4, 3, 5])));
    case 3:
      return frame(FrameType.RstStream, 0, stream, random.bytes(4));
    case 4:
      return frame(FrameType.Ping, random.pick([0, Flag.Ack]), 0, random.bytes(random.pick([8, 8, 7])));
    case 5:
      return frame(FrameType.Continuation, random.pick([0, Flag.EndHeaders]), stream, random.bytes(10));
    case 6: {
      const flags = random.pick([0, Flag.EndStream, Flag.Padded]);
      const withWrongLength = frame(FrameType.Data, flags, stream, someMessage(random));
      withWrongLength.writeUIntBE(random.pick([20, 0xffffff, 0]), 0, 3);
      return withWrongLength;
    }
    case 7:
    case 8:
      return frame(FrameType.Data, random.once(3) ? 0 : Flag.EndStream, stream, someMessage(random));
    default: {
      const more = random.pick([0, 0, 0, Flag.EndStream, Flag.Padded | Flag.Priority]);
      const flags = random.once(6) ? 0 : Flag.EndHeaders | more;
      return frame(FrameType.Headers, flags, random.pick([1, 3, 5, 7, 9]), someHeaders(random));
    }
  }
}

/** A header block that uses HPACK's static and dynamic tables, with occasional errors. */
function someHeaders(random: SeededRandom): Buffer {
  const text = (value: string): number[] => [value.length, ...Buffer.from(value, "latin1")];
  // The first byte selects a literal without indexing, one that is never indexed, or one that is added to the table.
  const literal = (name: string, value: string): number[] => [
    random.pick([0x00, 0x10, 0x40]),
    ...text(name),
    ...text(value),
  ];
  // These are the static table's ":method: POST" and ":scheme: http", and its name ":path".
  const block = [0x83, 0x86, 0x04, ...text(random.pick([paths.range, paths.put, paths.watch, "/", "/x/y"]))];
  if (!random.once(10)) {
    const type = random.pick(["application/grpc", "application/grpc+proto", "text/plain", ""]);
    block.push(...literal("content-type", type));
  }
  if (!random.once(5)) block.push(...literal("te", "trailers"));
  if (random.once(5)) {
    const name = random.pick(["grpc-timeout", "grpc-encoding", "Upper", "connection", ":late", "x"]);
    block.push(...literal(name, random.pick(["1n", "99999999H", "x", "gzip", ""])));
  }
  // These bytes begin an invalid index, an unfinished integer, or a late change of the table's size.
  if (random.once(5))
    block.push(random.pick([0xff, 0x3f, 0x7f, 0x80, 0xbe, 0x20]), ...random.bytes(random.below(4)));
  return Buffer.from(block);
}

function someMessage(random: SeededRandom): Buffer {
  const write = put(keyOf(2), Buffer.from(random.bytes(20)));
  const body = random.once(2) ? range(keyOf(1)) : random.pick([write, random.bytes(random.below(60))]);
  const whole = message(body, random.once(10) ? random.below(3) : 0);
  if (random.once(10)) whole.set(random.bytes(4), 1);
  return whole;
}
