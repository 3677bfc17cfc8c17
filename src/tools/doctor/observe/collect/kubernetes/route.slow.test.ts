// Goal: the user's kubeconfig is tried beside the administrator's, and credentials go only where their file says.
// Method: an HTTPS server that accepts one token.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { Deadline } from "../deadline.ts";
import { ownClock } from "../own-delay.ts";
import { findKubeconfig } from "./kubeconfig.ts";
import { ownKubeconfig } from "./own-kubeconfig.ts";
import { followRoute, prepare } from "./route.ts";
import { serveApi } from "./testing/api-server.ts";

test("the user's kubeconfig is compared with the administrator's", async (t) => {
  const { port, directory, close } = await serveApi(({ headers, url }, response) => {
    const group = /Bearer group-(.*)/.exec(headers.authorization ?? "")?.[1];
    if (group !== undefined) {
      response.statusCode = url === "/api" || url!.includes("selfsubjectreviews") ? 200 : 403;
      response.end(
        JSON.stringify({ message: 'User "ann" cannot list', status: { userInfo: { groups: [group] } } }),
      );
      return;
    }
    response.statusCode = headers.authorization === "Bearer good" ? 200 : 401;
    response.end('{"message":"Unauthorized"}');
  });
  t.after(close);
  // As in the command, a wait for a CPU does not count against the time limits.
  t.after(ownClock.watch());
  const write = (name: string, token: string, server = `https://127.0.0.1:${port}`): string => {
    const config = {
      "current-context": name,
      clusters: [{ name, cluster: { server, "insecure-skip-tls-verify": true } }],
      users: [{ name, user: { token } }],
      contexts: [{ name, context: { cluster: name, user: name } }],
    };
    writeFileSync(join(directory, name), JSON.stringify(config));
    return join(directory, name);
  };
  const routeOf = async (adminToken: string, path: string) => {
    const admin = findKubeconfig({ kubeconfig: write("admin", adminToken), context: "" })!;
    const own = ownKubeconfig(admin.paths[0]!, { KUBECONFIG: path });
    const [first, prepared] = await prepare([admin, own.source!], 60_000);
    const { route } = await followRoute(first!, { isAdmin: true, own, prepared }, new Deadline(60_000));
    return [route!.used?.failedAt, route!.own?.failedAt, route!.own?.isOtherCluster];
  };
  assert.deepEqual(await routeOf("good", write("own", "old")), [undefined, "auth", undefined]);
  assert.deepEqual(await routeOf("good", write("own", "good")), [undefined, undefined, undefined]);
  assert.deepEqual(await routeOf("old", write("own", "good")), ["auth", undefined, undefined]);
  assert.deepEqual(await routeOf("good", write("own", "good", "https://127.0.0.1:1")), [
    undefined,
    "tcp",
    true,
  ]);
  // A tenant need not list namespaces, but a copy of admin.conf must.
  assert.equal((await routeOf("good", write("own", "group-shop")))[1], undefined);
  assert.equal((await routeOf("good", write("own", "group-kubeadm:cluster-admins")))[1], "auth");
  writeFileSync(join(directory, "own"), "clusters: [");
  assert.deepEqual(await routeOf("good", join(directory, "own")), [undefined, "file", undefined]);
  assert.deepEqual(ownKubeconfig(join(directory, "admin"), { KUBECONFIG: join(directory, "admin") }), {});
});
