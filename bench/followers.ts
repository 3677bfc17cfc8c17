// Compares two servers as the two followers of one cluster on the ordinary day. They do the same work at the same time,
// so a noisy host affects both alike. It sees only a follower's work, and no latency.
import { makeCertificates } from "../test/framework/certificates.ts";
import { makeRunDir } from "../test/framework/paths.ts";
import { DAYS, dayload, dayTimes, leadInOf, usageOf, usedSince } from "./day.ts";
import { type Measures, type Session, withSession } from "./session.ts";
import type { Comparison, ComparisonOptions, StandaloneWorkload } from "./workloads.ts";

export const followersWorkload: StandaloneWorkload = {
  name: "followers",
  main: "cpu",
  pairs: 4,
  onlyByName: true,
  compare,
};

async function compare({ command, other, pairs, ...options }: ComparisonOptions): Promise<Comparison> {
  const tls = await makeCertificates(makeRunDir("bench-tls"));
  const comparison: Comparison = { ours: [], peer: [] };
  for (let pair = 0; pair < pairs; pair++) {
    // The clients may not spread their work evenly, so the followers change places.
    const sides = pair % 2 === 0 ? (["ours", "peer"] as const) : (["peer", "ours"] as const);
    const commands = [command, ...sides.map((side) => (side === "ours" ? command : other))];
    options.log(`pair ${pair + 1} of ${pairs}`);
    const measures = await withSession(commands, { ...options, tls }, measureFollowers);
    for (const [at, side] of sides.entries()) comparison[side].push(measures[at]!);
  }
  return comparison;
}

async function measureFollowers(session: Session): Promise<Measures[]> {
  const { cluster } = session;
  const [first, ...followers] = cluster.members;
  await cluster.moveLeaderTo(first!);
  const usage = () => followers.map(({ server }) => usageOf([server.pid]));
  let before = usage();
  const onStart = (): void => {
    before = usage();
  };
  const [result] = await dayload(session, DAYS.ordinary, {
    ...dayTimes(session),
    leadIn: leadInOf(DAYS.ordinary, session),
    onStart,
  });
  const used = before.map((each) => usedSince(each, result!["requests"]!));
  if ((await cluster.leader()) !== first)
    throw new Error("the leader has changed, so the two did different work");
  return used;
}
