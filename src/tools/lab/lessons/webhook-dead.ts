// An admission webhook must approve every write of a ConfigMap or Pod, and its server is not running.
import { type ApiRequest, readAccess } from "../engine/api-client.ts";
import type { Lab } from "../engine/lab.ts";
import type { Lesson } from "../lesson.ts";

const WRITE: ApiRequest = {
  method: "POST",
  path: "/api/v1/namespaces/default/configmaps?dryRun=All",
  body: { metadata: { generateName: "settings-" } },
};

function canWrite(lab: Lab): Promise<boolean> {
  return lab.ask({ op: "api", request: WRITE }).then(
    () => true,
    () => false,
  );
}

export const webhookDead: Lesson = {
  name: "webhook-dead",
  title: "An admission webhook is down",
  see: "kubectl reads work, but `kubectl create configmap test` fails. etcd is healthy.",
  diagnose: [
    "cairn doctor",
    "kubectl get validatingwebhookconfigurations -o yaml   # the error of a write names the webhook",
  ],
  fix: [
    "Bring the webhook's server back. If the webhook blocks its own pods, set its failurePolicy to Ignore until they run.",
    "If the webhook belongs to software that was uninstalled, delete its configuration.",
    "In the lab: cairn lab repair webhook",
  ],
  verify: "kubectl create configmap test --dry-run=server",
  takeaway: "If reads work and writes fail while etcd is healthy, look at admission.",
  expected: ["api.webhook-dead"],
  needsApiServer: true,
  inject: async (lab) => {
    const { webhook, ca } = readAccess(lab.directory);
    const hook = {
      name: "check.policy.example",
      failurePolicy: "Fail",
      sideEffects: "None",
      admissionReviewVersions: ["v1"],
      clientConfig: { url: webhook, caBundle: btoa(ca) },
      rules: [
        {
          apiGroups: [""],
          apiVersions: ["v1"],
          operations: ["CREATE", "UPDATE"],
          resources: ["configmaps", "pods"],
        },
      ],
    };
    await lab.ask({
      op: "api",
      request: {
        method: "POST",
        path: "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations",
        body: { metadata: { name: "policy" }, webhooks: [hook] },
      },
    });
    await lab.until(async () => !(await canWrite(lab)), "a write to be rejected");
    await lab.work("deployments", { kind: "api-requests", clients: 1, pauseMillis: 500, request: WRITE });
  },
  byHand: {
    cause: "webhook",
    what: "the webhook's server was started",
    do: (lab) => lab.work("webhook", { kind: "webhook" }),
    isDone: canWrite,
  },
};
