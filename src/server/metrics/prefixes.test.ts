// Goal: the labels of the sizes by prefix are valid and bounded, and give no names away.
import assert from "node:assert/strict";
import { test } from "node:test";
import { MetricsRegistry } from "../../node/metrics/registry.ts";
import type { Growth } from "../../wire/load.ts";
import { registerPrefixes } from "./prefixes.ts";

function start(hasOwnPort: boolean) {
  const metrics = new MetricsRegistry();
  const growth: Growth = { seconds: 1, prefixes: [] };
  const access = { enabled: false };
  const prefixes = { isKnown: true, chosen: [], largest: (): unknown[] => [] };
  const parts = { store: { prefixes }, options: { quotaBytes: 1000 }, applyContext: { access } };
  registerPrefixes(
    metrics,
    parts as unknown as Parameters<typeof registerPrefixes>[1],
    { report: () => growth },
    hasOwnPort,
  );
  const scrape = (sizes: Record<string, number>): string[] => {
    prefixes.largest = () => Object.entries(sizes).map(([prefix, bytes]) => ({ prefix, bytes, keys: 1 }));
    const lines = metrics.text().matchAll(/^cairn_prefix_bytes\{prefix="(.*)"\}( \d+)$/gm);
    return [...lines].map(([, name, bytes]) => name! + bytes);
  };
  return { access, prefixes, scrape, growth, metrics };
}

test("any bytes make a valid label, and a series ends with its prefix", () => {
  const { scrape, prefixes } = start(false);
  assert.deepEqual(scrape({ '\xff"\n/': 2, "": 1 }), [String.raw`\\xff\"\\x0a/ 2`, "(none) 1"]);
  assert.deepEqual(scrape({ "a/": 1 }), ["a/ 1"]);
  prefixes.isKnown = false;
  assert.deepEqual(scrape({ "a/": 1 }), []);
});

test("a metrics port names only resource types, and nothing once there are users", () => {
  const { scrape, access } = start(true);
  const sizes = { "/tenant/registry/a.io/reports/": 4, "/users/ada/": 3, "b/": 2, "/registry/pods/": 1 };
  assert.deepEqual(scrape(sizes), ["/registry/a.io/reports/ 4", "(hidden) 3", "/registry/pods/ 1"]);
  access.enabled = true;
  assert.deepEqual(scrape(sizes), ["(hidden) 4"]);
});

test("the names are bounded over time, and small prefixes leave some for the large ones", () => {
  const { scrape } = start(false);
  for (const bytes of [1, 500]) {
    const seen = Array.from({ length: 200 }, (_, at) => scrape({ [`${bytes}-${at}/`]: bytes })[0]);
    assert.equal(new Set(seen).size, 64 + 1);
  }
});

test("growth has the same labels as the sizes, and never shows a key", () => {
  for (const [hasOwnPort, hasUsers, label] of [
    [false, false, "/users/ada/"],
    [true, false, "(hidden)"],
    [false, true, "(hidden)"],
  ] as const) {
    const { growth, metrics, access } = start(hasOwnPort);
    access.enabled = hasUsers;
    growth.prefixes.push({ prefix: "/users/ada/", share: 0.1, key: "/users/ada/diary" });
    assert.deepEqual(metrics.text().match(/^cairn_prefix_growth.*/gm), [
      `cairn_prefix_growth_ratio{prefix="${label}"} 0.1`,
    ]);
  }
});
