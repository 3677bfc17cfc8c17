// Goal: every internal API that Cairn uses works on this version of Node, a missing API is reported in the log and a
// metric, and the list of APIs is complete. Method: each internal is removed from Node's own classes while the probes
// run.
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { Socket } from "node:net";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { TLSSocket } from "node:tls";
import { silentLogger } from "../ports/logger.ts";
import { silentMetrics } from "../ports/metrics.ts";
import { INTERNALS, probeInternals } from "./internals.ts";
import { packageRoot } from "./process/package-root.ts";
import { posixOnly } from "./testing/other-systems.ts";

/** Returns the features that are off, after checking that the log and the metric agree. */
async function featuresOff(): Promise<string[]> {
  const logged: string[] = [];
  const exported = new Map<string, number>();
  await probeInternals(
    { ...silentLogger, warn: (_message, fields) => void logged.push(String(fields?.["feature"])) },
    {
      ...silentMetrics,
      gauge: (_name, _help, labels) => ({ set: (value) => void exported.set(labels!["feature"]!, value) }),
    },
  );
  const expected = INTERNALS.map(({ feature }) => [feature, Number(logged.includes(feature))]);
  assert.deepEqual([...exported], expected);
  return logged;
}

function replace(context: TestContext, owner: object, name: string, descriptor: PropertyDescriptor): void {
  const before = Object.getOwnPropertyDescriptor(owner, name);
  Object.defineProperty(owner, name, { configurable: true, ...descriptor });
  context.after(() => {
    if (before === undefined) Reflect.deleteProperty(owner, name);
    else Object.defineProperty(owner, name, before);
  });
}

function dropEvent(context: TestContext, owner: Socket, dropped: string): void {
  const emit: (name: string, ...values: unknown[]) => boolean = owner.emit;
  function value(this: unknown, name: string, ...values: unknown[]): boolean {
    return name === dropped || emit.call(this, name, ...values);
  }
  replace(context, owner, "emit", { value, writable: true });
}

const sample = new TLSSocket(new Socket());
const TLS_HANDLE: object = Object.getPrototypeOf(Reflect.get(sample, "_handle"));
sample.destroy();

test("every internal API works on this version of Node", posixOnly("descriptors for sockets"), async () => {
  assert.deepEqual(await featuresOff(), []);
});

for (const name of ["receive", "enableKeylogCallback"])
  test(`without ${name} of a TLS handle, the screening of certificates is reported as off`, async (context) => {
    replace(context, TLS_HANDLE, name, { value: undefined });
    assert.deepEqual(await featuresOff(), ["certificate-screening"]);
  });

test("an internal API that exists but has no effect is reported", async (context) => {
  replace(context, TLS_HANDLE, "enableKeylogCallback", { value: () => {} });
  assert.deepEqual(await featuresOff(), ["certificate-screening"]);
});

test(
  "the other internal APIs are reported, even if their probe never completes",
  posixOnly("descriptors for sockets"),
  async (context) => {
    dropEvent(context, TLSSocket.prototype, "_tlsError");
    replace(context, TLSSocket.prototype, "_parent", { get: () => null, set: () => {} });
    assert.deepEqual(await featuresOff(), ["tls-errors", "rejected-client-address"]);
  },
);

test("the list names every property and event with an underscore that the source uses", () => {
  const source = join(packageRoot(), "src");
  const listed = INTERNALS.flatMap(({ uses }) => uses.split(/\W/));
  const unlisted = readdirSync(source, { recursive: true, encoding: "utf8" })
    .filter((name) => name.endsWith(".ts") && !/\.test\.ts$|testing\//.test(name))
    .flatMap((name) =>
      [
        ...readFileSync(join(source, name), "utf8").matchAll(
          /(?:[\w)!?]\.|\b(?:on|once|emit)\(")(_[a-z]\w*)/g,
        ),
      ]
        // "_tcp" is not a Node internal; it appears in the names of SRV records.
        .filter(([, used]) => used !== "_tcp" && !listed.includes(used!))
        .map(([, used]) => `${name}: ${used}`),
    );
  assert.deepEqual(unlisted, []);
});

test("docs/security.md lists every feature", () => {
  const page = readFileSync(join(packageRoot(), "docs/security.md"), "utf8");
  for (const { feature } of INTERNALS) assert.ok(page.includes(`| \`${feature}\` |`), feature);
});
