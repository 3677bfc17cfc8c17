// Goal: the labels of the sizes by prefix are valid and bounded, and give no names away.
import assert from "node:assert/strict";
import { test } from "node:test";
import { MetricsRegistry } from "../../node/metrics/registry.ts";
import type { Growth } from "../../wire/load.ts";
import { registerPrefixes } from "./prefixes.ts";

function start() {
  const metrics = new MetricsRegistry();
  const growth: Growth = { seconds: 1, prefixes: [] };
  const access = { enabled: false };
  const prefixes = { isKnown: true, chosen: [], largest: (): unknown[] => [] };
  const parts = { store: { prefixes }, options: { quotaBytes: 1000 }, applyContext: { access } };
  registerPrefixes(metrics, parts as unknown as Parameters<typeof registerPrefixes>[1], {
    report: () => growth,
  });
  const scrape = (sizes: Record<string, number>): string[] => {
    prefixes.largest = () => Object.entries(sizes).map(([prefix, bytes]) => ({ prefix, bytes, keys: 1 }));
    const lines = metrics.text().matchAll(/^cairn_prefix_bytes\{prefix="(.*)"\}( \d+)$/gm);
    return [...lines].map(([, name, bytes]) => name! + bytes);
  };
  return { access, prefixes, scrape, growth, metrics };
}

test("a series ends with its prefix", () => {
  const { scrape, prefixes } = start();
  assert.deepEqual(scrape({ '\xff"\n/': 2, "": 1 }), ["(hidden) 2"]);
  assert.deepEqual(scrape({ "/registry/a/": 1 }), ["/registry/a/ 1"]);
  prefixes.isKnown = false;
  assert.deepEqual(scrape({ "a/": 1 }), []);
});

test("a label names only resource types, and nothing once there are users", () => {
  const { scrape, access } = start();
  const sizes = { "/tenant/registry/a.io/reports/": 4, "/users/ada/": 3, "b/": 2, "/registry/pods/": 1 };
  assert.deepEqual(scrape(sizes), ["/registry/a.io/reports/ 4", "(hidden) 3", "/registry/pods/ 1"]);
  access.enabled = true;
  assert.deepEqual(scrape(sizes), ["(hidden) 4"]);
});

test("the names are bounded over time, and small prefixes leave some for the large ones", () => {
  const { scrape } = start();
  for (const bytes of [1, 500]) {
    const seen = Array.from({ length: 200 }, (_, at) => scrape({ [`/registry/${bytes}-${at}/`]: bytes })[0]);
    assert.equal(new Set(seen).size, 64 + 1);
  }
});

test("growth has the same labels as the sizes, and never shows a key", () => {
  for (const [prefix, hasUsers, label] of [
    ["/registry/pods/", false, "/registry/pods/"],
    ["/users/ada/", false, "(hidden)"],
    ["/registry/pods/", true, "(hidden)"],
  ] as const) {
    const { growth, metrics, access } = start();
    access.enabled = hasUsers;
    growth.prefixes.push({ prefix, share: 0.1, key: `${prefix}diary` });
    assert.deepEqual(metrics.text().match(/^cairn_prefix_growth.*/gm), [
      `cairn_prefix_growth_ratio{prefix="${label}"} 0.1`,
    ]);
  }
});
