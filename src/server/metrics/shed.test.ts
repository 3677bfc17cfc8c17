// Goal: the metric of shed requests identifies the client, gives no key names away, and no client can create unlimited
// series or put control characters in a label. Method: the text of a registry.
import assert from "node:assert/strict";
import { test } from "node:test";
import { MetricsRegistry } from "../../node/metrics/registry.ts";
import { publicNames } from "./key-labels.ts";
import { ShedCounts } from "./shed.ts";

function start() {
  const [metrics, shed, access] = [new MetricsRegistry(), new ShedCounts(), { enabled: false }];
  shed.register(metrics, publicNames(access));
  const scrape = (): Record<string, number> => {
    const lines = metrics.text().matchAll(/^cairn_requests_shed_total\{client="(.*)",flow="(.*)"\} (\d+)$/gm);
    return Object.fromEntries(
      [...lines].map(([, client, flow, count]) => [`${client}|${flow}`, Number(count)]),
    );
  };
  return { shed, access, scrape };
}

test("shed requests are all counted, in a bounded number of printable series", () => {
  const { shed, scrape } = start();
  for (let client = 0; client < 50; client++)
    for (let flow = 0; flow < 20; flow++) shed.add({ client: `c${client}`, flow: `grant "\x1b\xff${flow}` });
  const counts = scrape();
  assert.equal(Object.keys(counts).length, 33 * 9);
  assert.equal(counts["c31|grant ???7"], 1);
  assert.equal(counts["c31|other"], 12);
  assert.equal(
    Object.values(counts).reduce((a, b) => a + b),
    1000,
  );
});

test("a label names only resource types, and no prefix once there are users, even of earlier requests", () => {
  const { shed, access, scrape } = start();
  for (const flow of [
    "write /tenant/registry/pods",
    "write /users/ada",
    "write a\nb",
    "list b",
    "grant leases",
    "other",
  ])
    shed.add({ client: "c", flow });
  const keyless = { "c|list (hidden)": 1, "c|grant leases": 1, "c|other": 1 };
  assert.deepEqual(scrape(), { ...keyless, "c|write /registry/pods": 1, "c|write (hidden)": 2 });
  access.enabled = true;
  assert.deepEqual(scrape(), { ...keyless, "c|write (hidden)": 3 });
});
