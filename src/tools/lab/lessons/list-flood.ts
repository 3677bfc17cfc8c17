// A controller lists all Secrets through the API server again and again, instead of watching them.
import { randomBytes } from "node:crypto";
import { stopClient } from "../engine/repairs.ts";
import type { Lesson } from "../lesson.ts";

const SECRETS = 200;
const SECRET_BYTES = 30_000;

export const listFlood: Lesson = {
  name: "list-flood",
  title: "A controller lists all Secrets in a loop",
  see: "kubectl is slow, and the API server uses all the CPU that it can get. etcd's disks and network are idle.",
  diagnose: [
    "cairn doctor",
    `kubectl get --raw /metrics | grep 'apiserver_response_sizes_sum.*LIST'   # twice; one resource grows by megabytes`,
  ],
  fix: [
    "Find the client by its user and user agent in the API server's audit log, and scale it down.",
    "Make it use an informer, which lists once and then watches. Until then, limit it with a FlowSchema.",
    "In the lab: cairn lab repair client",
  ],
  verify: "cairn doctor   # no large lists",
  takeaway:
    "A list costs as much as all the objects in it. One client that polls can slow down all the others.",
  expected: ["api.list-flood"],
  needsApiServer: true,
  isHeavy: true,
  inject: async (lab) => {
    for (let number = 0; number < SECRETS; number++) {
      const data = { release: randomBytes(SECRET_BYTES).toString("base64") };
      const body = { metadata: { name: `release-${number}` }, data };
      await lab.ask({
        op: "api",
        request: { method: "POST", path: "/api/v1/namespaces/default/secrets", body },
      });
    }
    const request = { method: "GET", path: "/api/v1/secrets" } as const;
    await lab.work("lists", { kind: "api-requests", clients: 32, pauseMillis: 0, request });
  },
  byHand: stopClient("lists", "the controller that lists all Secrets was stopped"),
};
