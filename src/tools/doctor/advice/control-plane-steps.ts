// Steps that run on a control-plane node. On EKS they are replaced by a support case (see eks-advice.ts).

import { type Shell, sh } from "../../../base/shell.ts";
import { KUBELET_CLIENT, KUBELET_CONF } from "../../host/settings/key-files.ts";
import { localApiServer } from "../facts/route-facts.ts";
import type { Occurrence, Step } from "../model/finding.ts";
import type { Observation, ProcessView } from "../model/observation.ts";

export function onControlPlane(text: string, command: Shell): Step {
  return { text, command, onControlPlane: true };
}

export const EXAMINE_NODE = onControlPlane(
  "run the doctor on a control-plane node, where it can examine the processes and etcd.",
  sh`cairn doctor`,
);

/** Leaves out the step that would send the reader to the machine that the doctor has just examined. */
export function forThisMachine({ processes, node }: Observation, occurrence: Occurrence): Occurrence {
  if (processes === undefined && node?.apiServerFlags === undefined) return occurrence;
  const fix = occurrence.fix
    .filter((step) => step !== EXAMINE_NODE)
    .map(({ onControlPlane: _, ...step }) => step);
  return { ...occurrence, fix };
}

/** k3s runs all components in one process. */
export function isK3s(observation: Observation): boolean {
  const { kubernetes, node } = observation;
  return (
    localApiServer(observation)?.name === "k3s" ||
    node?.distribution === "k3s" ||
    kubernetes?.version?.includes("+k3s") === true
  );
}

/** The file with the API server's flags. */
export function apiServerSettings(observation: Observation): string {
  const usual = isK3s(observation)
    ? "/etc/rancher/k3s/config.yaml"
    : "/etc/kubernetes/manifests/kube-apiserver.yaml";
  return localApiServer(observation)?.settings ?? usual;
}

export function logCommand({ name, unit }: Pick<ProcessView, "name" | "unit">): Shell {
  return unit === undefined
    ? sh`crictl logs --tail 50 $(crictl ps -a --name ${name} -q | head -1)`
    : sh`journalctl -u ${unit.replace(/\.service$/, "")} -n 50 --no-pager`;
}

function restartCommand({ name, unit }: Pick<ProcessView, "name" | "unit">): Shell {
  return unit === undefined
    ? sh`crictl stop $(crictl ps --name ${name} -q)`
    : sh`systemctl restart ${unit.replace(/\.service$/, "")}`;
}

/** The process in which a component of Kubernetes runs. */
export function processOf(observation: Observation, name: string): Pick<ProcessView, "name" | "unit"> {
  if (isK3s(observation)) return { name: "k3s", unit: "k3s.service" };
  return observation.processes?.find((one) => one.name === name) ?? { name };
}

export function componentLogStep(observation: Observation, name: string): Step {
  const process = processOf(observation, name);
  return onControlPlane(`read the end of the log of ${process.name}.`, logCommand(process));
}

export function restartComponentStep(observation: Observation, text: string, name: string): Step {
  return { ...onControlPlane(text, restartCommand(processOf(observation, name))), destructive: true };
}

/**
 * The last step of a repair. The kubelet restarts a pod at once if its manifest has changed, but not if another file
 * has.
 */
export function startProcessStep(
  { processes }: Observation,
  process: Pick<ProcessView, "name" | "unit">,
): Step {
  if (process.unit !== undefined)
    return { text: `start ${process.name} again.`, command: restartCommand(process) };
  if (!processes?.some(({ name }) => name === "kubelet"))
    return { text: `wait for the kubelet, which starts ${process.name} within five minutes.` };
  const text = `restart the kubelet, which otherwise waits up to five minutes before it starts ${process.name}. Running pods are not affected.`;
  return { text, command: sh`systemctl restart kubelet` };
}

/** `part` is "servers", "cafile", "certfile" or "keyfile". */
export function datastoreFlag(observation: Observation, part: string): string {
  return isK3s(observation) ? `datastore-${part.replace("servers", "endpoint")}` : `--etcd-${part}`;
}

export function datastoreStep(observation: Observation): Step {
  const { datastore = "the API server's datastore" } = localApiServer(observation) ?? {};
  const text = `start what serves ${datastore}. If it runs, correct ${datastoreFlag(observation, "servers")} or the credentials beside it in ${apiServerSettings(observation)}.`;
  return { text, onControlPlane: true };
}

export function certificateNameStep(observation: Observation, hostname: string): Step {
  const setting = isK3s(observation)
    ? "tls-san of k3s, and restart k3s"
    : "certSANs of kubeadm's configuration, and issue apiserver.crt again";
  return { text: `add ${hostname} to ${setting}; or use one of the certificate's names in the kubeconfig.` };
}

export function renewalSteps(observation: Observation): Step[] {
  const text = "restart k3s, which renews its expired certificates and writes its kubeconfig again.";
  if (isK3s(observation)) return [restartComponentStep(observation, text, "k3s")];
  return [
    onControlPlane("see which certificates have expired.", sh`kubeadm certs check-expiration`),
    {
      text: "renew those with `kubeadm certs renew`, restart the static pods that use them, and replace your copies of admin.conf, such as ~/.kube/config.",
    },
  ];
}

/** `kubeadm certs renew` leaves the kubelet's certificate alone, and the kubelet renews only one that is still valid. */
export function kubeletRenewalSteps(observation: Observation, kubelet: ProcessView): Step[] {
  const named = /CN=(system:node:[\w.-]+)/.exec(kubelet.certificates?.client?.subject ?? "")?.[1];
  const user = named ?? `system:node:${observation.hostname?.toLowerCase()}`;
  const [fresh, old] = [`${KUBELET_CONF}.new`, `${KUBELET_CLIENT}.old`];
  return [
    {
      text: "replace the kubelet's certificate, which `kubeadm certs renew` does not cover. This needs the CA's key, and keeps the old files.",
      command: sh`(umask 077; kubeadm kubeconfig user --org system:nodes --client-name ${user} > ${fresh}) && mv --backup=numbered ${fresh} ${KUBELET_CONF} && { mv ${KUBELET_CLIENT} ${old} || true; }`,
    },
    startProcessStep(observation, kubelet),
    {
      text: "once the node is ready, let kubelet.conf name the certificate that the kubelet rotates.",
      command: sh`kubeadm init phase kubelet-finalize all`,
    },
  ];
}

/** The doctor follows the command's --server, so a dead address may be a mistake in that flag. */
export function serverFlagSteps({ attempt }: Observation): Step[] {
  return / '?(?:--server|-s)[= ]/.test(attempt?.command ?? "")
    ? [{ text: "check the command's --server, which overrides the kubeconfig, and try without it." }]
    : [];
}
