// Tells why the API server's own call of a webhook, an aggregated API or a kubelet fails, from the error that it quotes
// and from what the doctor has read. An error that is not listed gets no cause.
import { sh } from "../../../../base/shell.ts";
import { caBundleSteps, ignoreSteps, serviceStep } from "../../advice/webhook-steps.ts";
import { kubectl } from "../../facts/api-view.ts";
import type { Observation } from "../../model/observation.ts";
import type { Captures, Cause } from "./row.ts";

type Fault = readonly [pattern: RegExp, what: string, repair: string];

const UNTRUSTED: Fault = [
  /unknown authority|unable to load root certificates/,
  "serves a certificate that the CA in its caBundle has not signed",
  "put the CA that has signed its certificate into its caBundle.",
];
const NO_POD: Fault = [
  /no endpoints available|MissingEndpoints|EndpointsNotFound/,
  "has no ready pod behind its service",
  "start its pods, or correct the service's selector.",
];

/** From Go's net, crypto/tls and crypto/x509, and k8s.io/apiserver v0.37.2, pkg/util/proxy/proxy.go. */
// biome-ignore format: a table
const FAULTS: readonly Fault[] = [
  UNTRUSTED,
  NO_POD,
  [/service \S{1,80} not found|ServiceNotFound/, "is still registered, but its service does not exist", "install it again, or finish uninstalling it."],
  [/no service port|ServicePortError/, "is registered with a port that its service lacks", "use the same port in both."],
  [/has expired or is not yet valid/, "serves a certificate that has expired or is not yet valid", "check the clocks, renew its certificate, and restart it."],
  [/certificate is valid for|not valid for any names|SANs/, "serves a certificate for another name", "issue its certificate for the name or address in the error."],
  [/HTTP response to HTTPS client|not look like a TLS handshake/, "does not serve TLS on that port", "correct the port, or give it a certificate."],
  [/proxyconnect/, "is called through a proxy, which fails", "add .svc and the cluster's networks to the API server's NO_PROXY."],
  [/No agent available/, "is cut off, because no konnectivity agent is connected", "start the konnectivity agents."],
  [/dial tcp: lookup /, "has a name that the API server cannot resolve", "correct the name, or add it to the control plane's DNS."],
  [/connection refused/, "refuses connections", "start the server at the address in the error, or correct that address."],
  [/no route to host|network is unreachable|i\/o timeout/, "cannot be reached from the API server", "check that its machine runs, and open its port to the control plane in firewalls and network policies."],
  [/deadline exceeded|Client\.Timeout|handshake timeout/, "does not respond in time", "connect to its port from a control-plane node. If that hangs, open the firewall; otherwise check its load."],
  [/: EOF|connection reset|remote error: tls/, "closes the connection", "look for a crash or a TLS error in its log."],
  [/could not find the requested resource/, "does not serve the configured path", "use a configuration of the version that runs."],
  [/invalid webhook response|an error on the server|bad status from|json parse error/, "responds with an error or an invalid body", "read its log."],
];

// biome-ignore format: a table
const KUBELET_FAULTS: readonly Fault[] = [
  [/tls: internal error/, "has no serving certificate", "find its pending request with `kubectl get csr`, check it, and use `kubectl certificate approve`."],
  [/unknown authority/, "serves a certificate that --kubelet-certificate-authority has not signed", "set serverTLSBootstrap in its configuration, and approve its certificate request."],
  [/dial tcp: lookup /, "has a name that the API server cannot resolve", "put InternalIP first in the API server's --kubelet-preferred-address-types."],
  ...FAULTS,
];

function faultIn(error: string, faults = FAULTS): Fault | undefined {
  return faults.find(([pattern]) => pattern.test(error));
}

function causeOf(subject: string, fault: Fault | undefined): Cause | undefined {
  return fault && { summary: `${subject} ${fault[1]}`, fix: [{ text: fault[2] }] };
}

/** Returns namespace/name. */
function serviceIn(error: string): string | undefined {
  return /https:\/\/(\w[\w-]*)\.(\w[\w-]*)\.svc/.exec(error)?.slice(1).reverse().join("/");
}

export function webhookCause({ name, error = "" }: Captures, observation: Observation): Cause | undefined {
  // A mutating and a validating webhook often have the same name and server, and then both need the repair.
  const named = serviceIn(error);
  const all =
    observation.kubernetes?.webhooks?.filter(
      (one) => one.name === name && (one.service ?? named) === (named ?? one.service),
    ) ?? [];
  const { hasEndpoints, certificate, service = named } = all[0] ?? {};
  const isEmpty = hasEndpoints === false && !/x509|tls:|not found|proxyconnect/.test(error);
  const fault = isEmpty
    ? NO_POD
    : error === "" && certificate?.isTrusted === false
      ? UNTRUSTED
      : faultIn(error);
  const cause = causeOf(`the webhook ${name}`, fault);
  if (cause === undefined) return undefined;
  const repairs =
    fault === UNTRUSTED
      ? all.flatMap((one) => caBundleSteps(observation, one))
      : service === undefined
        ? []
        : [serviceStep(observation, service)];
  const bypasses = all.flatMap((one) => ignoreSteps(observation, one));
  return { ...cause, fix: [...cause.fix, ...repairs, ...bypasses] };
}

export function conversionCause(
  { group, error = "" }: Captures,
  observation: Observation,
): Cause | undefined {
  const [fault, service] = [faultIn(error), serviceIn(error)];
  const cause = causeOf(`the conversion webhook of ${group}`, fault);
  return cause && service && fault !== UNTRUSTED
    ? { ...cause, fix: [...cause.fix, serviceStep(observation, service)] }
    : cause;
}

export function kubeletCause({ error = "" }: Captures): Cause | undefined {
  return causeOf("the node's kubelet", faultIn(error, KUBELET_FAULTS));
}

/** `group` may also be the name of an APIService. */
export function aggregationCause({ group }: Captures, observation: Observation): Cause | undefined {
  const all = observation.kubernetes?.apiServices?.filter(
    ({ name }) => name === group || name.slice(name.indexOf(".") + 1) === group,
  );
  if (all?.length === 0 && group === "metrics.k8s.io")
    return { summary: `no APIService serves ${group}`, fix: [{ text: "install metrics-server." }] };
  const broken = all?.find(({ available }) => !available);
  if (broken === undefined) return undefined;
  const { name, reason, message, service } = broken;
  const cause = causeOf("; it", faultIn(`${reason} ${message}`));
  return {
    summary: `the APIService ${name} is not available: ${reason || "no reason is given"}${cause?.summary ?? ""}`,
    fix: [
      ...(cause?.fix ?? []),
      serviceStep(observation, service),
      {
        text: "only if nobody needs this API any more, remove it.",
        command: kubectl(observation, sh`delete apiservice ${name}`),
        destructive: true,
        losesData: true,
        caution: "Its clients, such as autoscalers, fail until it is installed again.",
      },
    ],
  };
}
