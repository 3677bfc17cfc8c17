// Goal: keys are grouped by the prefixes that people use for them, and the bytes of each are estimated.

import assert from "node:assert/strict";
import { test } from "node:test";
import { ServiceClient } from "../../../../client/services/service-client.ts";
import { temporaryDirectory } from "../../../../node/testing/temporary-directory.ts";
import { startTestServer } from "../../../../server/embed/testing/test-server.ts";
import { compressed } from "../../../host/testing/compressed.ts";
import { contentOf } from "../../facts/content-facts.ts";
import { prefixLength } from "../../facts/key-prefix.ts";
import { healthy, withMember, withStatus } from "../../testing/observe.ts";
import type { Connection } from "./connection.ts";
import { Deadline } from "./deadline.ts";
import { countKeys, withKeys } from "./key-sizes.ts";

test("keys are grouped by resource, folder or first letters", () => {
  const groups = {
    "/registry/events/default/web.17a": "/registry/events/",
    "/registry/cilium.io/ciliumnodes/node-1": "/registry/cilium.io/ciliumnodes/",
    "/registry/masterleases/10.0.0.1": "/registry/masterleases/",
    "app/config/x": "app/",
    "/app/x": "/app/",
    user000017: "user",
    "42": "4",
    x: "x",
  };
  for (const [key, group] of Object.entries(groups))
    assert.equal(key.slice(0, prefixLength(Buffer.from(key))), group);
});

const KIB = 1024;

test("the prefix with the most bytes is named, with its large objects and their writer", async (t) => {
  const server = await startTestServer(temporaryDirectory());
  const client = new ServiceClient({ endpoints: [server.endpoint] });
  t.after(async () => {
    client.close();
    await server.close();
  });
  const put = (key: string, value: string) => client.kv.put(key, value);
  const numbers = (count: number) => Array.from({ length: count }, (_, at) => at);
  const inProtobuf = "k8s\0\n\x07scanner\x12\x06Update\x1a\x02v1";
  for (const at of numbers(600)) await put(`/registry/events/default/e${at}`, "small");
  for (const at of numbers(90)) await put(`/registry/configmaps/default/c${at}`, "small");
  for (const at of numbers(10)) await put(`/registry/configmaps/scans/r${at}`, inProtobuf.padEnd(200 * KIB));
  for (const _ of numbers(20))
    await put("/registry/a.io/things/hot", '{"manager":"operator","operation":"Apply"}'.padEnd(10 * KIB));
  const keys = await countKeys(client.kv, new Deadline(600_000), 0);
  const [large, rewritten, many] = contentOf({ ...healthy(), keys });
  assert.match(
    large!.text,
    /^\/registry\/configmaps\/ takes about [12]\.\d MiB, with large objects \(\S+scans\/r\d has 200 KiB\), written by scanner$/,
  );
  assert.equal(
    rewritten!.text,
    "/registry/a.io/things/ takes about 200 KiB, mostly in old revisions, written by operator",
  );
  assert.match(many!.evidence.value, /600 keys, 600 writes/);
  assert.doesNotMatch(JSON.stringify(keys), /small/);
  const grown = ({ prefixes }: typeof keys) => prefixes.flatMap((one) => (one.grownBytes ? one.prefix : []));
  assert.deepEqual(grown(keys), ["/registry/a.io/things/"], "without a compaction, only history has grown");
  const sinceEvents = await countKeys(client.kv, new Deadline(600_000), 601);
  assert.deepEqual(grown(sinceEvents), ["/registry/configmaps/", "/registry/a.io/things/"]);

  const full = withStatus(withMember(healthy("cairn"), "all", { endpoint: server.endpoint }), "all", {
    dbSize: 8 * KIB ** 3,
  });
  const reported = await withKeys(full, {} as Connection, new Deadline(600_000));
  assert.equal(reported.keys!.busiest, undefined, "Cairn is not scanned");
  assert.deepEqual(
    contentOf(reported)
      .slice(0, 2)
      .map(({ text }) => text),
    [
      "/registry/configmaps/ takes about 2.0 MiB",
      "/registry/a.io/things/ takes about 201 KiB, mostly in old revisions",
    ],
  );

  await client.kv.put("/registry/pods/default/p", compressed(inProtobuf.padEnd(KIB)));
  const { prefixes } = await countKeys(client.kv, new Deadline(600_000), 0);
  assert.equal(prefixes.find(({ prefix }) => prefix === "/registry/pods/")?.manager, "scanner");
});
