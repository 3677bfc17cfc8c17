// Steps for a slow or unavailable admission webhook. A step that undoes another one is given in words, because every
// printed command must be safe to run in order.
import { type Shell, sh } from "../../../base/shell.ts";
import { kubectl } from "../facts/api-view.ts";
import type { Step } from "../model/finding.ts";
import type { Observation, WebhookView } from "../model/observation.ts";

/** `service` is namespace/name. */
export function serviceStep(observation: Observation, service: string | undefined): Step {
  if (service === undefined) return { text: "check the server that its URL names, and the network to it." };
  const [namespace, name] = service.split("/");
  const inNamespace = (command: Shell): Shell => kubectl(observation, sh`-n ${namespace} ${[command]}`);
  return {
    text: `examine the pods behind its service ${service}.`,
    command: sh`${[inNamespace(sh`get pods -o wide`)]}; ${[inNamespace(sh`describe service ${name}`)]}`,
  };
}

/** The commands change nothing unless they have found a certificate. */
export function caBundleSteps(observation: Observation, webhook: WebhookView): Step[] {
  const { configuration, index, service, pod, address, serverName = "" } = webhook;
  const patch = sh`'[{"op":"add","path":"/webhooks/${index}/clientConfig/caBundle","value":"'"$ca"'"}]'`;
  const setTo = (source: Shell): Shell =>
    sh`ca=$(${[source]}) && [ -n "$ca" ] && ${[kubectl(observation, sh`patch ${[kindAndName(configuration)]} --type=json -p ${[patch]}`)]}`;
  if (pod !== undefined) {
    const get = kubectl(observation, sh`-n ${service!.split("/")[0]!} get`);
    const secret = sh`$(${[get]} pod ${pod} -o jsonpath='{.spec.volumes[*].secret.secretName}')`;
    const text =
      "copy the CA from the Secret that its pod mounts. If the patch changes nothing, restart the pod, which still serves an earlier certificate.";
    return [
      { text, command: setTo(sh`${[get]} secret ${[secret]} -o jsonpath='{.data.ca\\.crt}{.data.ca}'`) },
    ];
  }
  if (address === undefined) return [];
  const connect = sh`openssl s_client -showcerts -connect ${address} -servername ${serverName}`;
  return [
    {
      text: `if you lack that CA's file, and are sure that ${address} is your webhook, use the certificates that it serves. This lasts until they are renewed.`,
      command: setTo(
        sh`${[connect]} </dev/null 2>/dev/null | sed -n '/BEGIN CERT/,/END CERT/p' | openssl base64 -A`,
      ),
    },
  ];
}

const UNCHECKED =
  "This switches the webhook's policy off, and objects that are written meanwhile are not checked later.";

export function ignoreSteps(
  observation: Observation,
  { configuration, index, failurePolicy }: WebhookView,
): Step[] {
  if (configuration === undefined || failurePolicy === "Ignore") return [];
  const patch = `[{"op":"replace","path":"/webhooks/${index}/failurePolicy","value":"Ignore"}]`;
  return [
    {
      text: "only if writes cannot wait for the repair, let them pass while it fails.",
      command: kubectl(observation, sh`patch ${[kindAndName(configuration)]} --type=json -p '${patch}'`),
      caution: `${UNCHECKED} When it works again, set failurePolicy back to Fail: \`${sh`kubectl edit ${[kindAndName(configuration)]}`}\`.`,
    },
  ];
}

/** The patch adds a condition that is never true (Kubernetes 1.28 and later), and keeps the rest of the webhook. */
export function pauseSteps(
  observation: Observation,
  webhook: WebhookView | undefined,
  isDead: boolean,
): Step[] {
  if (webhook?.configuration === undefined) return [];
  const { name, configuration } = webhook;
  const patch = JSON.stringify({
    webhooks: [{ name, matchConditions: [{ name: "paused", expression: "false" }] }],
  });
  return [
    {
      text: isDead
        ? "pause the webhook, which checks nothing while it is down."
        : "if writes cannot wait and may pass unchecked, pause the webhook.",
      command: kubectl(observation, sh`patch ${[kindAndName(configuration)]} -p '${patch}'`),
      ...(isDead ? {} : { destructive: true }),
      caution: `${UNCHECKED} When it works again, remove its match condition "paused": \`${sh`kubectl edit ${[kindAndName(configuration)]}`}\`.`,
    },
  ];
}

function kindAndName(configuration = ""): Shell {
  const [kind, ...name] = configuration.split(" ");
  return name.length === 0 ? sh`${kind}` : sh`${kind} ${name.join(" ")}`;
}
