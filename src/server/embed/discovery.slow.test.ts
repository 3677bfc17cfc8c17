// Goal: members that share only a token find each other in the same way as in etcd, and the cluster does not exceed its
// size. Method: a complete Cairn server acts as the discovery service.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { ServiceClient } from "../../client/services/service-client.ts";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import { silentLogger } from "../../ports/logger.ts";
import { discoverCluster } from "../bootstrap/v3-discovery.ts";
import { clientUrlFlags, startTestServer } from "./testing/test-server.ts";

async function withRegistry(
  run: (client: ServiceClient, discover: Discover) => Promise<void>,
): Promise<void> {
  const server = await startTestServer(temporaryDirectory());
  const client = new ServiceClient({ endpoints: [server.endpoint] });
  const options = {
    client,
    token: "token",
    requestTimeoutMillis: 5000,
    logger: silentLogger,
    wait: () => Promise.reject(new Error("nothing is repeated here")),
  };
  try {
    await run(client, (id) => discoverCluster(options, id, `m${id}=http://127.0.0.1:${id}`));
  } finally {
    client.close();
    await server.close();
  }
}

type Discover = (id: string) => Promise<string>;

test("three members find each other in the order of their registration, and a fourth is rejected", () =>
  withRegistry(async (client, discover) => {
    await client.kv.put("/_etcd/registry/token/_config/size", "3");
    const whole = await Promise.all(["11", "12", "13"].map(discover));
    assert.equal(new Set(whole).size, 1);
    assert.deepEqual(whole[0]!.split(",").sort(), [
      "m11=http://127.0.0.1:11",
      "m12=http://127.0.0.1:12",
      "m13=http://127.0.0.1:13",
    ]);
    await assert.rejects(discover("14"), { message: "discovery: cluster is full" });
    assert.equal(await discover("12"), whole[0], "a member that asks again has kept its place");
  }));

test("a registry with TLS needs only the CA file", async () => {
  const directory = temporaryDirectory();
  const registry = await startTestServer(
    join(directory, "registry"),
    "--auto-tls",
    ...clientUrlFlags("https://127.0.0.1:0"),
  );
  const ca = join(directory, "registry", "fixtures", "client", "cert.pem");
  const endpoint = `https://127.0.0.1:${registry.clientPorts[0]}`;
  const client = new ServiceClient({ endpoints: [endpoint], tls: { ca: readFileSync(ca) } });
  try {
    await client.kv.put("/_etcd/registry/token/_config/size", "1");
    const found = await startTestServer(
      join(directory, "found"),
      ...["--initial-advertise-peer-urls", "http://127.0.0.1:1"],
      ...["--discovery-endpoints", endpoint, "--discovery-token", "token", "--discovery-cacert", ca],
    );
    const [only] = found.member.replica.membership.members();
    assert.deepEqual(only?.peerUrls, ["http://127.0.0.1:1"]);
    await found.close();
  } finally {
    client.close();
    await registry.close();
  }
});

test("a registry without a valid size is rejected", () =>
  withRegistry(async (client, discover) => {
    await assert.rejects(discover("1"), { message: "discovery: size key not found" });
    await client.kv.put("/_etcd/registry/token/_config/size", "many");
    await assert.rejects(discover("1"), { message: "discovery: size key is bad" });
  }));
