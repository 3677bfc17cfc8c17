// Goal: the choice of a copy is safe for every inventory. Method: generated inventories, in which the test knows each
// copy's true history, and the choice sees only the evidence.
import assert from "node:assert/strict";
import { test } from "node:test";
import { fuzzRuns } from "../../../node/testing/fuzz-runs.ts";
import { SeededRandom } from "../../../sim/random.ts";
import { type Candidate, candidateLines, passedOver, propose, relationOf } from "./choice.ts";

type Known = Candidate & { readonly truth: number };

/** History 2 was created again with the ids and the peer URL of history 0. */
function candidate(random: SeededRandom, at: number): Known {
  const truth = random.pick([0, 0, 0, 0, 1, 2]);
  const hours = random.below(60);
  const kind = random.pick(["file", "file", "file", "packed", "directory", "set-aside"]);
  const isRead = kind !== "packed" && !random.once(8);
  return {
    truth,
    path: `/backup/${random.pick(["nightly", "rescued"])}-${at}.db`,
    modified: new Date(hours * 3_600_000).toISOString(),
    revision: random.once(5) ? random.between(1, 60) : hours + 2,
    owner: random.once(8) ? 1 : 0,
    ...(isRead && { memberIds: [`${truth % 2}`, `added-${at}`], oldestRows: { "2.0": truth } }),
    ...(isRead && { peerUrls: [`http://host-${truth % 2}:2380`] }),
    isPacked: kind === "packed",
    isDirectory: kind === "directory" || kind === "set-aside",
    isSetAside: kind === "set-aside",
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

const WIPED = { peerUrls: ["http://host-0:2380"] };

test("only a trusted copy is proposed, and it is certain only if it is the member's and nothing found may be later", () => {
  let certain = 0;
  forInventories((found, random) => {
    const damaged = random.once(2) ? candidate(random, -1) : undefined;
    const best = propose(found, damaged ?? WIPED);
    const isUsable = (one: Known): boolean => hasData(one) && !one.distrust && !one.isPacked;
    assert.equal(best !== undefined, found.some(isUsable));
    assert.deepEqual(propose(found.toReversed(), damaged ?? WIPED), best);
    if (best === undefined) return;
    assert.ok(isUsable(best));
    assert.equal(propose(found)!.isCertain, false, "nothing is known of the member");
    if (!best.isCertain) return;
    assert.ok(best.memberIds && !best.isSetAside);
    if (damaged !== undefined) assert.ok(damaged.memberIds && damaged.truth === best.truth);
    else assert.ok(best.truth !== 1 && found.some((one) => !one.isDirectory && one.truth === best.truth));
    assert.deepEqual(passedOver(found, best, false), []);
    for (const one of found.filter((each) => hasData(each) && each.path !== best.path)) {
      const isRelated = one.memberIds !== undefined && one.truth === best.truth;
      assert.ok(one.modified <= best.modified && (!isRelated || one.revision! <= best.revision!));
      assert.ok(one.isSetAside || (!one.distrust && (isRelated || one.isPacked)));
      certain++;
    }
  });
  assert.ok(certain > 0);
});

test("the newest of a wiped member's own backups needs no choice, whichever trusted users own the older copies", () =>
  forInventories((found) => {
    const own = found.filter((one) => one.truth === 0 && one.memberIds && hasData(one) && !one.distrust);
    const older = own.map((one) => ({ ...one, revision: 2 }));
    const nightly = {
      ...WIPED,
      memberIds: ["0"],
      path: "/backup/last.db",
      modified: "2000-01-01",
      revision: 3,
    };
    assert.deepEqual(propose([...older, nightly], WIPED), { ...nightly, isCertain: true });
  }));

test("the revisions of one history have no effect on the choice between histories", () =>
  forInventories((found) => {
    // Damaged copies rise too, or the order within the history would change. Revision 1 means "empty".
    const raised = found.map((one) =>
      one.truth === 0 && one.revision !== 1 ? { ...one, revision: one.revision! + 1e6 } : one,
    );
    const [before, after] = [propose(found, WIPED), propose(raised, WIPED)];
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
