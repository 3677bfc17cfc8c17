// Goal: a cluster counts as emptied only on the evidence of a trusted copy of its own. Method: a table with a case on each
// side of each limit.
import assert from "node:assert/strict";
import { test } from "node:test";
import { A } from "../procedure/testing/surveys.ts";
import type { Candidate } from "./choice.ts";
import { emptiedOf, isNewStore } from "./emptied.ts";
import type { ServedStore } from "./served-store.ts";

test("a store is new if it has no writes, or few, and no more revisions than log entries", () => {
  // biome-ignore format: a table
  const rows = [[1, 1e6, true], [9, 9, true], [10, 9, false], [9, 99_999, true], [9, 100_000, false]] as const;
  for (const [revision, raftIndex, isNew] of rows) assert.equal(isNewStore({ revision, raftIndex }), isNew);
  assert.equal(isNewStore(undefined), false);
});

test("a new store has replaced a copy that has more, unless it has taken that copy's place", () => {
  const week = 7 * 86_400_000;
  const copy = {
    path: "/x",
    modified: new Date(0).toISOString(),
    revision: 50,
    keys: 100,
    peerUrls: A.peerUrls,
  };
  // biome-ignore format: a table
  const rows: [store: Partial<ServedStore>, copy: Partial<Candidate>, expected: string, ageMillis?: number][] = [
    [{}, {}, "likely /x"], [{ revision: 1, keys: 0 }, {}, "certain /x"],
    [{}, { distrust: "user 7" }, ""], [{}, { isStore: true }, ""], [{}, { isSetAside: true }, ""], [{}, { isInUse: true }, ""],
    [{}, { peerUrls: ["http://z:2380"] }, ""], [{}, { peerUrls: ["http://z:2380"], memberIds: ["a"] }, "likely /x"],
    [{}, { peerUrls: ["http://localhost:2380"] }, "likely /x"],
    [{}, { peerUrls: [] }, ""], [{}, { peerUrls: [], isDirectory: true }, "likely /x"],
    [{ keys: 100 }, {}, ""], [{ keys: 100 }, { isDirectory: true }, "likely /x"],
    [{ revision: 50, keys: 10 }, {}, ""], [{ revision: 50, keys: 9 }, {}, "likely /x"],
    [{}, {}, "likely /x", week - 1], [{}, {}, "", week], [{ keys: 49 }, {}, "likely /x", week],
    [{ hasKubeadmObjects: true }, {}, ""], [{ hasKubeadmObjects: false }, { isSetAside: true }, "certain /x"],
    [{ hasKubeadmObjects: false }, { distrust: "user 7" }, "certain "],
  ];
  for (const [row, [more, own, expected, ageMillis = 0]] of rows.entries()) {
    const cluster = { store: { revision: 9, keys: 50, ...more }, isNew: true, members: [A] };
    const found = emptiedOf(cluster, [{ ...copy, ...own }], ageMillis);
    const text =
      found && `${found.isCertain ? "certain" : "likely"} ${found.earlier.map(({ path }) => path)}`;
    assert.equal(text ?? "", expected, `row ${row}`);
  }
  assert.equal(
    emptiedOf({ store: { revision: 9, keys: 1 }, isNew: false, members: [A] }, [copy], 0),
    undefined,
  );
});
