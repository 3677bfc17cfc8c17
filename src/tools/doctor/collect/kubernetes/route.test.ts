// Goal: the user's kubeconfig is blamed only if the administrator's works, and a resolved name is not looked up again.
// Method: an HTTPS server that accepts one token.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { Deadline } from "../deadline.ts";
import { findKubeconfig } from "./kubeconfig.ts";
import { tryOwnKubeconfig } from "./route.ts";
import { serveApi } from "./testing/api-server.ts";

test("the user's kubeconfig is compared with the administrator's", async (t) => {
  const { port, directory, close } = await serveApi(({ headers }, response) => {
    response.statusCode = headers.authorization === "Bearer good" ? 200 : 401;
    response.end('{"message":"Unauthorized"}');
  });
  t.after(close);
  const resolved = {
    name: "api.invalid",
    millis: 1,
    addresses: [{ address: "127.0.0.1", family: 4 }],
    nameServers: [],
  };
  const write = (name: string, token: string, host = resolved.name): string => {
    const config = {
      clusters: [{ name, cluster: { server: `https://${host}:${port}`, "insecure-skip-tls-verify": true } }],
      users: [{ name, user: { token } }],
      contexts: [{ name, context: { cluster: name, user: name } }],
    };
    writeFileSync(join(directory, name), JSON.stringify(config));
    return join(directory, name);
  };
  const errorOf = async (adminToken: string, token: string, host?: string): Promise<string | undefined> => {
    const admin = findKubeconfig({ kubeconfig: write("admin", adminToken), context: "" })!;
    const environment = { KUBECONFIG: write("own", token, host) };
    return (await tryOwnKubeconfig(admin, new Deadline(60_000), resolved, environment))?.error;
  };
  assert.equal(await errorOf("good", "old"), "Unauthorized");
  assert.equal(await errorOf("good", "good"), undefined);
  assert.equal(await errorOf("old", "old"), undefined);
  assert.equal(await errorOf("good", "old", "127.0.0.1"), undefined, "it may be for another cluster");
});
