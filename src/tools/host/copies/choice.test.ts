// Goal: the choice of a copy is safe for every inventory. Method: generated inventories, in which the test knows each
// copy's true history, and the choice sees only the evidence.
import assert from "node:assert/strict";
import { test } from "node:test";
import { fuzzRuns } from "../../../node/testing/fuzz-runs.ts";
import { SeededRandom } from "../../../sim/random.ts";
import { type Candidate, candidateLines, passedOver, propose, relationOf } from "./choice.ts";

type Known = Candidate & { readonly truth: number };

/** History 2 was created again with the ids of history 0. */
function candidate(random: SeededRandom, at: number): Known {
  const truth = random.pick([0, 0, 0, 0, 1, 2]);
  const hours = random.below(60);
  return {
    truth,
    path: `/backup/${random.pick(["nightly", "rescued"])}-${at}.db`,
    modified: new Date(hours * 3_600_000).toISOString(),
    revision: random.once(5) ? random.between(1, 60) : hours + 2,
    owner: random.once(8) ? 1 : 0,
    ...(!random.once(8) && { memberIds: [`${truth % 2}`, `added-${at}`], oldestRows: { "2.0": truth } }),
    ...(random.once(8) && { distrust: "user 2 can change a\nb" }),
    ...(random.once(8) && { intact: false }),
  };
}

function forInventories(check: (found: Known[], random: SeededRandom) => void): void {
  for (let seed = 0; seed < fuzzRuns({ short: 1000, long: 100_000 }); seed++) {
    const random = new SeededRandom(seed);
    const found = Array.from({ length: random.pick([1, 2, 2, 3, 9]) }, (_, at) => candidate(random, at));
    assert.doesNotThrow(() => check(found, random), `seed ${seed}`);
  }
}

const hasData = ({ intact, revision }: Known): boolean => intact !== false && revision !== 1;

test("only a trusted copy is proposed, and it is certain only if it contains all others and has their owner", () => {
  let certain = 0;
  forInventories((found, random) => {
    const member = random.once(2) ? candidate(random, -1) : undefined;
    const best = propose(found, member);
    assert.equal(
      best !== undefined,
      found.some((one) => hasData(one) && !one.distrust),
    );
    assert.deepEqual(propose(found.toReversed(), member), best);
    if (best === undefined) return;
    assert.ok(hasData(best) && !best.distrust);
    if (!best.isCertain) return;
    assert.ok(member === undefined || (member.memberIds && member.truth === best.truth));
    assert.deepEqual(passedOver(found, best, false), []);
    for (const one of found.filter((each) => hasData(each) && each.path !== best.path)) {
      assert.ok(one.memberIds && best.memberIds && one.truth === best.truth && one.owner === best.owner);
      assert.ok(!one.distrust && one.revision! <= best.revision! && one.modified <= best.modified);
      certain++;
    }
  });
  assert.ok(certain > 0);
});

test("the revisions of one history have no effect on the choice between histories", () =>
  forInventories((found) => {
    const raised = found.map((one) =>
      one.truth === 0 && hasData(one) ? { ...one, revision: one.revision! + 1e6 } : one,
    );
    const [before, after] = [propose(found), propose(raised)];
    assert.deepEqual([after?.path, after?.isCertain], [before?.path, before?.isCertain]);
  }));

test("a history without evidence is taken neither for the same nor for another", () =>
  forInventories(([a, b = a]) => {
    const truth = a!.truth === b!.truth ? "same" : "other";
    assert.equal(relationOf(a!, b!), a!.memberIds && b!.memberIds ? truth : "unknown");
  }));

test("every copy is named or counted in five lines, newest first, and the proposed one is always named", () =>
  forInventories((found) => {
    const best = propose(found);
    const lines = candidateLines(found, best);
    const named = found.filter(({ path }) => lines.some((line) => line.includes(` ${path}:`)));
    const counted = Number(/^(\d+) more in \/backup$/.exec(lines.at(-1)!)?.[1] ?? 0);
    assert.ok(lines.length <= 5 && named.length + counted === found.length);
    assert.ok(best === undefined || named.some(({ path }) => path === best.path));
    assert.doesNotMatch(lines.join(), /\n/);
    const times = lines.slice(0, named.length).map((line) => line.slice(0, 16));
    assert.deepEqual(times, times.toSorted().reverse());
  }));
