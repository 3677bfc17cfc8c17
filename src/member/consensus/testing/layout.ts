// Derives a cluster and the fault that ends its leadership from a seed. Consecutive seeds go through every graph of links
// of up to five voters in which some member reaches a quorum; larger graphs are drawn.
import { SeededRandom } from "../../../sim/random.ts";

export type VoterLayout = {
  /** The average duration of an fsync from shortly before the fault on. Infinity is a hung disk. */
  readonly fsyncMillis: number;
  /** What the member has not received from the old leader. */
  readonly missed: "nothing" | "entries" | "the term";
  /** Such a member lets the others campaign first. */
  readonly isOutOfMemory: boolean;
};

/** The first voter is the old leader. A voter without links is as good as dead. */
export type Layout = {
  readonly seed: number;
  readonly preVote: boolean;
  readonly voters: readonly VoterLayout[];
  readonly oneWayMillis: (from: number, to: number) => number;
  /** Whether the link works after the fault. */
  readonly isLinked: (from: number, to: number) => boolean;
};

/** A set of working links, with one bit for each pair of voters. */
type Graph = number;

/** Five voters have by far the most graphs. */
const SIZES = [3, 5, 2, 5, 4, 5, 6, 3, 5, 7] as const;
const ENUMERATED_SIZE_MAX = 5;
const ONE_WAY_MILLIS = [0.2, 0.2, 1, 1, 10, 35, 50, 100] as const;
const SLOW_FSYNC_MILLIS = [50, 200, 700, 1500, 4000, Number.POSITIVE_INFINITY] as const;
export const FAST_FSYNC_MILLIS = 2;

const upTo = (length: number): number[] => Array.from({ length }, (_, at) => at);
const pairsOf = (size: number): number => (size * (size - 1)) / 2;
const pairOf = (a: number, b: number): number => pairsOf(Math.max(a, b)) + Math.min(a, b);
const has = (graph: Graph, a: number, b: number): boolean => a === b || ((graph >> pairOf(a, b)) & 1) === 1;

function hasQuorum(graph: Graph, size: number): boolean {
  const all = upTo(size);
  return all.some((a) => all.filter((b) => has(graph, a, b)).length > size / 2);
}

const GRAPHS = upTo(ENUMERATED_SIZE_MAX + 1).map((size) =>
  upTo(2 ** pairsOf(size)).filter((graph) => hasQuorum(graph, size)),
);

/** The usual fault: the leader dies, perhaps with other members, and a few links may be down. */
function drawGraph(size: number, random: SeededRandom): Graph {
  for (;;) {
    const dead = random.between(size > 2 ? 1 : 0, (size - 1) >> 1);
    const downShare = random.pick([0, 0.15, 0.4]);
    let graph = 0;
    for (let a = dead; a < size; a++)
      for (let b = dead; b < a; b++) if (random.fraction() >= downShare) graph |= 1 << pairOf(a, b);
    if (hasQuorum(graph, size)) return graph;
  }
}

export function layoutOf(seed: number): Layout {
  const random = new SeededRandom(seed);
  const turn = seed % SIZES.length;
  const size = SIZES[turn]!;
  // The ordinal counts the earlier seeds of the same size.
  const countIn = (sizes: readonly number[]): number => sizes.filter((each) => each === size).length;
  const ordinal = Math.floor(seed / SIZES.length) * countIn(SIZES) + countIn(SIZES.slice(0, turn));
  const graphs = ordinal % 2 === 0 ? GRAPHS[size] : undefined;
  const graph = graphs?.[(ordinal / 2) % graphs.length] ?? drawGraph(size, random);
  const farthest = random.pick(ONE_WAY_MILLIS);
  const isEven = random.once(2);
  const distances = upTo(pairsOf(size)).map(() => farthest * (isEven ? 1 : random.pick([0.01, 0.3, 1])));
  return {
    seed,
    preVote: !random.once(4),
    voters: drawVoters(size, random),
    oneWayMillis: (from, to) => distances[pairOf(from, to)]!,
    isLinked: (from, to) => has(graph, from, to),
  };
}

function drawVoters(size: number, random: SeededRandom): VoterLayout[] {
  const hasSlowDisks = random.once(3);
  const shared = random.once(2) ? random.pick(SLOW_FSYNC_MILLIS) : undefined;
  // The old leader needs a quorum until the fault.
  const behind = random.once(3) ? upTo((size - 1) >> 1).map(() => random.between(1, size - 1)) : [];
  const outOfMemory = random.once(10) ? random.below(size) : undefined;
  return upTo(size).map((at) => ({
    fsyncMillis:
      hasSlowDisks && random.once(2) ? (shared ?? random.pick(SLOW_FSYNC_MILLIS)) : FAST_FSYNC_MILLIS,
    missed: behind.includes(at) ? random.pick(["entries", "the term"] as const) : "nothing",
    isOutOfMemory: at === outOfMemory,
  }));
}

/** One line for each voter. */
export function describeLayout({ voters, preVote, isLinked, oneWayMillis }: Layout): string {
  const lines = voters.map(({ fsyncMillis, missed, isOutOfMemory }, at) => {
    const links = upTo(voters.length)
      .filter((to) => to !== at && isLinked(at, to))
      .map((to) => `${to} (${oneWayMillis(at, to).toFixed(1)} ms)`);
    const memory = isOutOfMemory ? ", out of memory" : "";
    return `  voter ${at}: fsync ${fsyncMillis} ms, missed ${missed}${memory}, reaches ${links.join(", ") || "nobody"}`;
  });
  return [`  pre-vote is ${preVote ? "on" : "off"}`, ...lines].join("\n");
}
