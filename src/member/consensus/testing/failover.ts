// Simulates one failover of the raft core, which is cheap enough to repeat by the ten thousand. An election counts only
// when its winner has committed an entry, because a leader that is deposed before that has served nobody.
import { assert } from "../../../base/assert.ts";
import { memberId } from "../../../base/brand.ts";
import { type Message, MessageType } from "../../../core/raft/message.ts";
import { SimClock } from "../../../sim/clock.ts";
import { SeededRandom } from "../../../sim/random.ts";
import { FAST_FSYNC_MILLIS, type Layout } from "./layout.ts";
import { HEARTBEAT_MILLIS, type Rule, Voter } from "./voter.ts";

/** The first leader is elected on a perfect network. The distances and the slow disks apply from this time on. */
const ELECTED_AT = 20;
const FAULT_AT = 250;
export const LIMIT_MILLIS = 120_000;

type Options = { readonly limitMillis?: number; readonly log?: ((line: string) => void) | undefined };

/** Returns the milliseconds from the fault to a new leader's first commit, or Infinity if there is none within the limit. */
export function failover(
  layout: Layout,
  rulesOf: (voter: number) => readonly Rule[],
  { limitMillis = LIMIT_MILLIS, log }: Options = {},
): number {
  const clock = new SimClock();
  const random = new SeededRandom(~layout.seed);
  const faultAt = FAULT_AT + HEARTBEAT_MILLIS * random.fraction();
  // The last hexadecimal digit of an id is the voter's number.
  const ids = layout.voters.map((_, at) => memberId(BigInt(16 * random.between(1, 15) + at)));
  const arrivals = ids.map(() => ids.map(() => 0));
  const print = (line: string): void => log?.(`${(clock.now() - faultAt).toFixed(1)} ${line}`);
  let committedTerm = 0;

  const send = (from: number, message: Message): void => {
    const to = ids.indexOf(message.to);
    const now = clock.now();
    if (now < faultAt ? misses(layout, to, message) : !layout.isLinked(from, to)) return;
    const delay = now < ELECTED_AT ? 0 : layout.oneWayMillis(from, to) + random.fraction();
    // A link keeps the order of its messages, as TCP does.
    const arrival = Math.max(arrivals[from]![to]! + 0.001, now + delay);
    arrivals[from]![to] = arrival;
    clock.after(arrival - now, () => voters[to]!.receive(message));
  };
  const voters = layout.voters.map(
    ({ fsyncMillis, isOutOfMemory }, at) =>
      new Voter({
        id: ids[at]!,
        voters: ids,
        rules: rulesOf(at),
        preVote: layout.preVote,
        isOutOfMemory,
        clock,
        random: random.fork(),
        logger: { debugEnabled: false, debug: () => {}, info: print, warn: print, error: print },
        fsyncMillis: () =>
          clock.now() < ELECTED_AT ? FAST_FSYNC_MILLIS : fsyncMillis * (0.9 + 0.2 * random.fraction()),
        send: (message) => send(at, message),
        onCommitted: (term) => {
          committedTerm = Math.max(committedTerm, term);
        },
      }),
  );

  const old = voters[0]!;
  old.node.campaign();
  old.work();
  // Half of the clusters are idle. In the others, slow disks are busy when the election begins.
  if (random.once(2))
    clock.after(random.between(ELECTED_AT, FAULT_AT), () => old.node.propose(Uint8Array.of(1)));
  clock.after(faultAt, () => {
    // A leader that still reaches a quorum would stay, so it steps down, as in a restart.
    if (ids.filter((_, to) => layout.isLinked(0, to)).length > ids.length / 2) old.node.stepDown();
  });
  while (clock.now() < faultAt) clock.step();
  const oldTerm = committedTerm;
  assert(oldTerm > 0, "the first voter has led until the fault");
  while (committedTerm === oldTerm && clock.now() < faultAt + limitMillis) clock.step();
  return committedTerm === oldTerm ? Number.POSITIVE_INFINITY : clock.now() - faultAt;
}

function misses({ voters }: Layout, to: number, { type }: Message): boolean {
  const { missed } = voters[to]!;
  return missed === "the term" || (missed === "entries" && type === MessageType.MsgApp);
}
